"""Explains a pod that admission has kept off the nodes that share GPUs, because it requests none. Pure."""

from collections.abc import Iterator

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.pods.short_form import MEMORY
from vgpu_kubectl.explain.reasons import Cause, Reason
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.messages.explanation import It
from vgpu_state.objects.unrequested import AGENT_PATH

_ONLY_UTILITIES = {"name": "NVIDIA_DRIVER_CAPABILITIES", "value": "utility"}
_MARK = "vgpu-manager/no-gpu-request"  # Source: deploy/kustomize/base/unclaimed-gpus.yaml


def explain_kept_off(pod: Document) -> Iterator[Reason]:
    """Yields the cause behind the node affinity that the scheduler reports. The pod's author has not written that affinity."""
    if _MARK not in fields.annotations(pod):
        return
    where = "in the pod template of its workload" if fields.controller(pod) else "and recreate the pod"
    runtime = pod["spec"].get("runtimeClassName")
    fact = It(f"has the runtime class {runtime} but requests no GPU, so it is kept off the nodes that share GPUs")
    if any(_ONLY_UTILITIES in fields.sequence(container, "env") for container in pod["spec"]["containers"]):
        yield Reason(
            Cause.INVALID_REQUEST, fact, f"to monitor the GPUs, mount the hostPath {AGENT_PATH} into its container {where}"
        )
        return
    yield Reason(
        Cause.INVALID_REQUEST,
        fact,
        markup(t"add a share such as `{MEMORY}: 4Gi` to the limits of its container {where}"),
        f"if it only monitors the GPUs, mount the hostPath {AGENT_PATH} instead",
        "if it needs no GPU, remove runtimeClassName",
    )
