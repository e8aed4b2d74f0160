"""Evaluates the memory limit in the container's cgroup, which the GPU driver enforces without the library."""

from collections.abc import Iterator, Sequence

from vgpu_kubectl.commands.selftest.policy.check import Check, failed, mib, passed
from vgpu_kubectl.commands.selftest.policy.verdicts import remedies, routes
from vgpu_state.files.selftest_trials import BYPASSED_ROUTES, CgroupResult, RouteResult

_TOLERANCE_BYTES = 2 << 20
_READ_ONLY = "mount cgroups read-only in containers: disable cgroup_writable for this runtime in containerd's configuration"


def validate_driver_limit(cgroup: CgroupResult, results: Sequence[RouteResult], resident_bytes: int) -> Iterator[Check]:
    """Yields the checks of the kernel's memory limit. `results` are those of the trials that bypass the library."""
    if abs(cgroup.limit_bytes - resident_bytes) > _TOLERANCE_BYTES:
        actual = mib(cgroup.limit_bytes) if cgroup.limit_bytes else "no limit"
        yield failed("driver-limit", f"dmem.max has {actual}, expected {mib(resident_bytes)}", remedies.NOT_IN_DRIVER)
        return
    yield _validate_shown(cgroup.limit_bytes, next((result for result in results if result.total_bytes), None))
    limit = routes.Limit(total_bytes=cgroup.limit_bytes, resident_bytes=cgroup.limit_bytes, library=None)
    for route in BYPASSED_ROUTES:
        yield routes.validate_route(f"driver-{route}", [result for result in results if result.route == route], limit)
    yield _validate_read_only(cgroup)


def _validate_shown(limit_bytes: int, result: RouteResult | None) -> Check:
    setting = f"dmem.max has {mib(limit_bytes)}"
    if result is None:
        return failed("driver-limit", f"{setting}, but CUDA does not work with the library bypassed", remedies.NOT_IN_DRIVER)
    if abs(result.total_bytes - limit_bytes) > _TOLERANCE_BYTES:
        return failed("driver-limit", f"{setting}, but the driver reports {mib(result.total_bytes)}", remedies.NOT_IN_DRIVER)
    if result.is_first_allowed and not routes.reflects_allocation(result.charged_bytes, result.first_bytes):
        message = f"dmem.current rose by {mib(result.charged_bytes)} after allocating {mib(result.first_bytes)}"
        return failed("driver-limit", message, remedies.NOT_IN_DRIVER)
    return passed("driver-limit", f"{setting}, and the driver reports the same")


def _validate_read_only(cgroup: CgroupResult) -> Check:
    if cgroup.is_writable:
        return failed("driver-read-only", "the container can write its dmem.max", _READ_ONLY)
    if cgroup.is_mount_writable:
        message = "the cgroup is mounted writable, so a container that runs as root may be able to raise its limit"
        return Check(name="driver-read-only", result="warn", message=message, remedy=_READ_ONLY)
    return passed("driver-read-only", "the container cannot write its dmem.max")
