"""A program for a pod with NVIDIA's cuda-bindings. It allocates GIB GiB, and then keeps its GPU busy with the kernel in PTX.

Once the file /tmp/graphs exists, it also takes 24 GiB through CUDA graphs, each of which would fit into a share of 8Gi.
"""

import ctypes
import os

from cuda.bindings import driver as cuda

GIB = 1 << 30
ROUNDS = 100_000_000  # 0.2 s on a simulated GPU


def main():
    call(cuda.cuInit, 0)
    call(cuda.cuCtxSetCurrent, call(cuda.cuDevicePrimaryCtxRetain, call(cuda.cuDeviceGet, 0)))
    stream, memory = call(cuda.cuStreamCreate, 0), call(cuda.cuMemAlloc, int(os.environ["GIB"]) * GIB)
    kernel = call(cuda.cuModuleGetFunction, call(cuda.cuModuleLoadData, os.environ["PTX"].encode()), b"spin")
    parameters = ((int(memory), ROUNDS), (ctypes.c_void_p, ctypes.c_uint))
    print("serving", flush=True)
    while True:
        call(cuda.cuLaunchKernel, kernel, 1, 1, 1, 1, 1, 1, 0, stream, parameters, 0)
        call(cuda.cuStreamSynchronize, stream)
        if os.path.exists("/tmp/graphs"):
            os.remove("/tmp/graphs")
            for graph in [capture_allocation(4 * GIB, stream) for _ in range(6)]:
                call(cuda.cuGraphLaunch, graph, stream)


def capture_allocation(size, stream):
    call(cuda.cuStreamBeginCapture, stream, cuda.CUstreamCaptureMode.CU_STREAM_CAPTURE_MODE_RELAXED)
    call(cuda.cuMemAllocAsync, size, stream)
    return call(cuda.cuGraphInstantiate, call(cuda.cuStreamEndCapture, stream), 0)


def call(function, *arguments):
    status, *results = function(*arguments)
    if status != cuda.CUresult.CUDA_SUCCESS:
        raise RuntimeError(f"{status.name} from {function.__name__}")
    return results[0] if results else None


if __name__ == "__main__":
    main()
