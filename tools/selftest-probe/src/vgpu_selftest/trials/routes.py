"""Each way to allocate GPU memory, as a context manager that returns the memory to the driver when it exits."""

import math
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from ctypes import byref, c_size_t
from functools import partial

from vgpu_selftest import abi
from vgpu_selftest.libcuda import OpenDevice
from vgpu_state.files.selftest_trials import AllocationRoute

Allocator = Callable[[OpenDevice, int], AbstractContextManager[None]]

# Every size is a multiple of this.
UNIT_BYTES = 16 << 20
_ROW_BYTES = 64 << 10
# The driver pads each side of an array by undocumented rules, such as the depth to a multiple of 16. A slice of these arrays has
# only 256 KiB, so each side is a multiple of 64, and even padding to a multiple of 256 slices adds less than a trial's margin.
_SIDES_3D, _SIDES_2D = (128, 128), (16384,)
_MAX_SLICES = 4096  # Maxwell's largest depth
_ELEMENT, _ELEMENT_BYTES = (abi.CU_AD_FORMAT_FLOAT, 4), 16  # four channels


def round_down(size_bytes: int) -> int:
    return size_bytes - size_bytes % UNIT_BYTES


def locate(gpu: OpenDevice) -> abi.CUmemLocation:
    return abi.CUmemLocation(abi.CU_MEM_LOCATION_TYPE_DEVICE, gpu.device)


def map_handle(gpu: OpenDevice, handle: int, size_bytes: int, undo: ExitStack) -> int:
    """Maps physical memory until `undo` closes, and returns its address."""
    address: int = gpu.get("cuMemAddressReserve", size_bytes, 0, 0, 0)
    undo.callback(gpu.call, "cuMemAddressFree", address, size_bytes)
    gpu.call("cuMemMap", address, size_bytes, 0, handle, 0)
    undo.callback(gpu.call, "cuMemUnmap", address, size_bytes)
    return address


def create_pool(gpu: OpenDevice) -> int:
    properties = abi.CUmemPoolProps(allocType=abi.CU_MEM_ALLOCATION_TYPE_PINNED, location=locate(gpu))
    return int(gpu.get("cuMemPoolCreate", byref(properties)))


@contextmanager
def from_pool(gpu: OpenDevice, size_bytes: int, *, pool: int) -> Iterator[None]:
    """Allocates from the pool. Unlike the routes, it leaves the memory cached in the pool on exit."""
    address = gpu.get("cuMemAllocFromPoolAsync", size_bytes, pool, gpu.stream)
    gpu.synchronize()
    yield
    _free_async(gpu, address)


@contextmanager
def _plain(gpu: OpenDevice, size_bytes: int) -> Iterator[None]:
    address = gpu.get("cuMemAlloc_v2", size_bytes)
    yield
    gpu.call("cuMemFree_v2", address)


@contextmanager
def _pitch(gpu: OpenDevice, size_bytes: int) -> Iterator[None]:
    address = gpu.get("cuMemAllocPitch_v2", byref(c_size_t()), _ROW_BYTES, size_bytes // _ROW_BYTES, 4)
    yield
    gpu.call("cuMemFree_v2", address)


@contextmanager
def _managed(gpu: OpenDevice, size_bytes: int, *, flags: int) -> Iterator[None]:
    address = gpu.get("cuMemAllocManaged", size_bytes, flags)
    yield
    gpu.call("cuMemFree_v2", address)


@contextmanager
def _async(gpu: OpenDevice, size_bytes: int) -> Iterator[None]:
    address = gpu.get("cuMemAllocAsync", size_bytes, gpu.stream)
    gpu.synchronize()
    yield
    _free_async(gpu, address)
    gpu.call("cuMemPoolTrimTo", gpu.get("cuDeviceGetDefaultMemPool", gpu.device), 0)


@contextmanager
def _pool(gpu: OpenDevice, size_bytes: int) -> Iterator[None]:
    pool = create_pool(gpu)
    with from_pool(gpu, size_bytes, pool=pool):
        yield
    gpu.call("cuMemPoolTrimTo", pool, 0)


@contextmanager
def _vmm(gpu: OpenDevice, size_bytes: int) -> Iterator[None]:
    properties = abi.CUmemAllocationProp(type=abi.CU_MEM_ALLOCATION_TYPE_PINNED, location=locate(gpu))
    granularity = gpu.get("cuMemGetAllocationGranularity", byref(properties), abi.CU_MEM_ALLOC_GRANULARITY_MINIMUM)
    size_bytes += -size_bytes % granularity
    with ExitStack() as undo:
        handle = gpu.get("cuMemCreate", size_bytes, byref(properties), 0)
        undo.callback(gpu.call, "cuMemRelease", handle)
        map_handle(gpu, handle, size_bytes, undo)
        yield


@contextmanager
def _arrays(gpu: OpenDevice, size_bytes: int, *, sides: tuple[int, ...]) -> Iterator[None]:
    """Allocates arrays with these `sides` and one more, the last. That is limited, so a large size takes several arrays."""
    slices = size_bytes // (math.prod(sides) * _ELEMENT_BYTES)
    with ExitStack() as undo:
        for first in range(0, slices, _MAX_SLICES):
            width, height, depth, *_ = *sides, min(slices - first, _MAX_SLICES), 0  # a depth of 0 makes an array 2D
            shape = abi.CUDA_ARRAY3D_DESCRIPTOR(width, height, depth, *_ELEMENT)
            undo.callback(gpu.call, "cuArrayDestroy", gpu.get("cuArray3DCreate_v2", byref(shape)))
        yield


@contextmanager
def _graph(gpu: OpenDevice, size_bytes: int) -> Iterator[None]:
    """Allocates through two graphs of half the size.

    A graph takes its memory only at its launch, so a limit that is checked at capture does not count the other graph.
    """
    addresses: list[int] = []
    executables: list[int] = []
    with ExitStack() as undo:
        undo.callback(gpu.call, "cuDeviceGraphMemTrim", gpu.device)
        for _ in range(2):
            graph = gpu.capture(lambda: addresses.append(gpu.get("cuMemAllocAsync", size_bytes // 2, gpu.stream)))
            undo.callback(gpu.call, "cuGraphDestroy", graph)
            executables.append(gpu.get("cuGraphInstantiateWithFlags", graph, 0))
            undo.callback(gpu.call, "cuGraphExecDestroy", executables[-1])
        for executable, address in zip(executables, addresses, strict=True):
            gpu.call("cuGraphLaunch", executable, gpu.stream)
            gpu.synchronize()
            undo.callback(_free_async, gpu, address)
        yield


def _free_async(gpu: OpenDevice, address: int) -> None:
    gpu.call("cuMemFreeAsync", address, gpu.stream)
    gpu.synchronize()


_MANAGED, _POOLS = abi.CU_DEVICE_ATTRIBUTE_MANAGED_MEMORY, abi.CU_DEVICE_ATTRIBUTE_MEMORY_POOLS_SUPPORTED
# Each route's allocator, and the device attribute that shows whether the GPU supports it.
ALLOCATORS: dict[AllocationRoute, tuple[Allocator, int | None]] = {
    AllocationRoute.PLAIN: (_plain, None),
    AllocationRoute.PITCH: (_pitch, None),
    AllocationRoute.MANAGED: (partial(_managed, flags=abi.CU_MEM_ATTACH_GLOBAL), _MANAGED),
    AllocationRoute.HOST_MANAGED: (partial(_managed, flags=abi.CU_MEM_ATTACH_HOST), _MANAGED),
    AllocationRoute.ASYNC: (_async, _POOLS),
    AllocationRoute.POOL: (_pool, _POOLS),
    AllocationRoute.POOL_REUSE: (_pool, _POOLS),
    AllocationRoute.VMM: (_vmm, abi.CU_DEVICE_ATTRIBUTE_VIRTUAL_MEMORY_MANAGEMENT_SUPPORTED),
    AllocationRoute.ARRAY: (partial(_arrays, sides=_SIDES_3D), None),
    AllocationRoute.ARRAY_2D: (partial(_arrays, sides=_SIDES_2D), None),
    AllocationRoute.GRAPH: (_graph, _POOLS),
}
