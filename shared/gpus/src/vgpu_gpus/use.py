"""What a GPU and the processes on it use at one moment. Values only."""

from collections.abc import Mapping
from dataclasses import dataclass

from vgpu_state.usage import PhysicalGpuUsage


@dataclass(frozen=True, slots=True, kw_only=True)
class ProcessUsage:
    """One process on a GPU. `pid` is in the PID namespace of this process.

    `compute_percent` is its part of the whole GPU's compute since the last poll. None where NVML does not report a value.
    """

    pid: int
    memory_bytes: int | None
    compute_percent: int | None


@dataclass(frozen=True, slots=True, kw_only=True)
class GpuMemory:
    """The used memory of one GPU, and of each process on it. None where NVML does not report a value."""

    used_bytes: int | None
    bytes_by_pid: Mapping[int, int | None]


@dataclass(frozen=True, slots=True, kw_only=True)
class MigSample:
    """One MIG device with the processes that use it. `cores_percent` is the part of the GPU's compute that it consists of."""

    uuid: str
    memory_bytes: int
    cores_percent: int
    processes: tuple[ProcessUsage, ...] | None


@dataclass(frozen=True, slots=True, kw_only=True)
class GpuSample:
    """One GPU with its MIG devices, and with the processes that use it. `processes` is None where NVML does not list them.

    `departed` has the processes that computed since the last poll and no longer use the GPU. `is_exclusive`: its compute
    mode is EXCLUSIVE_PROCESS, which MPS sets.
    """

    use: PhysicalGpuUsage
    processes: tuple[ProcessUsage, ...] | None
    migs: tuple[MigSample, ...] = ()
    pci_bus_id: str | None = None  # in the kernel's spelling
    departed: tuple[ProcessUsage, ...] = ()
    is_exclusive: bool = False

    @property
    def sampled_percent(self) -> int:
        """The utilization of all processes since the last poll."""
        return sum(process.compute_percent or 0 for process in (*(self.processes or ()), *self.departed))
