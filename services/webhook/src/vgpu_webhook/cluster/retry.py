"""Ends a Kubernetes controller's backoff for one object. Any change of the object does that, so this changes an annotation."""

from vgpu_kube.budgets import RETRY_ANNOTATION
from vgpu_kube.connection import KubeApi


async def request_retry(api: KubeApi, path: str, version: str) -> None:
    """Annotates the object at `path`. It writes through the status subresource, which cannot change the spec.

    Raises:
        ApiConflict: the object no longer has that resourceVersion. So of several replicas, only one writes.
        ApiUnavailable, ApiRejected: as for any request.
    """
    body = {"metadata": {"resourceVersion": version, "annotations": {RETRY_ANNOTATION: version}}}
    await api.request("PATCH", f"{path}/status", body=body)
