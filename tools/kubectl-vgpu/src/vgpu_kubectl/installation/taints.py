"""The remedy for each taint that makes a GPU unschedulable. Pure."""

from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.devices import taint_rules
from vgpu_kubectl.model.messages.explanation import from_message
from vgpu_kubectl.output.prose import as_text
from vgpu_state.objects import driver_faults

_TAINT_ADVICE = {
    "limits-not-kept": markup(
        "the node cannot enforce limits; its Event VgpuLimitsNotKept and dra-plugin's log have the reason: "
        "docs/operate/alerts.md#vgpulimitsnotkept"
    ),
    "disk-unwritable": markup(
        "free space on the node's file system, or make it writable; its Event VgpuDiskUnwritable names the "
        "directory: docs/operate/failure-modes.md#full-or-read-only-disk"
    ),
    "still-in-use": markup(
        "the node keeps them reserved for an earlier pod, which its Events name: "
        "docs/operate/failure-modes.md#containers-that-outlive-their-pod"
    ),
    "other-gpu-stack": markup(
        "remove the other GPU stack from the node, or give it other GPUs; they return within six "
        "minutes of a device plugin's removal: docs/migrate/node-by-node.md#beside-other-gpu-stacks"
    ),
    "mig-blocked": markup(
        "an instance that is not published occupies their memory slices; check gpu-setup's log and "
        "`nvidia-smi mig -lgi`: docs/operate/mig.md"
    ),
    "gpu-lost": markup(
        "`nvidia-smi` and `dmesg` on the node show the cause; load the driver if it is unloaded, and otherwise reset the "
        "GPU or reboot, which stops the pods there: docs/operate/gpu-health.md"
    ),
    taint_rules.KIND: markup("delete the rule when the maintenance is finished: docs/operate/gpu-health.md#drain-a-gpu"),
}
_UNHEALTHY_ADVICE = markup(
    "if the taint stays, the node's Event VgpuGpuUnhealthy says whether the GPU needs a reset, a reboot or a repair; each stops "
    "the pods on it: docs/operate/gpu-health.md"
)


def advice_for(taint: str) -> str:
    """Returns the remedy for a taint, as `Gpu.taints` has it."""
    key, _, value = taint.partition(" ")
    if key == "gpu-lost" and (fault := driver_faults.find_by_value(value)):
        return as_text(from_message(fault.message))
    return _TAINT_ADVICE.get(key, _UNHEALTHY_ADVICE)
