"""Evaluates the usage in the claim's status, which replaces the monitor's reading if the API server cannot reach the monitor.

dra-plugin reads the monitor through a Unix socket, so the status shows that the monitor works. It is written once while the probe
still runs its trials, and rarely afterwards. Its usage and process count therefore cannot be compared with the probe's.
"""

from vgpu_kubectl.commands.selftest.policy.check import Check, failed, mib, skipped
from vgpu_kubectl.commands.selftest.policy.monitor_check import REMEDY
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.installed.workloads import OPEN_PORTS
from vgpu_state.usage import DeviceUsage

_UNREACHABLE = "the API server cannot reach the monitor"
_FOR_FULL_CHECK = markup(t"for the full checks, {OPEN_PORTS}")


def validate_memory(part: DeviceUsage | None, limit_bytes: int) -> Check:
    """Returns the check `monitor` for a share. `part` is None if the status has no usage of the pod."""
    if part is None or not (used_bytes := part.memory_used_bytes or part.memory_peak_bytes):
        return _without_status()
    reading = f"reports {mib(used_bytes)} of {mib(part.memory_limit_bytes or 0)} in the claim's status"
    if part.memory_limit_bytes != limit_bytes:
        return failed("monitor", f"{reading}, expected a limit of {mib(limit_bytes)}", REMEDY)
    return _passed("monitor", reading)


def validate_instance(part: DeviceUsage | None) -> Check:
    """Returns the check `monitor` for a dynamic MIG instance."""
    if part is None or not part.memory_limit_bytes:
        return _without_status()
    return _passed("monitor", f"reports the instance {part.device} with {mib(part.memory_limit_bytes)} in the claim's status")


def validate_utilization(name: str, part: DeviceUsage | None) -> Check:
    """Returns the check of the utilization. 0 % is inconclusive, because the status can be older than the probe's load."""
    percent = part and (part.compute_used_percent or part.compute_peak_percent)
    return _passed(name, f"the monitor reports {percent} % in the claim's status") if percent else unreachable(name)


def unreachable(name: str) -> Check:
    """Returns the skipped check that only the monitor's own response could decide."""
    return skipped(name, _UNREACHABLE, _FOR_FULL_CHECK)


def _passed(name: str, reading: str) -> Check:
    return Check(name=name, result="pass", message=f"{reading}; {_UNREACHABLE}", remedy=_FOR_FULL_CHECK)


def _without_status() -> Check:
    message = f"its pod is ready, but {_UNREACHABLE}, and the claim's status has no usage"
    return Check(name="monitor", result="warn", message=message, remedy=_FOR_FULL_CHECK)
