"""Reads from NVML what changes on one GPU: its health, its memory, and the processes that use it."""

from dataclasses import dataclass
from typing import Any

import pynvml

from vgpu_gpus.nvml.library import is_unavailable, query_optional
from vgpu_gpus.readings import Reading

_RECOVERY = pynvml.NVML_FI_DEV_GET_GPU_RECOVERY_ACTION


@dataclass(frozen=True, slots=True, kw_only=True)
class Memory:
    """The memory of one GPU.

    `total_bytes` is 0 if NVML reports no size. `used_bytes` includes the reserve only where `reserved_bytes` is None.
    """

    total_bytes: int = 0
    reserved_bytes: int | None = None
    used_bytes: int | None = None


def read_memory(handle: Any) -> Memory:  # Any: pynvml's opaque pointer
    """The GPU's memory. NVML reports none for unified memory, nor to an unprivileged caller for a GPU in MIG mode.

    This is also the liveness check, because NVML cannot serve it from a cache. Source: nvml.h, nvmlDeviceGetMemoryInfo.

    Raises:
        NVMLError: the GPU or the driver is unhealthy.
    """
    memory = query_optional(lambda: pynvml.nvmlDeviceGetMemoryInfo(handle, pynvml.nvmlMemory_v2))
    if memory is not None:
        return Memory(total_bytes=memory.total, reserved_bytes=memory.reserved, used_bytes=memory.used)
    try:
        memory = pynvml.nvmlDeviceGetMemoryInfo(handle)
    except pynvml.NVMLError as exc:
        if is_unavailable(exc):
            return Memory()
        raise
    return Memory(total_bytes=memory.total, used_bytes=memory.used)


def read(handle: Any) -> Reading:  # Any: pynvml's opaque pointer
    """Reads the GPU's recovery action, its count of uncorrectable errors, and whether its memory needs a reset.

    Raises:
        NVMLError: the GPU or the driver is unhealthy.
    """
    return Reading(
        recovery_action=_recovery_action(handle),
        uncorrected_errors=query_optional(
            lambda: pynvml.nvmlDeviceGetTotalEccErrors(
                handle, pynvml.NVML_MEMORY_ERROR_TYPE_UNCORRECTED, pynvml.NVML_VOLATILE_ECC
            )
        ),
        needs_reset=_needs_reset(handle),
    )


def read_users(handle: Any) -> set[int]:  # Any: pynvml's opaque pointer
    """The PIDs of the processes that use the GPU. Empty where NVML does not report them.

    Raises:
        NVMLError: the GPU or the driver is unhealthy.
    """
    # The wrappers without _v3 turn FUNCTION_NOT_FOUND into an exception that is not an NVMLError.
    compute = query_optional(lambda: pynvml.nvmlDeviceGetComputeRunningProcesses_v3(handle))
    graphics = query_optional(lambda: pynvml.nvmlDeviceGetGraphicsRunningProcesses_v3(handle))
    return {process.pid for process in (*(compute or ()), *(graphics or ()))}


def _recovery_action(handle: Any) -> int | None:
    values = query_optional(lambda: pynvml.nvmlDeviceGetFieldValues(handle, [_RECOVERY]))
    # Each field has its own error code. An older driver does not know this field.
    if values is None or values[0].nvmlReturn != pynvml.NVML_SUCCESS:
        return None
    return int(values[0].value.uiVal)


def _needs_reset(handle: Any) -> bool:
    # GPUs since Ampere remap rows. A pending remapping does not count: the driver keeps those rows unused until the reset.
    # Source: nvml.h, nvmlDeviceGetRemappedRows.
    _, _, _, has_failed = query_optional(lambda: pynvml.nvmlDeviceGetRemappedRows(handle)) or (0, 0, 0, 0)
    pages = query_optional(lambda: pynvml.nvmlDeviceGetRetiredPagesPendingStatus(handle))  # older GPUs
    return bool(has_failed or pages)
