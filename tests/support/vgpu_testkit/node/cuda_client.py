"""A CUDA program for the tests of the mock libcuda and the stand-in library. `cuda_scenario` runs it, with `python -S`.

It runs the Python code in its argument with the names below, and prints the value of the last expression as JSON. Like CUDA's
runtime, it finds functions with cuGetProcAddress_v2. Sizes are in MiB. Source of the layouts: cuda.h.
"""

import ast
import ctypes
import json
import struct
import sys
from collections.abc import Callable
from ctypes import byref, c_uint64

PTX = b".version 6.0\n.target sm_50\n.address_size 64\n.visible .entry spin(.param .u64 result, .param .u32 rounds) { ret; }\n"
ON_DEVICE = struct.pack("4i", 1, 0, 1, 0).ljust(88, b"\0")  # the start of both CUmemAllocationProp and CUmemPoolProps
cuda = ctypes.CDLL("libcuda.so.1")
flags = 0  # of cuGetProcAddress


class Failed(Exception):
    """A CUDA call returned the error in `args[0]`."""


def lookup(name: str, version: int = 12000) -> tuple[int, int, int | None]:
    """The result, the status and the address."""
    address, status = ctypes.c_void_p(), ctypes.c_int(-1)
    result = cuda.cuGetProcAddress_v2(name.encode(), byref(address), version, c_uint64(flags), byref(status))
    return result, status.value, address.value


def call(name: str, *arguments: object) -> None:
    function = ctypes.CFUNCTYPE(ctypes.c_int)(lookup(name)[2] or 0)
    if result := function(*(c_uint64(argument) if isinstance(argument, int) else argument for argument in arguments)):
        raise Failed(result)


def get(name: str, *arguments: object) -> int:
    """Calls a function whose first parameter is its output."""
    value = c_uint64()
    call(name, byref(value), *arguments)
    return value.value


def error(function: Callable[..., object], *arguments: object) -> int:
    """The CUDA error of a call, or 0."""
    try:
        function(*arguments)
    except Failed as failure:
        return int(failure.args[0])
    return 0


def start() -> None:
    call("cuInit", 0)
    call("cuCtxSetCurrent", get("cuDevicePrimaryCtxRetain", 0))


def memory() -> tuple[int, int]:
    """Free and total."""
    total = c_uint64()
    return get("cuMemGetInfo", byref(total)) >> 20, total.value >> 20


def error_log() -> list[str]:
    """The failed calls that the driver remembers, each as its function and its error."""
    text = ctypes.create_string_buffer(25600)
    assert cuda.cuLogsDumpToMemory(None, text, byref(c_uint64(len(text))), 0) == 0
    return text.value.decode().splitlines()


def capture(work: Callable[[int], object]) -> int:
    """An executable graph of what `work` does on a stream."""
    stream, graph = get("cuStreamCreate", 0), c_uint64()
    call("cuStreamBeginCapture", stream, 0)
    work(stream)
    call("cuStreamEndCapture", stream, byref(graph))
    return get("cuGraphInstantiateWithFlags", graph, 0)


def allocate(route: str, mib: int) -> list[tuple[object, ...]]:
    """Allocates, and returns the calls that free."""
    size, synchronize = mib << 20, ("cuStreamSynchronize", 0)
    if route in _LINEAR:
        return [("cuMemFree", _LINEAR[route](size))]
    if route == "async":
        return [("cuMemFreeAsync", get("cuMemAllocAsync", size, 0), 0), synchronize]
    if route == "pool":
        return [("cuMemFreeAsync", get("cuMemAllocFromPoolAsync", size, get("cuMemPoolCreate", ON_DEVICE), 0), 0), synchronize]
    if route == "vmm":
        handle, address = get("cuMemCreate", size, ON_DEVICE, 0), get("cuMemAddressReserve", size, 0, 0, 0)
        call("cuMemMap", address, size, 0, handle, 0)
        return [("cuMemRelease", handle), ("cuMemUnmap", address, size), ("cuMemAddressFree", address, size)]
    if route == "graph":
        graph, node = get("cuGraphCreate", 0), ctypes.create_string_buffer(ON_DEVICE + struct.pack("4Q", 0, 0, size, 0))
        get("cuGraphAddMemAllocNode", graph, 0, 0, node)
        call("cuGraphLaunch", get("cuGraphInstantiateWithFlags", graph, 0), 0)
        return [("cuMemFreeAsync", *struct.unpack_from("Q", node, 112), 0), synchronize, ("cuDeviceGraphMemTrim", 0)]
    if route == "heap":
        usual = get("cuCtxGetLimit", 2)
        call("cuCtxSetLimit", 2, usual + size)
        get("cuModuleLoadData", PTX + b".entry grab() { call malloc; }")  # which makes the driver allocate it
        return [("cuCtxSetLimit", 2, usual)]
    shape = {"array": (4096, mib, 16), "array-2d": (65536, mib, 0)}[route]  # of four floats each, without padding
    return [("cuArrayDestroy", get("cuArray3DCreate", struct.pack("3Q4I", *shape, 0x20, 4, 0, 0)))]


def free(calls: list[tuple[object, ...]]) -> None:
    for name, *arguments in calls:
        call(str(name), *arguments)


class Spin:
    """The self-test's kernel on one block, and its result."""

    def __init__(self, rounds: int) -> None:
        self._function = get("cuModuleGetFunction", get("cuModuleLoadData", PTX), b"spin")
        self.values = (c_uint64(get("cuMemAlloc", 4)), ctypes.c_uint(rounds))
        self._parameters = (ctypes.c_void_p * 2)(*map(ctypes.addressof, self.values))

    def launch(self, stream: int = 0) -> None:
        call("cuLaunchKernel", self._function, 1, 1, 1, 128, 1, 1, 0, stream, self._parameters, 0)

    def launch_ex(self) -> None:
        call("cuLaunchKernelEx", struct.pack("7I3Q", 1, 1, 1, 128, 1, 1, 0, 0, 0, 0), self._function, self._parameters, 0)

    def result(self) -> int:
        return get("cuMemcpyDtoH", self.values[0], 4)


def milliseconds(work: Callable[[], object], count: int = 1) -> float:
    """The device's time from before the first repetition of `work` until after the last."""
    before, after, elapsed = get("cuEventCreate", 0), get("cuEventCreate", 0), ctypes.c_float()
    call("cuEventRecord", before, 0)
    for _ in range(count):
        work()
    call("cuEventRecord", after, 0)
    call("cuEventSynchronize", after)
    call("cuEventElapsedTime", byref(elapsed), before, after)
    return elapsed.value


_LINEAR: dict[str, Callable[[int], int]] = {
    "plain": lambda size: get("cuMemAlloc", size),
    "pitch": lambda size: get("cuMemAllocPitch", byref(c_uint64()), 1000, size >> 10, 4),
    "managed": lambda size: get("cuMemAllocManaged", size, 1),
    "host-managed": lambda size: get("cuMemAllocManaged", size, 2),
}

if __name__ == "__main__":
    *_statements, _last = ast.parse(sys.argv[1]).body
    exec(compile(ast.Module(_statements, []), "scenario", "exec"))
    print(json.dumps(eval(ast.unparse(_last))))
