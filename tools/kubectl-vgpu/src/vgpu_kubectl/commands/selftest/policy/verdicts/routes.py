"""Evaluates the trials of one allocation route."""

from collections.abc import Sequence
from dataclasses import dataclass, replace

from vgpu_kubectl.commands.selftest.policy.check import Check, failed, mib, passed, skipped
from vgpu_kubectl.commands.selftest.policy.verdicts import remedies
from vgpu_state.container_abi import Library
from vgpu_state.files.selftest_trials import MANAGED_ROUTES, AllocationRoute, RouteResult

# With oversubscription, the library moves these to host memory. The others cannot leave the GPU.
_PLAIN = (*MANAGED_ROUTES, AllocationRoute.PLAIN, AllocationRoute.PITCH)
_SPILLING = {Library.BUILTIN: _PLAIN, Library.EXTERNAL: (*_PLAIN, AllocationRoute.ASYNC), None: _PLAIN}
_TOLERATED_BYTES = 1 << 30  # by which the built-in library lets those exceed the resident part
_UNLIMITED_IN_EXTERNAL = (AllocationRoute.HOST_MANAGED, AllocationRoute.ARRAY_2D, AllocationRoute.GRAPH)
_ARRAYS = (AllocationRoute.ARRAY, AllocationRoute.ARRAY_2D)
_ARRAY_OVERCOUNT = 8  # the external library takes an element's size in bits for its size in bytes
_HELD_BACK_BYTES = 6 << 20  # the most by which the built-in library reports less than the GPU has free
_SEVERITY = ("pass", "skip", "warn", "fail")


@dataclass(frozen=True, slots=True, kw_only=True)
class Limit:
    """A share's memory limit, of which `resident_bytes` may be on the GPU. Without a library, only the driver enforces it."""

    total_bytes: int
    resident_bytes: int
    library: Library | None


def validate_route(name: str, results: Sequence[RouteResult], limit: Limit) -> Check:
    """Returns the worst result among a route's lookups. The message names the lookup if their results differ."""
    if not results:
        return remedies.report_error(name, remedies.NO_RESULT)
    if any(result.is_omitted for result in results):
        return skipped(name, "omitted on request")
    checks = {result.lookup: _validate_result(name, result, limit) for result in results if result.is_supported}
    if not checks:
        return skipped(name, "the GPU or its driver does not support this route")
    lookup, worst = max(checks.items(), key=lambda item: _SEVERITY.index(item[1].result))
    if all(check.result == worst.result for check in checks.values()):
        return worst
    return replace(worst, message=f"through {lookup}: {worst.message}")


def proves_limit(result: RouteResult, limit: Limit) -> bool:
    """Returns whether an allocation was denied by the limit, and not by a full GPU. The driver never denies managed memory."""
    if not result.above_bytes or result.is_above_allowed:
        return False
    return result.route in MANAGED_ROUTES or _has_room(result, result.above_bytes, limit)


def explain_crowded_gpu(name: str, results: Sequence[RouteResult], limit: Limit) -> Check | None:
    """Returns a failure if the GPU has less free than the share has left.

    The built-in library then reports the GPU's free memory, so no trial has reached the limit. Managed memory shows that,
    because it takes nothing of the GPU.
    """
    for result in results:
        is_of_gpu = 0 < result.driver_free_bytes - result.free_bytes <= _HELD_BACK_BYTES
        if (
            result.route in MANAGED_ROUTES
            and result.is_above_allowed
            and is_of_gpu
            and result.driver_total_bytes > limit.total_bytes
        ):
            return failed(name, f"the GPU itself has only {mib(result.driver_free_bytes)} free", remedies.IS_CROWDED)
    return None


def reflects_allocation(change_bytes: int, size_bytes: int) -> bool:
    """Returns whether a reading has changed by most of an allocation's size.

    The driver also allocates and frees a little for itself.
    """
    return change_bytes >= size_bytes * 3 // 4


def explain_denial(name: str, result: RouteResult, size_bytes: int, limit: Limit) -> Check:
    """Returns the check for an allocation that was denied although it should fit."""
    denial = f"{mib(size_bytes)} was rejected with {mib(result.free_bytes)} free"
    own_bytes = result.first_bytes if result.is_first_allowed else 0
    if not _has_room(result, size_bytes - own_bytes, limit):
        message = f"{denial}, because the GPU itself has only {mib(result.driver_free_bytes + own_bytes)}"
        return failed(name, message, remedies.IS_CROWDED)
    if limit.library is Library.BUILTIN:
        return failed(name, denial, remedies.TOO_STRICT)
    if result.route in _ARRAYS and size_bytes * _ARRAY_OVERCOUNT > result.free_bytes:
        return _gap(name, denial, limit)
    return _fault(name, denial, limit)


def _validate_result(name: str, result: RouteResult, limit: Limit) -> Check:
    if result.error:
        return remedies.report_error(name, result.error)
    if not result.first_bytes:
        return skipped(name, f"share too small: the CUDA context leaves {mib(result.free_bytes)}")
    if not result.is_first_allowed and _exceeds_resident(result, result.first_bytes, limit):
        return skipped(name, f"share too small: its resident {mib(limit.resident_bytes)} cannot hold {mib(result.first_bytes)}")
    if not result.is_first_allowed:
        return explain_denial(name, result, result.first_bytes, limit)
    if result.route == AllocationRoute.POOL_REUSE:
        return _validate_reuse(name, result, limit)
    if result.route in MANAGED_ROUTES and not limit.library:
        outcome = "allowed" if result.is_above_allowed else "rejected"
        return skipped(name, f"not judged, because this share does not limit managed memory: {_attempt(result)} was {outcome}")
    return _validate_counting(name, result, limit) or _validate_fill(name, result, limit)


def _validate_reuse(name: str, result: RouteResult, limit: Limit) -> Check:
    if result.is_fill_allowed:
        return passed(name, f"reused {mib(result.fill_bytes)} that a pool had cached")
    denial = f"{mib(result.fill_bytes)} that a pool had cached was rejected"
    return failed(name, denial, remedies.TOO_STRICT) if limit.library is Library.BUILTIN else _gap(name, denial, limit)


def _validate_counting(name: str, result: RouteResult, limit: Limit) -> Check | None:
    report = _gap if result.route in _UNLIMITED_IN_EXTERNAL else _fault
    if result.is_above_allowed:
        return report(name, f"{_attempt(result)} was allowed", limit)
    if not reflects_allocation(result.free_bytes - result.held_free_bytes, result.first_bytes):
        return report(name, f"free memory did not fall after allocating {mib(result.first_bytes)}", limit)
    if not reflects_allocation(result.released_free_bytes - result.held_free_bytes, result.first_bytes):
        return _fault(name, f"free memory did not rise after freeing {mib(result.first_bytes)}", limit)
    return None


def _validate_fill(name: str, result: RouteResult, limit: Limit) -> Check:
    tolerated_bytes = _TOLERATED_BYTES if limit.library is Library.BUILTIN and result.is_fill_allowed else 0
    if _exceeds_resident(result, result.fill_bytes - tolerated_bytes, limit):
        attempt = f"{mib(result.fill_bytes)}, more than the resident {mib(limit.resident_bytes)},"
        if result.is_fill_allowed:
            return _gap(name, f"{attempt} was allowed", limit)
        return passed(name, f"{attempt} was rejected: oversubscription does not cover this route")
    if not result.is_fill_allowed:
        return explain_denial(name, result, result.fill_bytes, limit)
    if not proves_limit(result, limit):
        message = f"inconclusive: {_attempt(result)} was rejected, but the GPU itself had no room for it"
        return skipped(name, message, remedies.GPU_IS_BUSY)
    return passed(name, f"allocated {mib(result.fill_bytes)}; {_attempt(result)} was rejected")


def _attempt(result: RouteResult) -> str:
    return f"{mib(result.first_bytes)} + {mib(result.above_bytes)}"


def _has_room(result: RouteResult, size_bytes: int, limit: Limit) -> bool:
    """Returns whether the GPU had this much free beside the first allocation.

    A driver that enforces the limit shows only the share.
    """
    return result.driver_free_bytes >= size_bytes or result.driver_total_bytes <= limit.total_bytes


def _exceeds_resident(result: RouteResult, size_bytes: int, limit: Limit) -> bool:
    used_bytes = result.total_bytes - result.free_bytes
    is_oversubscribed = limit.resident_bytes < limit.total_bytes
    return is_oversubscribed and result.route not in _SPILLING[limit.library] and used_bytes + size_bytes > limit.resident_bytes


def _gap(name: str, observation: str, limit: Limit) -> Check:
    return remedies.report_gap(name, observation, limit.library) if limit.library else _fault(name, observation, limit)


def _fault(name: str, observation: str, limit: Limit) -> Check:
    return failed(name, observation, remedies.DEFECTIVE if limit.library else remedies.NOT_IN_DRIVER)
