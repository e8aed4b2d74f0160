"""Reads the pod for which Kubernetes generates a claim. The webhook has no cache of all pods."""

from vgpu_kube.connection import KubeApi
from vgpu_kube.errors import ApiRejected, ApiUnavailable
from vgpu_webhook.admission import Document


async def find_pod(api: KubeApi, namespace: str, owner: Document) -> Document | None:
    """Returns the pod of an owner reference. None if it does not exist, or cannot be read now."""
    try:
        pod = await api.request("GET", f"/api/v1/namespaces/{namespace}/pods/{owner['name']}")
    except ApiUnavailable, ApiRejected:
        return None
    return pod if pod["metadata"]["uid"] == owner["uid"] else None
