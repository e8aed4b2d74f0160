"""One GPU as gpu-setup uses it through NVML. NVML's errors are translated here into those of `vgpu_state.errors`."""

from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pynvml

from vgpu_gpus.inventory import MigDevice
from vgpu_gpus.nvml import health, mig
from vgpu_gpus.nvml.library import query_optional
from vgpu_gpus.setup import instances, marks
from vgpu_gpus.setup.instances import GpuInstance
from vgpu_gpus.setup.layout import LayoutReader
from vgpu_gpus.setup.placements import MigPlacement
from vgpu_gpus.setup.status import GpuStatus
from vgpu_gpus.use import MigSample, ProcessUsage
from vgpu_state.errors import NotReady, PreconditionFailed
from vgpu_state.ids import GpuUuid

_GONE = frozenset({pynvml.NVML_ERROR_GPU_IS_LOST, pynvml.NVML_ERROR_RESET_REQUIRED, pynvml.NVML_ERROR_DRIVER_NOT_LOADED})
_REJECTED = frozenset(
    {pynvml.NVML_ERROR_INSUFFICIENT_RESOURCES, pynvml.NVML_ERROR_NOT_SUPPORTED, pynvml.NVML_ERROR_INVALID_ARGUMENT}
)
_ADVICE = {
    pynvml.NVML_ERROR_NO_PERMISSION: "; gpu-setup must run as root in a privileged container",
    pynvml.NVML_ERROR_IN_USE: "; stop the processes that use it, or a monitoring agent such as DCGM that has it open",
}


class GpuGone(NotReady):
    """Raised when the GPU or its driver is missing or lost. It may not return until an operator intervenes."""


class ManagedGpu:
    """A GPU whose MIG instances gpu-setup reads, creates and destroys. Every method raises NotReady for an NVML error."""

    def __init__(self, uuid: GpuUuid, handle: Any, layout: LayoutReader, *, proc_root: Path) -> None:  # Any: an opaque pointer
        self.uuid = uuid
        self._handle = handle
        self._layout = layout
        self._capabilities = proc_root / f"driver/nvidia/capabilities/gpu{pynvml.nvmlDeviceGetMinorNumber(handle)}/mig"

    def read(self, *, now_ms: int) -> tuple[GpuStatus | None, tuple[GpuInstance, ...]]:
        """The GPU's entry of the status file, without what depends on the journal, and its instances. None outside MIG mode."""
        handle = self._handle
        with translated(f"cannot read GPU {self.uuid}"):
            if not mig.is_partitioned(handle):
                return None, ()
            memory = health.read_memory(handle)
            if not memory.total_bytes:
                raise NotReady(f"NVML does not report the memory of GPU {self.uuid}{_ADVICE[pynvml.NVML_ERROR_NO_PERMISSION]}")
            layout = self._layout.read(handle, self._capabilities, gpu_memory_bytes=memory.total_bytes)
            processes = _read_processes(handle)
            status = GpuStatus(
                uuid=self.uuid,
                read_ms=now_ms,
                memory_bytes=memory.total_bytes,
                reserved_bytes=memory.reserved_bytes,
                used_bytes=memory.used_bytes,
                placements=layout.placements,
                devices=layout.migs.devices,
                left_out=layout.migs.left_out,
                reading=health.read(handle),
                processes=None if processes is None else _uses(processes),
                migs=tuple(_mig_now(device, percent, processes) for device, percent in layout.migs.cores_percent.items()),
            )
        return status, layout.instances

    def marked(self, listed: Collection[GpuInstance]) -> list[GpuInstance]:
        """Returns the listed instances that `create` made. Fails if the list is incomplete, so that none is assumed gone."""
        is_marked = marks.read_marks(self._capabilities)
        if is_marked.keys() != {instance.id for instance in listed}:
            raise NotReady(f"NVML and {self._capabilities} list different instances of GPU {self.uuid}")
        return [instance for instance in listed if is_marked[instance.id]]

    def create(self, placement: MigPlacement) -> None:
        """Creates a marked GPU instance with one compute instance. After an error, it may exist without the latter.

        Raises:
            PreconditionFailed: the driver rejected the placement.
        """
        what = f"cannot create a {placement.profile} instance at memory slice {placement.start} of GPU {self.uuid}"
        self._layout.forget()
        with translated(what, rejected=_REJECTED):
            handle = instances.create_gpu_instance(self._handle, placement)
        with translated(what):
            try:
                marks.mark(self._capabilities, pynvml.nvmlGpuInstanceGetInfo(handle).id)
            except pynvml.NVMLError, NotReady:
                pynvml.nvmlGpuInstanceDestroy(handle)  # without the mark, only this handle proves that it is ours
                raise
            instances.create_compute_instance(handle)

    def destroy(self, instance_id: int) -> None:
        self._layout.forget()
        with translated(f"cannot destroy GPU instance {instance_id} of GPU {self.uuid}"):
            instances.destroy(self._handle, instance_id)


@contextmanager
def translated(what: str, *, rejected: frozenset[int] = frozenset()) -> Iterator[None]:
    """Turns an NVML error into ours. The message begins with `what`."""
    try:
        yield
    except pynvml.NVMLError as exc:
        kind = PreconditionFailed if exc.value in rejected else GpuGone if exc.value in _GONE else NotReady
        raise kind(f"{what}: NVML error: {exc}{_ADVICE.get(exc.value, '')}") from exc


def _read_processes(handle: Any) -> list[Any] | None:
    """The processes on all instances, each with the IDs of its own. Source: nvml.h, nvmlDeviceGetComputeRunningProcesses_v3."""
    compute = query_optional(lambda: pynvml.nvmlDeviceGetComputeRunningProcesses_v3(handle))
    graphics = query_optional(lambda: pynvml.nvmlDeviceGetGraphicsRunningProcesses_v3(handle))
    return None if compute is None else [*(graphics or ()), *compute]


def _mig_now(device: MigDevice, cores_percent: int, processes: Sequence[Any] | None) -> MigSample:
    place = (device.gpu_instance, device.compute_instance)
    own = (
        None
        if processes is None
        else _uses(process for process in processes if (process.gpuInstanceId, process.computeInstanceId) == place)
    )
    return MigSample(uuid=device.uuid, memory_bytes=device.memory_bytes, cores_percent=cores_percent, processes=own)


def _uses(processes: Iterable[Any]) -> tuple[ProcessUsage, ...]:
    """Returns one entry per PID, because a process may be in both lists. NVML has no utilization in MIG mode."""
    return tuple(
        {
            process.pid: ProcessUsage(pid=process.pid, memory_bytes=process.usedGpuMemory, compute_percent=None)
            for process in processes
        }.values()
    )
