"""The pod that a workload controller will create. Pure."""

from __future__ import annotations

from vgpu_kube.documents import JsonObject
from vgpu_webhook.admission import Answer, Document


def pod_of(workload: Document) -> Document:
    """The pod template of a Deployment, CronJob or the like, with the workload's name, namespace and UID."""
    spec = JsonObject(doc=workload).inner("spec")
    template = (spec.inner("jobTemplate").inner("spec") if spec.has("jobTemplate") else spec).inner("template")
    identity = {field: value for field, value in workload["metadata"].items() if field in ("name", "namespace", "uid")}
    return {"metadata": {**template.inner("metadata").doc, **identity}, "spec": template.inner("spec").doc}


def as_warnings(for_pod: Answer) -> Answer:
    """The response for a workload. It is never rejected, because the cluster can change before its pods are created."""
    return Answer(warnings=(*(f"its pods will be rejected: {one}" for one in for_pod.refusals), *for_pod.warnings))
