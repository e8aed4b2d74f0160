"""Counts the GPUs that a container can reach through device nodes, CUDA and NVML. Counting initializes the driver's libraries."""

import os
from ctypes import byref, c_uint, c_void_p
from pathlib import Path

from vgpu_selftest import cuda
from vgpu_selftest.libcuda import CudaFailed
from vgpu_selftest.nvml import Nvml
from vgpu_state.files.selftest_log import ProbeStep, StepResult


def count_nodes(dev_dir: Path) -> tuple[int, int]:
    """Returns how many GPU device nodes this process may open, and how many it may not."""
    allowed = [_may_open(node) for node in dev_dir.glob("nvidia[0-9]*")]
    return allowed.count(True), allowed.count(False)


def count_gpus(step: ProbeStep) -> StepResult:
    """Counts the GPUs that CUDA and NVML list. It stops at the first error."""
    try:
        cuda_gpus = cuda.count_devices()
    except CudaFailed as failure:
        return StepResult(step=step, error=str(failure))
    try:
        return StepResult(step=step, cuda_gpus=cuda_gpus, nvml_gpus=_count_nvml_devices())
    except CudaFailed as failure:
        return StepResult(step=step, cuda_gpus=cuda_gpus, error=str(failure))


def _may_open(node: Path) -> bool:
    try:
        os.close(os.open(node, os.O_RDWR))
    except OSError as error:
        return not isinstance(error, PermissionError)  # any other error comes from the driver, after the permission check
    return True


def _count_nvml_devices() -> int:
    """Returns NVML's device count, after getting each device's handle.

    The count can include GPUs whose handle is denied, which breaks programs that enumerate them. Source: nvml.h.
    """
    nvml, count = Nvml(), c_uint()
    nvml.call("nvmlDeviceGetCount_v2", byref(count))
    for index in range(count.value):
        nvml.call("nvmlDeviceGetHandleByIndex_v2", c_uint(index), byref(c_void_p()))
    return count.value
