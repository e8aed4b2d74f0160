"""The GPU that `make test-gpu` runs on, real or simulated, and what NVML shows of it outside any share. It changes no setting."""

import os
import threading
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from statistics import mean
from unittest import mock

import pynvml

from vgpu_hardware_check.machine import CannotCheck, Machine, open_machine
from vgpu_hardware_check.other_jobs import OtherJobs
from vgpu_simulator.node.folders import build_node
from vgpu_state.units import MIB

_PEAK_POLL_S = 0.05


@dataclass(frozen=True, slots=True, kw_only=True)
class Card:
    """One GPU. A program finds it and its driver with the variables in `env`."""

    machine: Machine
    env: dict[str, str]

    def read_processes(self) -> dict[int, int]:
        """Returns the MiB of each process, by its PID."""
        processes = pynvml.nvmlDeviceGetComputeRunningProcesses(self._handle)
        return {process.pid: (process.usedGpuMemory or 0) // MIB for process in processes}

    def read_busy_percent(self, *, from_us: int, to_us: int) -> int:
        """Returns the mean utilization between two recent readings of the wall clock."""
        _, samples = pynvml.nvmlDeviceGetSamples(self._handle, pynvml.NVML_GPU_UTILIZATION_SAMPLES, from_us)
        return round(mean(sample.sampleValue.uiVal for sample in samples if from_us <= sample.timeStamp <= to_us))

    @contextmanager
    def watch_peaks(self) -> Iterator[Counter[int]]:
        """Yields the most MiB that each process group has had so far, by its ID."""
        peaks: Counter[int] = Counter()
        has_finished = threading.Event()

        def watch() -> None:
            while not has_finished.wait(_PEAK_POLL_S):
                for group, mib in self._read_groups().items():
                    peaks[group] = max(peaks[group], mib)

        thread = threading.Thread(target=watch)
        thread.start()
        try:
            yield peaks
        finally:
            has_finished.set()
            thread.join()

    @property
    def _handle(self) -> object:
        return pynvml.nvmlDeviceGetHandleByUUID(self.machine.gpu.uuid)

    def _read_groups(self) -> Counter[int]:
        groups: Counter[int] = Counter()
        for pid, mib in self.read_processes().items():
            with suppress(ProcessLookupError):
                groups[os.getpgid(pid)] += mib
        return groups


def open_real() -> Card:
    """Opens this machine's GPU, or the one that CUDA_VISIBLE_DEVICES selects.

    Raises:
        CannotCheck: there is no such GPU, or it is not idle.
    """

    def reject(job: str) -> None:
        raise CannotCheck(f"{job}; retry when the GPU is idle, or select another with CUDA_VISIBLE_DEVICES")

    machine = open_machine()
    OtherJobs(machine, reject).check_before_load()
    return Card(machine=machine, env=_plan_environment(machine))


def open_simulated(folder: Path, native: Path) -> Card:
    """Creates a simulated H200 in the folder, and opens it."""
    node = build_node(folder, fixture="h200x1", native=native)
    with mock.patch.dict(os.environ, LD_LIBRARY_PATH=str(node.nvml_library.parent), CUDA_VISIBLE_DEVICES="0"):
        machine = open_machine()
    return Card(machine=machine, env=_plan_environment(machine))


def _plan_environment(machine: Machine) -> dict[str, str]:
    libraries = ":".join(filter(None, (str(machine.library_dir), os.environ.get("LD_LIBRARY_PATH"))))
    return {**os.environ, "LD_LIBRARY_PATH": libraries, "CUDA_VISIBLE_DEVICES": machine.gpu.uuid}
