"""The pod that a workload controller will create. Pure."""

from vgpu_kube.documents import JsonObject
from vgpu_webhook.admission import AdmissionResponse, Document

_NO_UID = "00000000-0000-0000-0000-000000000000"


def pod_of(workload: Document) -> Document:
    """The pod template of a Deployment, CronJob or the like, with the workload's name, namespace and UID.

    The API server assigns the UID and a generated name only after the mutating webhooks, so these may be placeholders.
    """
    spec = JsonObject(doc=workload).inner("spec")
    template = (spec.inner("jobTemplate").inner("spec") if spec.has("jobTemplate") else spec).inner("template")
    metadata = workload["metadata"]
    identity = {"name": f"{metadata.get('generateName', '')}*", "uid": _NO_UID}
    identity |= {field: value for field, value in metadata.items() if field in ("name", "namespace", "uid")}
    return {"metadata": {**template.inner("metadata").doc, **identity}, "spec": template.inner("spec").doc}


def as_warnings(for_pod: AdmissionResponse) -> AdmissionResponse:
    """The response for a workload. Errors become warnings, because the cluster can change before its pods are created."""
    return AdmissionResponse(warnings=(*(f"its pods will be rejected: {error}" for error in for_pod.errors), *for_pod.warnings))
