"""Fills the first GPU's memory through NVIDIA's cuda-bindings, by each of three allocation routes in turn.

In a container with a share, each route stops at the share. To run it in the pod of one-slice.yaml:

    kubectl exec notebook -- pip install cuda-bindings
    kubectl exec -i notebook -- python - < examples/fill_share.py
"""

from contextlib import ExitStack

from cuda.bindings import driver as cuda

MIB = 1 << 20
LARGEST_BLOCK_MIB, SMALLEST_BLOCK_MIB = 1024, 2
DEVICE = 0
STREAM = 0  # the default stream


def main():
    call(cuda.cuInit, 0)
    call(cuda.cuCtxSetCurrent, call(cuda.cuDevicePrimaryCtxRetain, call(cuda.cuDeviceGet, DEVICE)))
    free, total = call(cuda.cuMemGetInfo)
    print(f"total {total // MIB} MiB, free {free // MIB} MiB")
    for allocate in (plain, stream_ordered, virtual):
        with ExitStack() as release:
            allocated_mib, refusal = fill(allocate, release)
            print(f"allocated {allocated_mib} MiB, free {free_mib()} MiB, {SMALLEST_BLOCK_MIB} MiB more: {refusal}")
        call(cuda.cuStreamSynchronize, STREAM)
    print(f"released all, free {free_mib()} MiB")


def fill(allocate, release):
    """Allocates ever smaller blocks until the smallest is refused. Returns their sum and that error."""
    allocated_mib, block_mib = 0, LARGEST_BLOCK_MIB
    while True:
        try:
            allocate(block_mib * MIB, release)
            allocated_mib += block_mib
        except MemoryError as refusal:
            if block_mib == SMALLEST_BLOCK_MIB:
                return allocated_mib, refusal
            block_mib //= 2


def plain(size, release):
    release.callback(call, cuda.cuMemFree, call(cuda.cuMemAlloc, size))


def stream_ordered(size, release):
    """The route of cudaMallocAsync."""
    release.callback(call, cuda.cuMemFreeAsync, call(cuda.cuMemAllocAsync, size, STREAM), STREAM)


def virtual(size, release):
    """Virtual memory management (VMM), the route of PyTorch's expandable segments."""
    properties = cuda.CUmemAllocationProp()
    properties.type = cuda.CUmemAllocationType.CU_MEM_ALLOCATION_TYPE_PINNED
    properties.location.type = cuda.CUmemLocationType.CU_MEM_LOCATION_TYPE_DEVICE
    properties.location.id = DEVICE
    handle = call(cuda.cuMemCreate, size, properties, 0)
    release.callback(call, cuda.cuMemRelease, handle)
    address = call(cuda.cuMemAddressReserve, size, 0, 0, 0)
    release.callback(call, cuda.cuMemAddressFree, address, size)
    call(cuda.cuMemMap, address, size, 0, handle, 0)
    release.callback(call, cuda.cuMemUnmap, address, size)


def free_mib():
    return call(cuda.cuMemGetInfo)[0] // MIB


def call(function, *arguments):
    """What a CUDA function returns after its status: one value, or a list."""
    status, *results = function(*arguments)
    if status != cuda.CUresult.CUDA_SUCCESS:
        error = MemoryError if status == cuda.CUresult.CUDA_ERROR_OUT_OF_MEMORY else RuntimeError
        raise error(f"{status.name} from {function.__name__}")
    return results[0] if len(results) == 1 else results


if __name__ == "__main__":
    main()
