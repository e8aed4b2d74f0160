"""Reads each process's GPU utilization from NVML, in the form of the file that the enforcement library reads.

It runs many times a second, so it queries nothing else.
"""

from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass
from typing import Any

import pynvml

from vgpu_gpus.nvml import mig
from vgpu_gpus.nvml.library import NvmlLibrary
from vgpu_gpus.nvml.samples import read_samples
from vgpu_state.errors import NotReady
from vgpu_state.files.sm_util import Load, Process

_NOT_AVAILABLE = 0xFFFFFFFFFFFFFFFF  # NVML_VALUE_NOT_AVAILABLE


@dataclass(frozen=True, slots=True, kw_only=True)
class GpuLoad:
    """The processes on one GPU, by its NVML index. `loads` is None if NVML has no samples since the last query."""

    index: int
    loads: tuple[Load, ...] | None
    compute: tuple[Process, ...]
    graphics: tuple[Process, ...]


def read_loads(library: NvmlLibrary, since_us: int, *, idle_indexes: Collection[int]) -> Iterator[GpuLoad]:
    """Yields each GPU's utilization since that time. Skips idle and unresponsive GPUs, and those in MIG mode.

    Raises:
        NotReady: no session is open, or there is no driver any more.
    """
    with library.borrowed():
        try:
            count = library.read_once(pynvml.nvmlDeviceGetCount)
        except pynvml.NVMLError as exc:
            raise NotReady(f"NVML error: {exc}") from exc
        for index in range(count):
            if index in idle_indexes:
                continue
            try:
                gpu = pynvml.nvmlDeviceGetHandleByIndex(index)
                if not mig.is_partitioned(gpu):
                    yield _read(gpu, index, since_us)
            except pynvml.NVMLError:
                continue  # the library then queries NVML itself


def _read(gpu: Any, index: int, since_us: int) -> GpuLoad:  # Any: pynvml's opaque pointer
    return GpuLoad(
        index=index,
        loads=_loads(gpu, since_us),
        compute=_processes(pynvml.nvmlDeviceGetComputeRunningProcesses_v3, gpu),
        graphics=_processes(pynvml.nvmlDeviceGetGraphicsRunningProcesses_v3, gpu),
    )


def _loads(gpu: Any, since_us: int) -> tuple[Load, ...] | None:
    samples = read_samples(gpu, since_us)
    return (
        tuple((sample.pid, sample.timeStamp, sample.smUtil, sample.memUtil, sample.encUtil, sample.decUtil) for sample in samples)
        or None
    )


def _processes(ask: Callable[[Any], Any], gpu: Any) -> tuple[Process, ...]:
    return tuple(
        (
            process.pid,
            _NOT_AVAILABLE if process.usedGpuMemory is None else process.usedGpuMemory,
            process.gpuInstanceId,
            process.computeInstanceId,
        )
        for process in ask(gpu)
    )
