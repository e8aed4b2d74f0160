"""Reads NVML's utilization samples of processes, with whichever call the GPU supports."""

from collections.abc import Sequence
from typing import Any

import pynvml

_REPLACED = frozenset({pynvml.NVML_ERROR_NOT_SUPPORTED, pynvml.NVML_ERROR_FUNCTION_NOT_FOUND, pynvml.NVML_ERROR_DEPRECATED})


def read_samples(gpu: Any, since_us: int) -> Sequence[Any]:  # Any: pynvml's opaque pointer, and its two kinds of samples
    """Returns an entry for each process that has a sample since that time, with its mean over all samples.

    The driver gives each sample to one process, so a process that computed beside others may have none.

    Raises:
        NVMLError: neither call is supported, as in MIG mode, or the call failed.
    """
    try:
        return _query(gpu, since_us)
    except pynvml.NVMLError as exc:
        if exc.value == pynvml.NVML_ERROR_NOT_FOUND:
            return ()  # every process was idle
        raise


def _query(gpu: Any, since_us: int) -> Sequence[Any]:
    try:
        return list(pynvml.nvmlDeviceGetProcessUtilization(gpu, since_us))
    except pynvml.NVMLError as exc:
        if exc.value not in _REPLACED:
            raise
    # This call exists from driver 550, and the RTX PRO 6000 supports no other. Source: HAMi issue 2015.
    return list(pynvml.nvmlDeviceGetProcessesUtilizationInfo(gpu, since_us))
