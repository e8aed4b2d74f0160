"""A stub CUDA driver and NVML that track one process's memory. `defect_checks` runs a library on top of it.

It denies nothing, so every denial is the library's. Source of the signatures and layouts: cuda.h and nvml.h.
"""

from __future__ import annotations

import ctypes
import itertools
import os
import struct
import sys
import time
from collections.abc import Callable

from vgpu_dra.library import probe_child

# As probe_child's, with room for the longest signature. The upper half of a 32-bit argument is undefined.
MAX_ARGUMENTS = 11
Call = ctypes.CFUNCTYPE(ctypes.c_size_t, *[ctypes.c_size_t] * MAX_ARGUMENTS)
CUDA_VERSION = 13000
CONTEXT_BYTES = 500 << 20

_NOT_FOUND, _NVML_NOT_FOUND, _NVML_UNKNOWN = 500, 6, 999
_ATTRIBUTES = {16: 132, 39: 2048}  # an H100's multiprocessors, and the threads of each
_POOL, _NODE_TYPE_MEM_ALLOC = 1, 10
_RESERVED_CURRENT, _USED_CURRENT = 5, 7
# The CUDA version from which cuGetProcAddress returns a function's _v2.
_V2_SINCE = {
    **dict.fromkeys(("cuMemAlloc", "cuMemAllocPitch", "cuMemFree", "cuMemGetInfo", "cuArray3DCreate", "cuDeviceTotalMem"), 3020),
    "cuStreamBeginCapture": 10010,
    "cuGetProcAddress": 12000,
    "cuCtxSynchronize": 13000,
}
_NO_EFFECT = (
    *("cuCtxSynchronize", "cuStreamSynchronize", "cuMemPoolSetAttribute", "cuGraphDestroy", "cuGraphExecDestroy"),
    *("cuGraphUpload", "cuDeviceGraphMemTrim", "cuCtxSetLimit", "cuLaunchKernel"),
)


class StubGpu:
    """A stub GPU with one stream, and one memory pool that keeps freed memory. `calls` lists each function that was called.

    NVML has no utilization sample for the next `idle_polls` requests. `has_sampled` is whether it has returned one.
    """

    def __init__(self, uuid: str) -> None:
        self.calls: list[str] = []
        self.lists_processes = True
        self.idle_polls = sys.maxsize
        self.has_sampled = False
        self._uuid = uuid
        self._handles = itertools.count(1 << 40, 1 << 36)
        self._resident: dict[int, int] = {}  # bytes by handle. NVML does not report managed memory.
        self._pooled: dict[int, int] = {}
        self._pool_bytes = 0
        self._graphs: dict[int, list[int]] = {}  # the allocation nodes of each graph
        self._nodes: dict[int, int] = {}  # bytes by node
        self._capture = 0
        self._driver: ctypes.CDLL | None = None

    def load(self, head: bytes, library_fd: int | None = None) -> ctypes.CDLL:
        """Loads the driver as a shared object for the machine of the ELF header `head`, with all that the library may call."""
        own = {**self._memory_functions(), **self._graph_functions()}
        own |= dict.fromkeys(_NO_EFFECT, probe_child.returning())
        own["cuGetProcAddress"] = self._get_proc_address
        own["cuDriverGetVersion"] = probe_child.returning(struct.pack("i", CUDA_VERSION))
        own["nvmlDeviceGetComputeRunningProcesses"] = self._list_processes
        own["nvmlDeviceGetProcessUtilization"] = self._sample_utilization
        own["cuDeviceGetAttribute"] = lambda out, number, *_: _store(out, _ATTRIBUTES.get(ctypes.c_int(number).value, 1), "i")
        functions = probe_child.stub_driver(self._uuid)
        functions |= {name + version: function for name, function in own.items() for version in ("", "_v2", "_v3")}
        if library_fd is not None:
            functions = probe_child.missing_functions(functions, library_fd) | functions
        recorded = {name: self._recorded(name, function) for name, function in functions.items()}
        self._driver = probe_child.load(recorded, head=head, needed=b"libc.so.6", signature=Call)
        return self._driver

    def _recorded(self, name: str, function: Callable[..., int]) -> Callable[..., int]:
        def call(*arguments: int) -> int:
            self.calls.append(name)
            return function(*arguments)

        return call

    def _memory_functions(self) -> probe_child.Functions:
        return {
            "cuMemAlloc": lambda out, size, *_: self._allocate(out, size),
            "cuMemCreate": lambda out, size, *_: self._allocate(out, size),
            "cuMemAllocManaged": lambda out, *_: self._allocate(out, 0),
            "cuMemAllocPitch": lambda out, pitch, width, height, *_: _store(pitch, width) or self._allocate(out, width * height),
            "cuArray3DCreate": self._create_array,
            "cuCtxCreate": lambda out, *_: self._allocate(out, CONTEXT_BYTES),
            "cuMemAllocAsync": self._allocate_async,
            "cuMemAllocFromPoolAsync": self._allocate_async,
            **dict.fromkeys(("cuMemFree", "cuMemFreeAsync", "cuMemRelease", "cuArrayDestroy", "cuCtxDestroy"), self._free),
            **dict.fromkeys(
                ("cuMemPoolCreate", "cuDeviceGetDefaultMemPool", "cuDeviceGetMemPool"), lambda out, *_: _store(out, _POOL)
            ),
            "cuMemPoolGetAttribute": self._get_pool_attribute,
            "cuMemPoolTrimTo": self._trim_pool,
            "cuStreamCreate": lambda out, *_: _store(out, next(self._handles)),
        }

    def _graph_functions(self) -> probe_child.Functions:
        return {
            "cuStreamBeginCapture": self._begin_capture,
            "cuStreamIsCapturing": lambda _stream, status, *_: _store(status, bool(self._capture), "i"),
            "cuStreamGetCaptureInfo": lambda _stream, status, _id, graph, *_: (
                _store(status, bool(self._capture), "i") or _store(graph, self._capture)
            ),
            "cuStreamEndCapture": self._end_capture,
            "cuGraphGetNodes": self._get_nodes,
            "cuGraphNodeGetType": lambda _node, out, *_: _store(out, _NODE_TYPE_MEM_ALLOC, "i"),
            "cuGraphMemAllocNodeGetParams": self._get_node_parameters,
            "cuGraphInstantiateWithFlags": lambda out, graph, *_: _store(out, graph),
            "cuGraphLaunch": self._launch,
        }

    def _get_proc_address(self, symbol: int, out: int, version: int, *_: int) -> int:
        name = ctypes.string_at(symbol).decode()
        if ctypes.c_int(version).value >= _V2_SINCE.get(name, CUDA_VERSION + 1):
            name += "_v2"
        function = getattr(self._driver, name, None)
        return _NOT_FOUND if function is None else _store(out, ctypes.cast(function, ctypes.c_void_p).value or 0)

    def _list_processes(self, _gpu: int, count: int, processes: int, *_: int) -> int:
        if not self.lists_processes:
            return _NVML_UNKNOWN
        used = sum(self._resident.values()) + self._pool_bytes
        return _store(count, 1, "I") or _store(processes, os.getpid(), "I") or _store(processes and processes + 8, used)

    def _sample_utilization(self, _gpu: int, samples: int, count: int, *_: int) -> int:
        if self.idle_polls > 0:
            self.idle_polls -= 1
            return _NVML_NOT_FOUND
        self.has_sampled = True
        if samples:  # nvmlProcessUtilizationSample_t: 1 % of compute
            ctypes.memmove(samples, struct.pack("IQ4I", os.getpid(), time.time_ns() // 1000, 1, 0, 0, 0), 32)
        return _store(count, 1, "I")

    def _allocate(self, out: int, size: int) -> int:
        handle = next(self._handles)
        self._resident[handle] = size
        return _store(out, handle)

    def _create_array(self, out: int, descriptor: int, *_: int) -> int:
        """An array of single bytes."""
        width, height, depth = struct.unpack("3Q", ctypes.string_at(descriptor, 24))
        return self._allocate(out, width * max(height, 1) * max(depth, 1))

    def _allocate_async(self, out: int, size: int, *_: int) -> int:
        handle = next(self._handles)
        if self._capture:
            self._graphs[self._capture].append(handle)
            self._nodes[handle] = size
        else:
            self._pooled[handle] = size
            self._pool_bytes = max(self._pool_bytes, sum(self._pooled.values()))
        return _store(out, handle)

    def _free(self, handle: int, *_: int) -> int:
        self._resident.pop(handle, None)
        self._pooled.pop(handle, None)
        return 0

    def _get_pool_attribute(self, _pool: int, attribute: int, out: int, *_: int) -> int:
        values = {_RESERVED_CURRENT: self._pool_bytes, _USED_CURRENT: sum(self._pooled.values())}
        value = values.get(ctypes.c_int(attribute).value)
        return _NOT_FOUND if value is None else _store(out, value)

    def _trim_pool(self, _pool: int, keep_bytes: int, *_: int) -> int:
        self._pool_bytes = max(sum(self._pooled.values()), min(self._pool_bytes, keep_bytes))
        return 0

    def _begin_capture(self, *_: int) -> int:
        self._capture = next(self._handles)
        self._graphs[self._capture] = []
        return 0

    def _end_capture(self, _stream: int, out: int, *_: int) -> int:
        graph, self._capture = self._capture, 0
        return _store(out, graph)

    def _get_nodes(self, graph: int, out: int, count: int, *_: int) -> int:
        nodes = self._graphs[graph]
        if out:
            nodes = nodes[: ctypes.c_size_t.from_address(count).value]
            ctypes.memmove(out, struct.pack(f"{len(nodes)}Q", *nodes), 8 * len(nodes))
        return _store(count, len(nodes))

    def _get_node_parameters(self, node: int, out: int, *_: int) -> int:
        # CUDA_MEM_ALLOC_NODE_PARAMS: pinned memory on device 0 | bytesize, dptr
        ctypes.memmove(out, struct.pack("i4xi92x2Q", 1, 1, self._nodes[node], node), 120)
        return 0

    def _launch(self, graph: int, *_: int) -> int:
        self._resident.update((node, self._nodes[node]) for node in self._graphs[graph])
        return 0


def _store(pointer: int, value: int, layout: str = "Q") -> int:
    """Stores an output unless its pointer is null. Returns the status for success."""
    if pointer:
        ctypes.memmove(pointer, struct.pack(layout, value), struct.calcsize(layout))
    return 0
