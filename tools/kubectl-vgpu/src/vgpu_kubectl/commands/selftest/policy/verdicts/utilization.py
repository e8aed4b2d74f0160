"""Evaluates whether the monitor reports utilization for the probe's short kernels."""

from vgpu_kubectl.commands.selftest.policy import monitor_check
from vgpu_kubectl.commands.selftest.policy.check import Check, failed, passed, skipped
from vgpu_kubectl.commands.selftest.policy.verdicts import remedies
from vgpu_kubectl.markup import markup
from vgpu_state.files.selftest_log import ProbeStep, decode_results
from vgpu_state.usage import DeviceUsage, NodeUsage

NAME = "utilization"
_PAGE = markup("docs/operate/monitoring.md#usage-history")
_UNKNOWN = markup(t"idle time and advice on compute are unavailable for this GPU; memory usage is not affected: {_PAGE}")
_WRONG = markup(
    t"busy pods on this GPU count as idle, so ignore advice to shrink or delete them; compare with `nvidia-smi pmon`: {_PAGE}"
)


def validate_load(log: str) -> Check | None:
    """Returns the check if the probe runs no kernels. Otherwise it returns None, and the monitor's reading decides."""
    results = decode_results(log)
    error = results[ProbeStep.BUSY].error if ProbeStep.BUSY in results else remedies.NO_RESULT
    return remedies.report_error(NAME, remedies.with_log_context(error, log)) if error else None


def validate_utilization(usage: NodeUsage, pod_uid: str) -> Check:
    part = next((part for container in usage.containers if container.pod_uid == pod_uid for part in container.parts), None)
    if part is None or not part.processes:
        return failed(NAME, "; ".join(["the monitor reports no process of the pod", *usage.unknown]), monitor_check.REMEDY)
    if part.compute_used_percent:
        return passed(NAME, f"the monitor reports {part.compute_used_percent} % while the pod runs short kernels")
    if part.compute_used_percent == 0 and _has_busy_neighbor(usage, part):
        message = "inconclusive: the GPU is busy, and NVML gave its samples to other containers"
        return skipped(NAME, message, remedies.GPU_IS_BUSY)
    if part.compute_used_percent == 0:
        return failed(NAME, "the monitor reports 0 % while the pod runs kernels", _WRONG)
    if part.device.startswith("MIG-"):
        return skipped(NAME, "NVML reports none for MIG devices")
    if part.replicas:
        return skipped(NAME, "unknown for this replica, as for MPS clients that share a GPU")
    return Check(name=NAME, result="warn", message="NVML reports none for the pod's processes", remedy=_UNKNOWN)


def _has_busy_neighbor(usage: NodeUsage, own: DeviceUsage) -> bool:
    parts = (part for container in usage.containers for part in container.parts)
    return any(part.gpu_uuid == own.gpu_uuid and part.compute_used_percent for part in parts)
