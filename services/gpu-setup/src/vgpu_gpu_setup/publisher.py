"""Writes gpu-setup's status file."""

import math
import threading
from pathlib import Path

from vgpu_daemon.kernel.boottime import boottime_s
from vgpu_gpus.setup import encoding
from vgpu_gpus.setup.file import StatusFile
from vgpu_gpus.setup.status import PATH, GpuStatus, Status
from vgpu_state import durable
from vgpu_state.ids import GpuUuid


class StatusPublisher:
    """Collects the status of the GPUs, and writes the file. Thread-safe.

    A method that writes raises StorageFailed. `fault` is why the last poll failed, or empty.
    """

    def __init__(self, directory: Path, *, boot_id: str) -> None:
        self._directory = directory
        self._boot_id = boot_id
        self._lock = threading.Lock()
        self._gpus: dict[GpuUuid, GpuStatus] = {}
        self._poll_ms = 0
        self.fault = ""

    def load(self, file: StatusFile) -> None:
        """Loads the file of an earlier process, so that a GPU that cannot be read now keeps its devices."""
        durable.make_directory((self._directory / PATH).parent, mode=0o755)
        before = file.last()
        self._gpus = {gpu.uuid: gpu for gpu in (before.gpus if before else ())}

    def note(self, gpu: GpuUuid, status: GpuStatus | None) -> None:
        """Sets the GPU's entry for the next write. None means that the GPU is not in MIG mode."""
        with self._lock:
            if status is None:
                self._gpus.pop(gpu, None)
            else:
                self._gpus[gpu] = status

    def polled(self, *, fault: str, duration_s: float) -> None:
        self.fault, self._poll_ms = fault, math.ceil(duration_s * 1000)
        self.flush()

    def flush(self) -> None:
        with self._lock:
            status = Status(
                boot_id=self._boot_id,
                written_ms=int(boottime_s() * 1000),
                gpus=tuple(self._gpus.values()),
                fault=self.fault,
                poll_ms=self._poll_ms,
            )
            durable.replace_file_unsynced(self._directory / PATH, encoding.encode(status), mode=0o644)
