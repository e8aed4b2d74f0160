"""Sets a GPU's compute mode: default or exclusive to one process. The mode persists after the process that set it exits.

Setting it needs root with CAP_SYS_ADMIN, the same as `nvidia-smi --compute-mode`, which makes the same call.
Source: nvml.h, nvmlDeviceSetComputeMode.
"""

from collections.abc import Callable, Sequence
from contextlib import closing

import pynvml

from vgpu_gpus.nvml.library import NvmlLibrary, query_optional
from vgpu_state.errors import NotReady
from vgpu_state.ids import GpuUuid

# A GPU that was removed or fell off the bus has no mode to restore. A reset gives it the default.
_GONE = frozenset({pynvml.NVML_ERROR_NOT_FOUND, pynvml.NVML_ERROR_GPU_IS_LOST})


def ensure_exclusive(library: NvmlLibrary, gpus: Sequence[GpuUuid]) -> None:
    """Lets one process at a time use each GPU for CUDA. Processes that use it already are not disturbed.

    Raises:
        NotReady: there is no driver, a GPU cannot be reached, or this process lacks the permission.
    """
    _for_each(gpus, library, lambda gpu: _set(gpu, pynvml.NVML_COMPUTEMODE_EXCLUSIVE_PROCESS))


def ensure_default(library: NvmlLibrary, gpus: Sequence[GpuUuid]) -> None:
    """Lets any number of processes use each GPU. GPUs that are gone are left out.

    Raises:
        NotReady: there is no driver, or this process lacks the permission.
    """
    _for_each(gpus, library, _reset)


def _for_each(gpus: Sequence[GpuUuid], library: NvmlLibrary, act: Callable[[GpuUuid], None]) -> None:
    """Calls `act` for each GPU in a short NVML session, because an open session would prevent an administrator's GPU reset."""
    if not gpus:
        return
    with closing(library):
        try:
            library.open()
        except pynvml.NVMLError as exc:
            raise NotReady(f"NVML error: {exc}") from exc
        for gpu in gpus:
            act(gpu)


def _reset(gpu: GpuUuid) -> None:
    try:
        _set(gpu, pynvml.NVML_COMPUTEMODE_DEFAULT)
    except NotReady as exc:
        if not isinstance(exc.__cause__, pynvml.NVMLError) or exc.__cause__.value not in _GONE:
            raise


def _set(gpu: GpuUuid, mode: int) -> None:
    try:
        handle = pynvml.nvmlDeviceGetHandleByUUID(gpu)
        if query_optional(lambda: pynvml.nvmlDeviceGetComputeMode(handle)) != mode:
            pynvml.nvmlDeviceSetComputeMode(handle, mode)
    except pynvml.NVMLError as exc:
        advice = "; that needs root with CAP_SYS_ADMIN" if exc.value == pynvml.NVML_ERROR_NO_PERMISSION else ""
        raise NotReady(f"cannot set the compute mode of GPU {gpu}: NVML error: {exc}{advice}") from exc
