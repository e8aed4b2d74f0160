"""The questions about how the driver accounts for memory. By default, no trial takes more of the GPU than the share."""

import os
import time
from dataclasses import replace
from pathlib import Path

from vgpu_selftest import abi, container
from vgpu_selftest.libcuda import CudaFailed, CudaOutOfMemory, OpenDevice
from vgpu_selftest.trials import routes
from vgpu_state.files.selftest_trials import AllocationRoute, Lookup, PidSource, QuestionResult

_POOL_BYTES = 128 << 20
_MARGIN_BYTES = 32 << 20  # less than any context
_RETURN_POLLS, _RETURN_POLL_S = 20, 0.1


class Unanswerable(CudaFailed):
    """Raised when this GPU, driver or share does not allow a trial. The message says why."""


def open_device(attribute: int, feature: str) -> OpenDevice:
    """Opens the GPU under the library. Raises Unanswerable unless it has the attribute."""
    gpu = OpenDevice(Lookup.DLSYM)
    if not gpu.attribute(attribute):
        raise Unanswerable(f"the GPU does not support {feature}")
    return gpu


def read_free_bytes(gpu: OpenDevice) -> int:
    """Returns the share's free memory, for which the library reads NVML."""
    return gpu.free_and_total_bytes()[0]


def most_of(free_bytes: int) -> int:
    """Returns 60 % of the free memory, which fits once but not twice."""
    return max(routes.round_down(free_bytes * 6 // 10), routes.UNIT_BYTES)


def find_pid_source(result: QuestionResult, *, root: Path) -> QuestionResult:
    """Finds how the library counts this process, which must be the container's only one. `counted_bytes` is its context."""
    gpu = OpenDevice(Lookup.DLSYM)
    gpu.call("cuMemFree_v2", gpu.get("cuMemAlloc_v2", routes.UNIT_BYTES))  # the library's second search
    free_bytes, total_bytes = gpu.free_and_total_bytes()
    pids = container.read_ledger_pids(root)
    if pids is None:
        raise Unanswerable("the library's ledger cannot be read")
    if pids:
        source = PidSource.GETPID if os.getpid() in pids else PidSource.TEST_ALLOCATION
    else:
        source = PidSource.REGISTRY if free_bytes < total_bytes else PidSource.NONE
    return replace(result, detail=source, counted_bytes=total_bytes - free_bytes)


def grow_pool(result: QuestionResult) -> QuestionResult:
    """Allocates from a pool, then beyond the limit, and never synchronizes. `is_allowed` is about the second allocation."""
    gpu = open_device(abi.CU_DEVICE_ATTRIBUTE_MEMORY_POOLS_SUPPORTED, "memory pools")
    free_bytes = read_free_bytes(gpu)
    if not _try(gpu, "cuMemAllocAsync", _POOL_BYTES, gpu.stream):
        raise Unanswerable("the first allocation was rejected")
    counted_bytes = max(free_bytes - read_free_bytes(gpu), 0)
    is_allowed = _try(gpu, "cuMemAllocAsync", free_bytes - _POOL_BYTES // 2, gpu.stream)
    return replace(result, size_bytes=_POOL_BYTES, counted_bytes=counted_bytes, is_allowed=is_allowed)


def deny_context(result: QuestionResult, *, filler: AllocationRoute) -> QuestionResult:
    """Creates a further context in a full share. `counted_bytes` is what remains of it.

    The library tolerates each process's first context. The route `filler` fills the share. Unused managed memory takes none of
    the GPU. With any other, the trial exceeds the share by the context for a moment.
    """
    allocate, attribute = routes.ALLOCATORS[filler]
    gpu = OpenDevice(Lookup.DLSYM) if attribute is None else open_device(attribute, f"{filler} memory")
    free_bytes = read_free_bytes(gpu)
    if free_bytes <= _MARGIN_BYTES:
        raise Unanswerable("the first context fills the share")
    with allocate(gpu, free_bytes - _MARGIN_BYTES):
        if _try(gpu, "cuCtxCreate_v3", None, 0, 0, gpu.device):
            return replace(result, is_allowed=True)
    for _ in range(_RETURN_POLLS):
        if (kept_bytes := max(free_bytes - read_free_bytes(gpu), 0)) < _MARGIN_BYTES:
            break
        time.sleep(_RETURN_POLL_S)
    return replace(result, size_bytes=_MARGIN_BYTES, counted_bytes=kept_bytes)


def reuse_graph_memory(result: QuestionResult) -> QuestionResult:
    """Launches two graphs in turn, which each allocate and free most of the share. `counted_bytes` is the peak."""
    gpu = open_device(abi.CU_DEVICE_ATTRIBUTE_MEMORY_POOLS_SUPPORTED, "memory pools")
    free_bytes = read_free_bytes(gpu)
    result = replace(result, size_bytes=most_of(free_bytes))

    def allocate_and_free() -> None:
        gpu.call("cuMemFreeAsync", gpu.get("cuMemAllocAsync", result.size_bytes, gpu.stream), gpu.stream)

    graphs = [gpu.get("cuGraphInstantiateWithFlags", gpu.capture(allocate_and_free), 0) for _ in range(2)]
    for turn, graph in enumerate(graphs * 2):
        try:
            gpu.call("cuGraphLaunch", graph, gpu.stream)
        except CudaOutOfMemory as denial:
            if turn == 0:
                raise Unanswerable("the first graph was rejected") from denial
            return result
        gpu.synchronize()
        result = replace(result, counted_bytes=max(result.counted_bytes, free_bytes - read_free_bytes(gpu)))
        if result.counted_bytes >= free_bytes:
            break  # memory above the limit belongs to other pods
    return replace(result, is_allowed=True)


def _try(gpu: OpenDevice, symbol: str, *arguments: object) -> bool:
    """Returns whether the call had the memory. What it creates lasts until the process exits."""
    try:
        gpu.get(symbol, *arguments)
    except CudaOutOfMemory:
        return False
    return True
