"""The content of gpu-setup's status file. Values only. Times are milliseconds since boot."""

from dataclasses import dataclass, replace

from vgpu_gpus.inventory import Gpu, MigDevice
from vgpu_gpus.readings import Reading
from vgpu_gpus.setup.placements import MigPlacement
from vgpu_gpus.use import GpuSample, MigSample, ProcessUsage
from vgpu_state.ids import GpuUuid

# The file has its own directory, so that the monitor can mount it without gpu-setup's socket.
PATH = "status/gpus.json"


@dataclass(frozen=True, slots=True, kw_only=True)
class GpuStatus:
    """One GPU in MIG mode, as it was at `read_ms`. The fields mean what they mean in `Gpu` and `GpuSample`.

    `left_out` explains each MIG device that is missing from `devices`. `stuck_instances` counts those that gpu-setup failed to
    destroy.
    """

    uuid: GpuUuid
    read_ms: int
    memory_bytes: int
    reserved_bytes: int | None = None
    used_bytes: int | None = None
    placements: tuple[MigPlacement, ...] = ()
    devices: tuple[MigDevice, ...] = ()
    blocked_slices: frozenset[int] = frozenset()
    left_out: tuple[str, ...] = ()
    stuck_instances: int = 0
    reading: Reading | None = None
    processes: tuple[ProcessUsage, ...] | None = None
    migs: tuple[MigSample, ...] = ()

    def applied_to(self, gpu: Gpu) -> Gpu:
        return replace(
            gpu,
            memory_bytes=self.memory_bytes,
            reserved_bytes=self.reserved_bytes,
            mig_devices=self.devices,
            mig_placements=self.placements,
            blocked_slices=self.blocked_slices,
        )

    @property
    def users(self) -> set[int]:
        """The PIDs of the processes on the GPU."""
        return {process.pid for listed in (self.processes, *(mig.processes for mig in self.migs)) for process in listed or ()}

    def completed(self, own: Reading) -> Reading:
        """The caller's own, newer reading, with the values that it lacked the privileges to read."""
        if self.reading is None:
            return own
        return Reading(
            recovery_action=self.reading.recovery_action if own.recovery_action is None else own.recovery_action,
            uncorrected_errors=self.reading.uncorrected_errors if own.uncorrected_errors is None else own.uncorrected_errors,
            needs_reset=own.needs_reset or self.reading.needs_reset,
        )

    def with_usage(self, gpu: GpuSample) -> GpuSample:
        use = replace(gpu.use, memory_bytes=self.memory_bytes, memory_used_bytes=self.used_bytes)
        return replace(gpu, use=use, processes=self.processes, migs=self.migs)

    def without_readings(self) -> GpuStatus:
        """Only what stays true while gpu-setup is unavailable: the GPU's size and its instances."""
        migs = tuple(replace(mig, processes=None) for mig in self.migs)
        return replace(self, used_bytes=None, reading=None, processes=None, migs=migs)


@dataclass(frozen=True, slots=True, kw_only=True)
class Status:
    """The status file's content. A GPU that could not be read keeps its earlier entry.

    `fault` is why the last poll failed, or empty. `poll_ms` is how long the last poll took, and 0 until one has finished.
    """

    boot_id: str
    written_ms: int
    gpus: tuple[GpuStatus, ...] = ()
    fault: str = ""
    poll_ms: int = 0
