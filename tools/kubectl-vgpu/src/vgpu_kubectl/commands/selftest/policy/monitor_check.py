"""Compares the monitor's reading with what the probe's two processes hold."""

from collections.abc import Iterable, Mapping

from vgpu_kube.documents import Document
from vgpu_kubectl.commands.selftest.policy.check import Check, failed, mib, passed
from vgpu_kubectl.markup import markup
from vgpu_state.files.selftest_log import ProbeStep, StepResult
from vgpu_state.usage import NodeUsage

REMEDY = markup(
    "check the log of the node's vgpu-monitor pod, and that the API server can reach port 9405: docs/operate/monitoring.md"
)
_TOLERANCE_BYTES = 32 << 20
_PROCESSES = 2


def least_usage_bytes(results: Mapping[ProbeStep, StepResult], slices: Iterable[Document], limit_bytes: int) -> int:
    """Returns the lowest correct reading. `slices` are the ResourceSlices of the node."""
    attributes = (
        device.get("attributes") or {} for resource_slice in slices for device in resource_slice["spec"].get("devices") or ()
    )
    if any(device_attributes.get("memoryRatio", {}).get("int", 100) > 100 for device_attributes in attributes):
        return 1  # with oversubscription the allocations can be in host memory, which NVML does not count
    last = results[ProbeStep.SECOND_BELOW]
    # Without enforcement CUDA reports the usage of the whole GPU.
    counted_bytes = limit_bytes - last.free_bytes if last.total_bytes == limit_bytes else 0
    return max(results[ProbeStep.BELOW].requested_bytes + last.requested_bytes, counted_bytes - _TOLERANCE_BYTES)


def validate_usage(usage: NodeUsage, pod_uid: str, *, least_bytes: int, limit_bytes: int) -> Check:
    part = next((part for container in usage.containers if container.pod_uid == pod_uid for part in container.parts), None)
    if part is None or part.memory_used_bytes is None:
        return failed("monitor", "; ".join(["reports no memory usage for the pod", *usage.unknown]), REMEDY)
    reading = f"reports {mib(part.memory_used_bytes)} of {mib(part.memory_limit_bytes or 0)} in {part.processes} processes"
    is_plausible = least_bytes <= part.memory_used_bytes <= limit_bytes
    if is_plausible and (part.memory_limit_bytes, part.processes) == (limit_bytes, _PROCESSES):
        return passed("monitor", reading)
    return failed("monitor", f"{reading}, expected at least {mib(least_bytes)} of {mib(limit_bytes)} in {_PROCESSES}", REMEDY)
