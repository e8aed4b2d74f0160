"""Determines which pods one edit of a manifest changes, and how many of them a workload wants. Pure."""

import json
from collections.abc import Iterable

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kubectl.advice.changes import Controller
from vgpu_kubectl.model.objects import plugin_resources
from vgpu_kubectl.model.objects.workloads import owner_of

TemplateKey = tuple[str, str, str]

_WITH_ONE_TEMPLATE = ("apps/v1", "batch/v1", "v1")


def template_of(pod: Document) -> TemplateKey:
    """Returns a key that is equal for the pods of one pod template, whatever their revision.

    An operator's object can have several templates, such as the head and the worker groups of a RayCluster. Its pods are told
    apart by what they request.
    """
    metadata, owner = pod["metadata"], fields.controller(pod) or {}
    has_one_template = owner.get("apiVersion", "v1") in _WITH_ONE_TEMPLATE
    return metadata["namespace"], owner_of(pod) or f"pod/{metadata['name']}", "" if has_one_template else _requests(pod)


def replicas_of(pod: Document, pods: Iterable[Document]) -> list[Document]:
    """Returns those of the pods that have this pod's template, and have not terminated."""
    template = template_of(pod)
    return [other for other in pods if template_of(other) == template and not fields.has_terminated(other)]


def count_replicas(controller: Controller | None, running: int = 1) -> int:
    """Returns how many pods of the controller hold GPUs of their own at a time. Pods that name one claim count as one."""
    document = (controller and controller.document) or {}
    spec = fields.mapping(document, "spec", "jobTemplate", "spec") or fields.mapping(document, "spec")
    if any("resourceClaimName" in entry for entry in fields.sequence(spec, "template", "spec", "resourceClaims")):
        return 1
    wanted = spec.get("replicas") or spec.get("parallelism") or fields.status(document).get("desiredNumberScheduled")
    return int(wanted or max(running, 1))


def _requests(pod: Document) -> str:
    """Returns the pod's containers and GPU requests as text. The short form's template has a name that follows from its size."""
    containers = {container["name"]: plugin_resources.limits(container) for container in pod["spec"]["containers"]}
    return json.dumps([containers, pod["spec"].get("resourceClaims")], sort_keys=True)
