"""Evaluates the status of the self-test's pod, and gives a remedy if the probe does not run."""

from collections.abc import Iterable

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kubectl.commands.selftest.policy.check import Check, failed
from vgpu_kubectl.commands.selftest.policy.manifests import CONTAINER
from vgpu_kubectl.commands.selftest.policy.verdicts.remedies import with_last_output
from vgpu_kubectl.installation.taints import advice_for
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.cluster import read_cluster
from vgpu_kubectl.output.lists import listed

DOCTOR = markup("run `kubectl vgpu doctor`, and see docs/operate/troubleshooting.md")
SLOW = markup(t"retry with a longer --timeout, or {DOCTOR}")
REJECTED = "choose a --namespace or --memory that is allowed, or change the quota or admission policy"
FULL = "to test enforcement, stop a GPU pod first; a share can be as small as --memory 1Gi (Helm: selfTest.memory=1Gi)"
FULL_NODES = "to test enforcement, make room on a GPU node for a pod with 100m of CPU and 256Mi of memory"


def has_started(pod: Document) -> bool:
    """Returns whether the probe's container has started, and so has a log."""
    return bool(_state(pod).keys() & {"running", "terminated"})


def has_terminated(pod: Document) -> bool:
    return "terminated" in _state(pod) or fields.has_terminated(pod)


def remedy_if_blocked(pod: Document) -> str:
    """Returns the remedy for an obstacle that Kubernetes reports, or "" if the pod may only be slow."""
    if any(condition.get("reason") == "Unschedulable" for condition in fields.sequence(pod, "status", "conditions")):
        return markup("`kubectl vgpu doctor` lists faults; if the share is too large, lower --memory (Helm: selfTest.memory=1Gi)")
    for status in fields.sequence(pod, "status", "initContainerStatuses"):
        if "Image" in fields.mapping(status, "state", "waiting").get("reason", ""):
            return "check that the node can pull --cuda-image (Helm: selfTest.cudaImage)"
    reason = _state(pod).get("waiting", {}).get("reason", "")
    if "Image" in reason:
        return "check that the node can pull the dra-plugin image, and that its pull secrets exist in the pod's namespace"
    return DOCTOR if reason.endswith("Error") else ""


def validate_shares(slices: Iterable[Document]) -> Check | None:
    """Returns a failure if these ResourceSlices have GPUs, but none of them accepts a share of any size."""
    gpus = read_cluster(slices, ()).gpus
    shareable = [gpu for gpu in gpus if gpu.memory_bytes and not gpu.is_mig]
    if shareable and all(gpu.is_whole_only for gpu in shareable):
        remedy = markup("use --kind gpu, name a node with shares, or change deviceKind: docs/operate/node-pools.md")
        return failed(
            "pod", "there is no share to test: only whole GPUs are published", markup(t"{remedy}; if none is set, {DOCTOR}")
        )
    if not gpus or any(not gpu.taints for gpu in shareable):
        return None
    if not shareable:
        return failed("pod", "no GPU supports shares: all are in MIG mode or have unified memory", "test a node with other GPUs")
    tainted = listed([f"{gpu.node}/{gpu.number} ({', '.join(gpu.taints)})" for gpu in shareable])
    remedy = markup(t"{advice_for(shareable[0].taints[0])}; `kubectl vgpu doctor` shows the cause")
    return failed("pod", markup(t"all GPUs with shares are unschedulable: {tainted}"), remedy)


def explain_terminated(pod: Document, log: str) -> Check:
    """Returns the failure for a pod that has terminated. A working probe runs until it is deleted."""
    end = _state(pod).get("terminated") or pod["status"]
    details = ", ".join(f"{key} {end[key]}" for key in ("reason", "exitCode", "message") if key in end)
    for status in fields.sequence(pod, "status", "initContainerStatuses"):
        if fields.mapping(status, "state", "terminated").get("exitCode"):
            return failed("pod", f"cannot copy libcudart from {status['image']}", "name a --cuda-image that has a shell")
    return failed("pod", with_last_output(f"the pod terminated early ({details})", log), DOCTOR)


def _state(pod: Document) -> Document:
    statuses = fields.sequence(pod, "status", "containerStatuses")
    return next((status.get("state") or {} for status in statuses if status["name"] == CONTAINER), {})
