"""The question what NVML's list of processes costs, and how much of that small allocations pay."""

import time
from ctypes import byref, c_uint, c_uint64, c_void_p
from dataclasses import replace
from statistics import median_low
from uuid import UUID

from vgpu_selftest.libcuda import OpenDevice
from vgpu_selftest.nvml import Nvml
from vgpu_state.files.selftest_trials import SMALL_ALLOCATIONS, Lookup, QuestionResult

_LISTS = 5  # few, because each takes the driver's global lock
_MAX_PROCESSES = 1024
_SMALL_BYTES = 4096


def time_process_list(result: QuestionResult) -> QuestionResult:
    """Measures one list in `unit_ns`, and all small allocations in `bare_ns` and `limited_ns`."""
    nvml, gpu, handle = Nvml(), OpenDevice(Lookup.DLSYM), c_void_p()
    uuid = UUID(bytes=bytes(gpu.get("cuDeviceGetUuid_v2", gpu.device)))
    nvml.call("nvmlDeviceGetHandleByUUID", f"GPU-{uuid}".encode(), byref(handle))
    list_ns = median_low(_time_list(nvml, handle) for _ in range(_LISTS))
    bare_ns = _time_allocations(OpenDevice(Lookup.BYPASS))
    return replace(result, unit_ns=list_ns, bare_ns=bare_ns, limited_ns=_time_allocations(gpu))


def _time_list(nvml: Nvml, handle: c_void_p) -> int:
    entries = (c_uint64 * (2 * _MAX_PROCESSES))()  # nvmlProcessInfo_v1_t, as the library uses
    began_ns = time.perf_counter_ns()
    nvml.call("nvmlDeviceGetComputeRunningProcesses", handle, byref(c_uint(_MAX_PROCESSES)), entries)
    return time.perf_counter_ns() - began_ns


def _time_allocations(gpu: OpenDevice) -> int:
    gpu.get("cuMemAlloc_v2", _SMALL_BYTES)  # keeps the driver's block, from which it serves the others
    began_ns = time.perf_counter_ns()
    for _ in range(SMALL_ALLOCATIONS):
        gpu.call("cuMemFree_v2", gpu.get("cuMemAlloc_v2", _SMALL_BYTES))
    return time.perf_counter_ns() - began_ns
