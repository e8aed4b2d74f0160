"""The question whether NVML counts memory once if one process exports it and another imports it."""

import socket
from collections.abc import Callable
from contextlib import ExitStack, closing
from ctypes import byref, c_int
from dataclasses import replace
from functools import cache, partial

from vgpu_selftest import abi
from vgpu_selftest.libcuda import CudaOutOfMemory, OpenDevice
from vgpu_selftest.process import CudaProcess
from vgpu_selftest.questions.memory import Unanswerable, most_of, open_device, read_free_bytes
from vgpu_selftest.trials import routes
from vgpu_selftest.trials.memory import is_allowed
from vgpu_state.files.selftest_trials import AllocationRoute, QuestionResult

_open_device = partial(open_device, abi.CU_DEVICE_ATTRIBUTE_HANDLE_TYPE_POSIX_FILE_DESCRIPTOR_SUPPORTED, "exported memory")


def import_memory(result: QuestionResult, *, timeout_s: int) -> QuestionResult:
    """Exports most of the share from one new process to another, which then allocates half of the rest.

    `counted_bytes` is what the import added to the usage.
    """
    sending, receiving = socket.socketpair()
    with (
        sending,
        receiving,
        closing(CudaProcess(partial(_export, sending))) as exporter,
        closing(CudaProcess(partial(_import, cache(_open_device), receiving))) as importer,
    ):
        importer.run(result, timeout_s)  # both contexts must exist before the exporter reads the free memory
        return importer.run(exporter.run(result, timeout_s), timeout_s)


def _export(channel: socket.socket, result: QuestionResult) -> QuestionResult:
    gpu, kind, fd = _open_device(), abi.CU_MEM_HANDLE_TYPE_POSIX_FILE_DESCRIPTOR, c_int()
    size_bytes = most_of(read_free_bytes(gpu))
    properties = abi.CUmemAllocationProp(abi.CU_MEM_ALLOCATION_TYPE_PINNED, kind, routes.locate(gpu))
    try:
        handle = gpu.get("cuMemCreate", size_bytes, byref(properties), 0)
    except CudaOutOfMemory as denial:
        raise Unanswerable("the memory to export was rejected") from denial
    gpu.call("cuMemExportToShareableHandle", byref(fd), handle, kind, 0)
    socket.send_fds(channel, [b"."], [fd.value])
    return replace(result, size_bytes=size_bytes)


def _import(device: Callable[[], OpenDevice], channel: socket.socket, result: QuestionResult) -> QuestionResult:
    """Only creates the context until `result` has a size."""
    gpu = device()
    if not result.size_bytes:
        return result
    free_bytes = read_free_bytes(gpu)
    (fd,) = socket.recv_fds(channel, 1, 1)[1]
    handle = gpu.get("cuMemImportFromShareableHandle", fd, abi.CU_MEM_HANDLE_TYPE_POSIX_FILE_DESCRIPTOR)
    with ExitStack() as undo:
        address = routes.map_handle(gpu, handle, result.size_bytes, undo)
        access = abi.CUmemAccessDesc(routes.locate(gpu), abi.CU_MEM_ACCESS_FLAGS_PROT_READWRITE)
        gpu.call("cuMemSetAccess", address, result.size_bytes, byref(access), 1)
        counted_bytes = max(free_bytes - read_free_bytes(gpu), 0)
        allocation = routes.ALLOCATORS[AllocationRoute.PLAIN][0](gpu, max(free_bytes // 2, 1))
        return replace(result, counted_bytes=counted_bytes, is_allowed=is_allowed(allocation))
