"""The trial of a whole GPU, a MIG device or a replica: what CUDA shows of it, whether it computes, and how much memory it has."""

import os
from dataclasses import replace

from vgpu_selftest import abi
from vgpu_selftest.kernel import expected_result
from vgpu_selftest.libcuda import CudaFailed, OpenDevice
from vgpu_selftest.trials import routes
from vgpu_selftest.trials.launching import LoadedKernel
from vgpu_selftest.trials.memory import is_allowed
from vgpu_state.files.selftest_trials import AllocationRoute, DeviceResult, Lookup, TrialPlan

_ROUNDS = 1000
_STEP_BYTES = 64 << 20


def measure(result: DeviceResult, *, plan: TrialPlan) -> DeviceResult:
    gpu = OpenDevice(Lookup.DLSYM)
    result = replace(
        result,
        gpu=gpu.name(),
        count=gpu.get("cuDeviceGetCount"),
        uuid=bytes(gpu.get("cuDeviceGetUuid_v2", gpu.device)).hex(),
        total_bytes=gpu.get("cuDeviceTotalMem_v2", gpu.device),
        multiprocessors=gpu.attribute(abi.CU_DEVICE_ATTRIBUTE_MULTIPROCESSOR_COUNT),
        kernel_error=_run_kernel(gpu),
    )
    if "CUDA_MPS_PIPE_DIRECTORY" in os.environ:
        is_client = _may_be_mps_client(gpu)
        # A GPU has at least two replicas. A larger allocation would show nothing more, and take more from the neighbors.
        largest_bytes = _largest_allocation_bytes(gpu, result.total_bytes // 2) if is_client else 0
        return replace(result, has_mps_pipe=True, is_mps_client=is_client, largest_bytes=largest_bytes)
    return replace(result, largest_bytes=_largest_allocation_bytes(gpu, result.total_bytes)) if plan.is_mig else result


def _may_be_mps_client(gpu: OpenDevice) -> bool:
    try:
        return bool(gpu.attribute(abi.CU_DEVICE_ATTRIBUTE_MPS_ENABLED))
    except CudaFailed:  # The attribute is invalid before CUDA 12.3, as on driver 535. Then only the memory limit shows it.
        return True


def _run_kernel(gpu: OpenDevice) -> str:
    try:
        kernel = LoadedKernel(gpu, blocks=1)
        kernel.rounds.value = _ROUNDS
        kernel.launcher(gpu)()
        actual, expected = kernel.read_result(), expected_result(_ROUNDS)
    except CudaFailed as failure:
        return str(failure)
    return "" if actual == expected else f"the kernel computed {actual}, expected {expected}"


def _largest_allocation_bytes(gpu: OpenDevice, bound_bytes: int) -> int:
    """Returns the largest allowed allocation, by a binary search that ends one step above the bound."""
    allocate = routes.ALLOCATORS[AllocationRoute.PLAIN][0]
    allowed, denied = 0, bound_bytes // _STEP_BYTES + 2
    while denied - allowed > 1:
        middle = (allowed + denied) // 2
        allowed, denied = (middle, denied) if is_allowed(allocate(gpu, middle * _STEP_BYTES)) else (allowed, middle)
    return allowed * _STEP_BYTES
