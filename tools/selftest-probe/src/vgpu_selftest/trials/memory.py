"""The trial of one allocation route: is it counted, denied above the limit, released, and able to fill the share?"""

from collections.abc import Callable
from contextlib import AbstractContextManager, ExitStack
from ctypes import byref, c_uint64
from dataclasses import replace
from functools import partial
from pathlib import Path

from vgpu_selftest import abi
from vgpu_selftest.libcuda import PROC_ADDRESS_VERSION, CudaOutOfMemory, Libcuda, OpenDevice
from vgpu_selftest.trials import cgroup, launching, routes
from vgpu_state.files.selftest_trials import AllocationRoute, Lookup, RouteResult

_FIRST_BYTES = 128 << 20
_MARGIN_BYTES = 64 << 20  # more than the driver adds by rounding an allocation up


def measure(result: RouteResult, *, limit_bytes: int, cgroup_dir: Path) -> RouteResult:
    """Tries the route and lookup that `result` names, and returns the completed result."""
    route, lookup = AllocationRoute(result.route), Lookup(result.lookup)
    if lookup is Lookup.PROC_ADDRESS and Libcuda(Lookup.BYPASS).get("cuDriverGetVersion") < PROC_ADDRESS_VERSION:
        return replace(result, is_supported=False)
    gpu, (allocator, attribute) = OpenDevice(lookup), routes.ALLOCATORS[route]
    if attribute is not None and not gpu.attribute(attribute):
        return replace(result, is_supported=False)
    if route is AllocationRoute.GRAPH:
        launching.start_throttle(gpu)
    free_bytes, total_bytes = gpu.free_and_total_bytes()
    result = replace(result, total_bytes=total_bytes, free_bytes=free_bytes)
    room_bytes = min(free_bytes, limit_bytes)  # without a working limit, CUDA shows the whole GPU
    if room_bytes < _FIRST_BYTES + _MARGIN_BYTES:
        return result
    if route is AllocationRoute.POOL_REUSE:
        return _reuse_pool(gpu, result, room_bytes)
    return _exceed_and_fill(gpu, partial(allocator, gpu), result, room_bytes=room_bytes, cgroup_dir=cgroup_dir)


def is_allowed(allocation: AbstractContextManager[None]) -> bool:
    """Returns whether the allocation succeeds. It is freed immediately, because memory above the limit belongs to other pods."""
    with ExitStack() as held:
        return _hold(held, allocation)


def _exceed_and_fill(
    gpu: OpenDevice,
    allocate: Callable[[int], AbstractContextManager[None]],
    result: RouteResult,
    *,
    room_bytes: int,
    cgroup_dir: Path,
) -> RouteResult:
    # Below the limit by itself, so a library that does not count the first allocation allows it.
    above_bytes = routes.round_down(room_bytes - _FIRST_BYTES + _MARGIN_BYTES)
    fill_bytes, used_bytes = routes.round_down(room_bytes - _MARGIN_BYTES), cgroup.read_usage_bytes(cgroup_dir)
    with ExitStack() as held:
        is_first_allowed = _hold(held, allocate(_FIRST_BYTES))
        result = replace(_with_driver_view(result), first_bytes=_FIRST_BYTES, is_first_allowed=is_first_allowed)
        if not is_first_allowed:
            return result
        charged_bytes = max(cgroup.read_usage_bytes(cgroup_dir) - used_bytes, 0)
        result = replace(result, held_free_bytes=gpu.free_and_total_bytes()[0], charged_bytes=charged_bytes)
        result = replace(result, above_bytes=above_bytes, is_above_allowed=is_allowed(allocate(above_bytes)))
    result = replace(result, released_free_bytes=gpu.free_and_total_bytes()[0])
    return replace(result, fill_bytes=fill_bytes, is_fill_allowed=is_allowed(allocate(fill_bytes)))


def _reuse_pool(gpu: OpenDevice, result: RouteResult, room_bytes: int) -> RouteResult:
    """Allocates from a pool twice. The second allocation fits only in the memory that the pool has cached from the first."""
    pool, size_bytes = routes.create_pool(gpu), routes.round_down(room_bytes * 6 // 10)
    gpu.call("cuMemPoolSetAttribute", pool, abi.CU_MEMPOOL_ATTR_RELEASE_THRESHOLD, byref(c_uint64(-1)))
    is_first_allowed = is_allowed(routes.from_pool(gpu, size_bytes, pool=pool))
    result = replace(_with_driver_view(result), first_bytes=size_bytes, is_first_allowed=is_first_allowed)
    return replace(result, fill_bytes=size_bytes, is_fill_allowed=is_allowed(routes.from_pool(gpu, size_bytes, pool=pool)))


def _with_driver_view(result: RouteResult) -> RouteResult:
    free_bytes, total_bytes = Libcuda(Lookup.BYPASS).free_and_total_bytes()
    return replace(result, driver_free_bytes=free_bytes, driver_total_bytes=total_bytes)


def _hold(held: ExitStack, allocation: AbstractContextManager[None]) -> bool:
    try:
        held.enter_context(allocation)
    except CudaOutOfMemory:
        return False
    return True
