"""Reads the current usage of the GPUs and their processes from NVML. A poll may block forever."""

import operator
import time
from collections.abc import Callable, Collection, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import replace
from functools import partial
from typing import Any

import pynvml

from vgpu_gpus.nvml import health, mig, pci
from vgpu_gpus.nvml.library import NvmlLibrary, ends_session, not_ready, query_deprecated, query_optional, text
from vgpu_gpus.nvml.samples import read_samples
from vgpu_gpus.nvml.scan import GpuScan
from vgpu_gpus.setup.file import StatusFile
from vgpu_gpus.use import GpuMemory, GpuSample, MigSample, ProcessUsage
from vgpu_state.errors import NotReady
from vgpu_state.usage import PhysicalGpuUsage

_QUERY_TIMEOUT_S = 5.0
_FIRST_SPAN_US = 5_000_000
# NVML may take a sample only once a second, and publishes it late. A span without one would show busy processes as idle.
_SHORTEST_SPAN_US = 2_000_000
_POLLS_PER_SESSION = 12  # while a GPU is missing
# The enforcement library counts video encoder and decoder utilization towards the compute limit with this weight. Source:
# vgpu-manager, library/src/cuda_hook.c.
_CODEC_PERCENT = 85
_COMPUTE_MODES = {
    pynvml.NVML_COMPUTEMODE_PROHIBITED: "PROHIBITED",
    pynvml.NVML_COMPUTEMODE_EXCLUSIVE_PROCESS: "EXCLUSIVE_PROCESS",
}


class UsageReader:
    """Polls the usage of all GPUs of the node. It opens and closes the library's session, which others may borrow.

    NVML counts the GPUs only when a session is opened, which takes a while. If one is missing, every twelfth poll opens another.
    With `setup`, MIG devices come from gpu-setup's file only.
    """

    def __init__(self, library: NvmlLibrary, *, clock: Callable[[], float] = time.time, setup: StatusFile | None = None) -> None:
        self._setup = setup
        self._library = library
        self._scan = GpuScan[GpuSample](library)
        self._clock = clock
        self._since_us = int(clock() * 1_000_000) - _FIRST_SPAN_US
        self._most_gpus = 0
        self._incomplete_polls = 0

    def poll(self, skipped: Collection[str] = ()) -> tuple[GpuSample, ...]:
        """Returns the GPUs that respond, in NVML's order. Those in `skipped` keep their last sample.

        Utilization covers the time since the last successful poll, and at least two seconds.

        Raises:
            NotReady: there is no driver under the driver root, or no GPU answers.
        """
        now_us = int(self._clock() * 1_000_000)
        try:
            self._library.open()
            gpus, failures = self._scan.run(partial(self._read, min(self._since_us, now_us - _SHORTEST_SPAN_US)), skipped)
        except pynvml.NVMLError as exc:
            if ends_session(exc):
                self._library.close()
            raise not_ready(exc) from exc
        self._most_gpus = max(self._most_gpus, len(gpus))
        is_complete = not failures and len(gpus) == self._most_gpus
        self._incomplete_polls = 0 if is_complete else self._incomplete_polls + 1
        if self._incomplete_polls % _POLLS_PER_SESSION == 1 or not gpus:
            self._library.close()
        if not gpus:
            raise NotReady(f"NVML error: {'; '.join(failures) or 'there is no GPU'}")
        self._since_us = now_us
        return tuple(gpus)

    def _read(self, since_us: int, handle: Any, index: int, uuid: str) -> GpuSample:  # Any: pynvml's opaque pointer
        gpu = _read_sample(self._library, handle, index, uuid, since_us)
        if self._setup is None:
            return replace(gpu, migs=query_optional(partial(read_migs, handle)) or ())
        if (entry := self._setup.gpu(uuid)) and query_optional(partial(mig.is_partitioned, handle)):
            return entry.with_usage(gpu)
        return gpu


class ProcessQuery:
    """Lists the processes on one GPU, in a borrowed session. NVML runs on a separate thread, because it may hang."""

    def __init__(self, library: NvmlLibrary) -> None:
        self._library = library
        self._executor = ThreadPoolExecutor(1, thread_name_prefix="nvml-processes")
        self._overdue: Future[Any] | None = None

    def processes(self, uuid: str) -> tuple[ProcessUsage, ...]:
        """The processes on the GPU now.

        Raises:
            NotReady: NVML failed, timed out, or does not list processes.
        """
        return self._query(uuid, lambda gpu: read_processes(gpu, 0)[0])

    def memory(self, uuid: str) -> GpuMemory:
        """Returns the memory usage of the GPU and its processes. Raises as `processes` does."""
        return self._query(uuid, _read_memory)

    def graphics_pids(self, uuid: str) -> frozenset[int]:
        """Returns the processes that only render, as most of a desktop's do. Raises NotReady if NVML fails or times out."""
        return self._query(uuid, partial(_combine_pid_lists, operator.sub))

    def graphics_and_compute_pids(self, uuid: str) -> frozenset[int]:
        """Returns the processes that both render and compute, as KWin does. Raises as `graphics_pids` does."""
        return self._query(uuid, partial(_combine_pid_lists, operator.and_))

    def compute_mode(self, uuid: str) -> str:
        """Returns the GPU's compute mode, or "" if it is the default or unknown. Raises as `processes` does."""
        return self._query(uuid, lambda gpu: _COMPUTE_MODES.get(query_optional(lambda: pynvml.nvmlDeviceGetComputeMode(gpu)), ""))

    def _query[T](self, uuid: str, read: Callable[[Any], T | None]) -> T:
        if self._overdue is None or self._overdue.done():  # callers do not queue behind a call that hangs
            query: Future[T] = self._executor.submit(lambda: self._read(uuid, read))
            try:
                return query.result(_QUERY_TIMEOUT_S)
            except TimeoutError:
                self._overdue = query
        raise NotReady(f"NVML has not responded for more than {_QUERY_TIMEOUT_S:g} s")

    def _read[T](self, uuid: str, read: Callable[[Any], T | None]) -> T:
        try:
            with self._library.borrowed():
                result = read(pynvml.nvmlDeviceGetHandleByUUID(uuid))
        except pynvml.NVMLError as exc:
            raise NotReady(f"NVML error: {exc}") from exc
        if result is None:
            raise NotReady("NVML does not list the processes on the GPU")
        return result


def _read_memory(gpu: Any) -> GpuMemory | None:
    # The processes first: while one allocates, their sum then stays below the GPU's usage.
    bytes_by_pid = _memory_by_pid(gpu)
    return None if bytes_by_pid is None else GpuMemory(used_bytes=health.read_memory(gpu).used_bytes, bytes_by_pid=bytes_by_pid)


def _combine_pid_lists(combine: Callable[[frozenset[int], frozenset[int]], frozenset[int]], gpu: Any) -> frozenset[int]:
    """Returns `combine` of the graphics PIDs and the compute PIDs."""
    compute = query_optional(lambda: pynvml.nvmlDeviceGetComputeRunningProcesses_v3(gpu))
    if compute is None:
        return frozenset()
    graphics = query_optional(lambda: pynvml.nvmlDeviceGetGraphicsRunningProcesses_v3(gpu))
    return combine(frozenset(process.pid for process in graphics or ()), frozenset(process.pid for process in compute))


def _read_sample(library: NvmlLibrary, gpu: Any, index: int, uuid: str, since_us: int) -> GpuSample:
    def read_constant(query: Callable[[Any], Any]) -> Any:
        return library.read_once(query, gpu, gpu=uuid)

    memory = health.read_memory(gpu)
    utilization = query_optional(lambda: pynvml.nvmlDeviceGetUtilizationRates(gpu))
    milliwatts = query_optional(lambda: pynvml.nvmlDeviceGetPowerUsage(gpu))
    processes, departed = read_processes(gpu, since_us)
    return GpuSample(
        use=PhysicalGpuUsage(
            index=index,
            number=read_constant(pynvml.nvmlDeviceGetMinorNumber),
            uuid=uuid,
            model=text(query_optional(lambda: read_constant(pynvml.nvmlDeviceGetName)) or ""),
            memory_bytes=memory.total_bytes,
            memory_used_bytes=memory.used_bytes,
            compute_used_percent=None if utilization is None else utilization.gpu,
            temperature_celsius=query_deprecated(
                lambda: pynvml.nvmlDeviceGetTemperature(gpu, pynvml.NVML_TEMPERATURE_GPU),
                successor=lambda: pynvml.nvmlDeviceGetTemperatureV(gpu, pynvml.NVML_TEMPERATURE_GPU),
            ),
            power_watts=None if milliwatts is None else round(milliwatts / 1000),
        ),
        processes=processes,
        departed=departed,
        pci_bus_id=query_optional(lambda: pci.bus_id(text(read_constant(pynvml.nvmlDeviceGetPciInfo).busId))),
        is_exclusive=query_optional(lambda: pynvml.nvmlDeviceGetComputeMode(gpu)) == pynvml.NVML_COMPUTEMODE_EXCLUSIVE_PROCESS,
    )


def read_migs(gpu: Any) -> tuple[MigSample, ...]:
    if not mig.is_partitioned(gpu):
        return ()
    slices = pynvml.nvmlDeviceGetMaxMigDeviceCount(gpu)  # a GPU can have as many devices as it has slices of compute
    devices = (query_optional(partial(_read_mig, gpu, index, slices)) for index in range(slices))
    return tuple(device for device in devices if device is not None)


def _read_mig(gpu: Any, index: int, slices: int) -> MigSample:
    device = pynvml.nvmlDeviceGetMigDeviceHandleByIndex(gpu, index)
    attributes = pynvml.nvmlDeviceGetAttributes_v2(device)
    return MigSample(
        uuid=text(pynvml.nvmlDeviceGetUUID(device)),
        memory_bytes=attributes.memorySizeMB << 20,
        cores_percent=100 * attributes.computeInstanceSliceCount // slices,
        processes=read_processes(device, 0)[0],
    )


def read_processes(gpu: Any, since_us: int) -> tuple[tuple[ProcessUsage, ...] | None, tuple[ProcessUsage, ...]]:
    """The processes on the GPU, and those that only the utilization samples still show."""
    if (memory_by_pid := _memory_by_pid(gpu)) is None:
        return None, ()
    loads = _loads(gpu, since_us)
    running = tuple(
        ProcessUsage(pid=pid, memory_bytes=memory, compute_percent=None if loads is None else loads.get(pid, 0))
        for pid, memory in memory_by_pid.items()
    )
    departed = {pid: percent for pid, percent in (loads or {}).items() if pid not in memory_by_pid}
    return running, tuple(ProcessUsage(pid=pid, memory_bytes=0, compute_percent=percent) for pid, percent in departed.items())


def _memory_by_pid(gpu: Any) -> dict[int, int | None] | None:
    compute = query_optional(lambda: pynvml.nvmlDeviceGetComputeRunningProcesses_v3(gpu))
    graphics = query_optional(lambda: pynvml.nvmlDeviceGetGraphicsRunningProcesses_v3(gpu))
    if compute is None:  # the graphics processes alone would show busy containers as idle
        return None
    # A process that does both is in both lists, each time with all of its memory.
    return {process.pid: process.usedGpuMemory for process in (*(graphics or ()), *compute)}


def _loads(gpu: Any, since_us: int) -> Mapping[int, int] | None:
    """Returns the compute utilization by PID, without idle processes. None where NVML does not report it, as in MIG mode."""
    samples = query_optional(lambda: read_samples(gpu, since_us))
    return None if samples is None else {sample.pid: _percent(sample) for sample in samples}


def _percent(sample: Any) -> int:
    """Returns a sample's utilization, at least 1: NVML lists only active processes, and reports a brief activity as 0 %."""
    # The driver occasionally returns values above 100. They count as 0, as in the enforcement library.
    sm, encoder, decoder = (value if value <= 100 else 0 for value in (sample.smUtil, sample.encUtil, sample.decUtil))
    return max(1, min(100, sm + (encoder + decoder) * _CODEC_PERCENT // 100))
