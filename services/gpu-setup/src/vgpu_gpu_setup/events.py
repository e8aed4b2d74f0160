"""Receives NVML's events of all GPUs, and writes them to the file from which dra-plugin reads them."""

import threading
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import structlog

from vgpu_daemon.faults import Fault
from vgpu_daemon.kernel.boottime import boottime_us
from vgpu_gpus.nvml.events import EventListener
from vgpu_gpus.nvml.library import NvmlLibrary
from vgpu_gpus.readings import Event, EventKind
from vgpu_gpus.setup import encoding
from vgpu_gpus.setup.events import PATH, EventLog, LoggedEvent
from vgpu_gpus.setup.file import StatusFile
from vgpu_state import durable
from vgpu_state.errors import StorageFailed
from vgpu_state.ids import GpuUuid

_log = structlog.get_logger()

_HEARTBEAT_S = 5.0


class EventPublisher:
    """Writes the listener's events to the event file. Thread-safe.

    It writes those of every GPU, because the last known MIG mode can be a minute old. dra-plugin drops the copies of events that
    it has received itself.
    """

    def __init__(self, directory: Path, status: StatusFile, *, boot_id: str, driver_load: Callable[[], int | None]) -> None:
        self._path = directory / PATH
        self._status = status
        self._driver_load = driver_load
        self._lock = threading.Lock()
        self._log = EventLog(boot_id=boot_id, started_us=0, listened_us=0)
        self._written: EventLog | None = None
        self._monitored: frozenset[GpuUuid] = frozenset()
        self._whole: frozenset[GpuUuid] = frozenset()
        self._is_stopped = False
        self._fault = Fault()

    @property
    def whole_gpus(self) -> frozenset[GpuUuid]:
        """The GPUs that were not in MIG mode at their last poll."""
        return self._whole

    def load(self) -> None:
        """Loads the events that an earlier process wrote, because dra-plugin may not have read the last ones."""
        before, now_us = self._status.events(), boottime_us()
        self._log = replace(self._log, started_us=now_us, listened_us=now_us, events=before.events if before else ())

    def note_mode(self, gpu: GpuUuid, *, is_mig: bool) -> None:
        """Records whether a GPU is in MIG mode."""
        with self._lock:
            self._whole = self._whole - {gpu} if is_mig else self._whole | {gpu}

    def stop(self) -> None:
        """Publishes that no GPU is monitored any more."""
        with self._lock:
            self._is_stopped = True
            self._write()

    def on_event(self, event: Event) -> None:
        logged = LoggedEvent(
            time_us=boottime_us(),
            gpu=event.gpu,
            kind=event.kind.value,
            code=event.code,
            gpu_instance=event.gpu_instance,
            mig=None if event.gpu_instance is None else self._status.uuids().get(event.gpu, {}).get(event.gpu_instance),
            driver_load=self._driver_load(),
        )
        with self._lock:
            self._log = self._log.with_event(logged)
            self._write()
        if event.kind is not EventKind.CORRECTED_ECC:
            _log.warning("GPU error", gpu=event.gpu, gpu_instance=event.gpu_instance, kind=logged.kind, xid=event.code or None)

    def listening(self, monitored: frozenset[GpuUuid], unmonitored: frozenset[GpuUuid]) -> None:
        with self._lock:
            self._monitored = monitored
            self._write()
        if unmonitored:
            _log.warning("GPUs report no events", gpus=sorted(unmonitored))

    def waited(self) -> None:
        """Records a successful wait for events. Without these calls the file expires."""
        with self._lock:
            if (now_us := boottime_us()) - self._log.listened_us >= _HEARTBEAT_S * 1e6:
                self._log = replace(self._log, listened_us=now_us)
            self._write()

    def beat(self) -> None:
        """Does nothing. A running thread does not prove that events arrive, because NVML may be closed."""

    def failed(self, reason: str) -> None:
        """Does nothing, because the listener logs the failure and retries."""

    def _write(self) -> None:
        log = replace(self._log, gpus=frozenset() if self._is_stopped else self._monitored)
        if log == self._written:
            return
        try:
            durable.replace_file_unsynced(self._path, encoding.encode(log), mode=0o644)
        except StorageFailed as exc:  # the next wait retries
            if self._fault.begins(str(exc)):
                _log.error("failed to publish GPU events", reason=str(exc))
        else:
            self._written = log
            self._fault.end()


class Listener(EventListener):
    """An event listener that notifies the publisher of each successful wait. It starts when the poll has found the GPUs."""

    def __init__(self, library: NvmlLibrary, publisher: EventPublisher) -> None:
        super().__init__(library, publisher)
        self._publisher = publisher
        self._gpus: frozenset[GpuUuid] | None = None

    def follow(self, gpus: frozenset[GpuUuid]) -> None:
        """Starts the listener, or registers for events again if the GPUs differ from those of the last call."""
        if self._gpus is None:
            self.start()
        elif gpus != self._gpus:
            self.register_again()
        self._gpus = gpus

    def listen_once(self) -> bool:
        if has_waited := super().listen_once():
            self._publisher.waited()
        return has_waited
