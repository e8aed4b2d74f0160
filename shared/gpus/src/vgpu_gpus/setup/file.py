"""Reads gpu-setup's files for dra-plugin and the monitor.

A file that is old, gone or corrupt never removes a device: instances outlive gpu-setup, and their pods keep running. Only the
readings expire, and `fault` reports why.
"""

import threading
from collections.abc import Callable, Mapping
from dataclasses import replace
from pathlib import Path

from vgpu_daemon.kernel import boottime, procfs
from vgpu_gpus.inventory import Inventory
from vgpu_gpus.setup import encoding, events
from vgpu_gpus.setup.events import EventLog
from vgpu_gpus.setup.status import PATH, GpuStatus, Status
from vgpu_state.ids import GpuUuid, MigUuid
from vgpu_state.jsonshape import ShapeError

_OLD_S = 30.0  # six polls, which is more than a restart of gpu-setup takes
_LISTENER_TIMEOUT_S = 15.0  # three heartbeats of its listener
ADVICE = "check the pod vgpu-gpu-setup on this node"


class StatusFile:
    """The file below gpu-setup's `directory`. Thread-safe. Every call sees the current file, at the cost of one `stat`."""

    def __init__(self, directory: Path, *, proc_root: Path, clock: Callable[[], float] = boottime.boottime_s) -> None:
        self._path = directory / PATH
        self._events_path = directory / events.PATH
        self._events: tuple[tuple[int, ...], EventLog | None] = ((), None)
        self._proc_root = proc_root
        self._clock = clock
        self._lock = threading.Lock()
        self._version: tuple[int, ...] = ()
        self._status: Status | None = None
        self._unreadable = ""
        self._uuids: Mapping[GpuUuid, Mapping[int, MigUuid]] = {}

    def last(self) -> Status | None:
        """The last valid content since this boot, however old."""
        with self._lock:
            try:
                self._read()
            except (OSError, ShapeError) as exc:
                self._version = ()
                self._unreadable = f"cannot read {self._path}: {exc.strerror if isinstance(exc, OSError) else exc}"
            return self._status

    def fault(self) -> str:
        """Why the file is not current. Empty if it is."""
        status = self.last()
        if status is None or self._unreadable:
            return f"{self._unreadable}; {ADVICE}"
        if self._is_old(status.written_ms):
            return f"gpu-setup has not updated {self._path} for more than {_OLD_S:g} s; {ADVICE}"
        return status.fault and f"gpu-setup reports: {status.fault}"

    def gpu(self, uuid: str) -> GpuStatus | None:
        """The GPU's entry, without its readings if it is old."""
        entry = next((gpu for gpu in self._gpus() if gpu.uuid == uuid), None)
        return entry.without_readings() if entry is not None and self._is_old(entry.read_ms) else entry

    def amend(self, inventory: Inventory) -> Inventory:
        """The inventory with the instances that its MIG GPUs have now, without waiting for a poll."""
        entries = {gpu.uuid: gpu for gpu in self._gpus()}
        gpus = (entries[gpu.uuid].applied_to(gpu) if gpu.is_mig and gpu.uuid in entries else gpu for gpu in inventory.gpus)
        return replace(inventory, gpus=tuple(gpus))

    def uuids(self) -> Mapping[GpuUuid, Mapping[int, MigUuid]]:
        """By GPU and instance ID, the last MIG device that had this ID. It may have been destroyed since."""
        self.last()
        return self._uuids

    def events(self) -> EventLog | None:
        """The events since this boot. None if their file is missing or unusable."""
        with self._lock:
            try:
                if (version := _version(self._events_path)) != self._events[0]:
                    log = encoding.decode(EventLog, self._events_path.read_bytes())
                    self._events = (version, log if log.boot_id == procfs.boot_id(self._proc_root) else None)
            except OSError, ShapeError:
                self._events = ((), None)
            return self._events[1]

    def listening(self) -> frozenset[GpuUuid]:
        """The GPUs whose events gpu-setup receives now."""
        log = self.events()
        return frozenset() if log is None or self._clock() - log.listened_us / 1e6 > _LISTENER_TIMEOUT_S else log.gpus

    def poll_s(self) -> float:
        """How long gpu-setup's last poll took. 0 if that is unknown."""
        status = self.last()
        return 0.0 if status is None else status.poll_ms / 1000

    def _gpus(self) -> tuple[GpuStatus, ...]:
        status = self.last()
        return () if status is None else status.gpus

    def _is_old(self, time_ms: int) -> bool:
        return self._clock() - time_ms / 1000 > _OLD_S

    def _read(self) -> None:
        version = _version(self._path)
        if version == self._version:
            return
        status = encoding.decode(Status, self._path.read_bytes())
        if status.boot_id != procfs.boot_id(self._proc_root):
            raise ShapeError("it is from an earlier boot")
        now = {gpu.uuid: {mig.gpu_instance: mig.uuid for mig in gpu.devices} for gpu in status.gpus}
        self._uuids = {gpu: {**self._uuids.get(gpu, {}), **migs} for gpu, migs in now.items()}
        self._version, self._status, self._unreadable = version, status, ""


def _version(path: Path) -> tuple[int, ...]:
    status = path.stat()
    return status.st_ino, status.st_mtime_ns, status.st_size
