"""One GPU as gpu-setup uses it through NVML. NVML's errors end here, as the errors of `vgpu_state.errors`."""

from __future__ import annotations

import threading
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pynvml

from vgpu_gpus.nvml import health, mig, use
from vgpu_gpus.nvml.library import NvmlLibrary, text
from vgpu_gpus.setup import instances, marks
from vgpu_gpus.setup.instances import GpuInstance
from vgpu_gpus.setup.placements import MigPlacement
from vgpu_gpus.setup.status import GpuStatus
from vgpu_state import ids
from vgpu_state.errors import NotReady, PreconditionFailed, VgpuError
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
    """Raised when the GPU or its driver is missing or lost. Waiting for it may take until a person has acted."""


class Sessions:
    """Opens NVML only while it is used, so that gpu-setup blocks neither a GPU reset nor the unloading of the driver."""

    def __init__(self, library: NvmlLibrary, *, proc_root: Path) -> None:
        self._library = library
        self._proc_root = proc_root
        self._lock = threading.Lock()
        self._users = 0

    @contextmanager
    def opened(self) -> Iterator[None]:
        """NVML is open within the block. Blocks may nest, and overlap between threads.

        Raises:
            NotReady: NVML cannot be initialized.
        """
        with self._lock:
            if not self._users:
                with _translated("cannot initialize NVML"):
                    self._open()
            self._users += 1
        try:
            yield
        finally:
            with self._lock:
                self._users -= 1
                if not self._users:
                    self._library.close()

    def gpus(self) -> tuple[list[GpuUuid], list[str]]:
        """The GPUs, and a message for each that does not respond. NVML must be open."""
        found, failures = [], []
        with _translated("cannot count the GPUs"):
            count = pynvml.nvmlDeviceGetCount()
        for index in range(count):
            try:
                found.append(ids.parse_gpu_uuid(text(pynvml.nvmlDeviceGetUUID(pynvml.nvmlDeviceGetHandleByIndex(index)))))
            except (pynvml.NVMLError, VgpuError) as exc:
                failures.append(f"GPU at NVML index {index}: {exc}")
        return found, failures

    def gpu(self, uuid: GpuUuid) -> ManagedGpu:
        """The GPU, valid while NVML stays open."""
        with _translated(f"cannot find GPU {uuid}"):
            try:
                return ManagedGpu(uuid, pynvml.nvmlDeviceGetHandleByUUID(uuid), proc_root=self._proc_root)
            except pynvml.NVMLError_NotFound as exc:
                raise GpuGone(f"NVML does not find GPU {uuid}") from exc

    def _open(self) -> None:
        try:
            self._library.open()
        except NotReady as exc:
            raise GpuGone(str(exc)) from exc


class ManagedGpu:
    """Every method raises NotReady for an NVML error."""

    def __init__(self, uuid: GpuUuid, handle: Any, *, proc_root: Path) -> None:  # Any: pynvml's opaque pointer
        self.uuid = uuid
        self._handle = handle
        self._capabilities = proc_root / f"driver/nvidia/capabilities/gpu{pynvml.nvmlDeviceGetMinorNumber(handle)}/mig"

    def read_instances(self) -> tuple[GpuInstance, ...]:
        with _translated(f"cannot list the MIG instances of GPU {self.uuid}"):
            return instances.read_instances(self._handle)

    def read_status(self, *, now_ms: int) -> GpuStatus | None:
        """The GPU's entry of the status file, without what depends on the journal. None if it is not in MIG mode."""
        handle = self._handle
        with _translated(f"cannot read GPU {self.uuid}"):
            if not mig.is_partitioned(handle):
                return None
            memory = health.read_memory(handle)
            if not memory.total_bytes:
                raise NotReady(f"NVML does not report the memory of GPU {self.uuid}{_ADVICE[pynvml.NVML_ERROR_NO_PERMISSION]}")
            devices, left_out = mig.read_mig_devices(handle, gpu_memory_bytes=memory.total_bytes, instances=self._capabilities)
            return GpuStatus(
                uuid=self.uuid,
                read_ms=now_ms,
                memory_bytes=memory.total_bytes,
                reserved_bytes=memory.reserved_bytes,
                used_bytes=memory.used_bytes,
                placements=instances.read_placements(handle, gpu_memory_bytes=memory.total_bytes),
                devices=devices,
                left_out=left_out,
                reading=health.read(handle),
                processes=use.read_processes(handle, 0)[0],
                migs=use.read_migs(handle),
            )

    def marked(self, listed: Collection[GpuInstance]) -> list[GpuInstance]:
        """Those of the GPU's instances that `create` made. Fails if the list is incomplete, so that none is taken for gone."""
        found = marks.read_marks(self._capabilities)
        if found.keys() != {one.id for one in listed}:
            raise NotReady(f"NVML and {self._capabilities} list different instances of GPU {self.uuid}")
        return [one for one in listed if found[one.id]]

    def create(self, placement: MigPlacement) -> None:
        """Creates a marked GPU instance with one compute instance. After an error, it may exist without the latter.

        Raises:
            PreconditionFailed: the driver rejected the placement.
        """
        what = f"cannot create a {placement.profile} instance at memory slice {placement.start} of GPU {self.uuid}"
        with _translated(what, rejected=_REJECTED):
            handle = instances.create_gpu_instance(self._handle, placement)
        with _translated(what):
            try:
                marks.mark(self._capabilities, pynvml.nvmlGpuInstanceGetInfo(handle).id)
            except (pynvml.NVMLError, NotReady):
                pynvml.nvmlGpuInstanceDestroy(handle)  # without the mark, only this handle proves that it is ours
                raise
            instances.create_compute_instance(handle)

    def destroy(self, instance_id: int) -> None:
        with _translated(f"cannot destroy GPU instance {instance_id} of GPU {self.uuid}"):
            instances.destroy(self._handle, instance_id)


@contextmanager
def _translated(what: str, *, rejected: frozenset[int] = frozenset()) -> Iterator[None]:
    try:
        yield
    except pynvml.NVMLError as exc:
        kind = PreconditionFailed if exc.value in rejected else GpuGone if exc.value in _GONE else NotReady
        raise kind(f"{what}: NVML error: {exc}{_ADVICE.get(exc.value, '')}") from exc
