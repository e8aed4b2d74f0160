"""Waits for NVML's events on a thread of its own: NVML has no file descriptor to poll, and a wait may hang forever."""

import ctypes
import threading
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Protocol

import pynvml
import structlog

from vgpu_daemon.faults import Fault
from vgpu_gpus.nvml.library import NvmlLibrary, text
from vgpu_gpus.readings import Event, EventKind
from vgpu_state import ids
from vgpu_state.errors import MalformedInput, NotReady
from vgpu_state.ids import GpuUuid

_log = structlog.get_logger()

_WAIT_MS = 500
_PAUSE_S = 1.0
_KINDS = {
    pynvml.nvmlEventTypeXidCriticalError: EventKind.XID,
    pynvml.nvmlEventTypeDoubleBitEccError: EventKind.UNCORRECTED_ECC,
    pynvml.nvmlEventTypeSingleBitEccError: EventKind.CORRECTED_ECC,
}
_WANTED = sum(_KINDS)
_NO_INSTANCE = 0xFFFFFFFF  # source: nvml.h, nvmlEventData_t


class EventHandler(Protocol):
    """The handler of an `EventListener`. Each service has its own. It is called on the listener's thread."""

    def on_event(self, event: Event) -> None:
        """Handles an event that a GPU reported."""

    def listening(self, monitored: frozenset[GpuUuid], unmonitored: frozenset[GpuUuid]) -> None:
        """Handles a new registration for events. `monitored` GPUs report them from now on, `unmonitored` ones cannot."""

    def beat(self) -> None:
        """Handles the heartbeat that the thread sends before every wait."""

    def failed(self, reason: str) -> None:
        """Handles a failed wait. A poll of the GPUs can find the cause."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Registration:
    session: int
    events: Any  # pynvml's opaque pointer
    uuid_of: dict[int | None, GpuUuid]  # by the address of the GPU's handle, which an event carries


class EventListener:
    """Waits for the events of all GPUs, from `start` to the end of the process. An error ends one wait, never the thread."""

    def __init__(self, library: NvmlLibrary, ear: EventHandler) -> None:
        self._library = library
        self._handler = ear
        self._registration: _Registration | None = None
        self._is_stale = threading.Event()
        self._fault = Fault()

    def start(self) -> None:
        """Starts listening on a daemon thread, so that a hanging call does not keep the process from exiting."""
        threading.Thread(target=self._run, name="nvml-events", daemon=True).start()

    def register_again(self) -> None:
        """Makes the thread register for events again, because the GPUs have changed."""
        self._is_stale.set()

    def listen_once(self) -> bool:
        """Waits for one event on the calling thread. Returns False if NVML is not open or the wait failed."""
        self._handler.beat()
        try:
            with self._library.borrowed() as session:
                self._wait_once(session)
        except NotReady:
            return False  # no NVML session is open; the next poll opens one
        except pynvml.NVMLError as exc:
            self._is_stale.set()
            self._report_failure(f"NVML error while waiting for events: {exc}")
            return False
        self._fault.end()
        return True

    def _run(self) -> None:
        pause = threading.Event()
        while True:
            try:
                if self.listen_once():
                    continue
            except Exception:  # noqa: BLE001 - the root of a thread: if it died, no GPU error would be detected
                self._is_stale.set()
                _log.exception("waiting for events failed")
            pause.wait(_PAUSE_S)

    def _wait_once(self, session: int) -> None:
        if self._registration is None or self._registration.session != session or self._is_stale.is_set():
            self._is_stale.clear()
            self._registration = self._register(session)
        registration = self._registration
        try:
            received = pynvml.nvmlEventSetWait_v2(registration.events, _WAIT_MS)
        except pynvml.NVMLError_Timeout:
            return
        gpu, kind = registration.uuid_of.get(_address(received.device)), _KINDS.get(received.eventType)
        if gpu is None or kind is None:
            _log.info("event ignored: unknown GPU or event type", event_type=received.eventType)
            return
        if kind is EventKind.XID:
            instance = None if received.gpuInstanceId == _NO_INSTANCE else int(received.gpuInstanceId)
            self._handler.on_event(Event(gpu=gpu, kind=kind, code=received.eventData, gpu_instance=instance))
        else:
            self._handler.on_event(Event(gpu=gpu, kind=kind))

    def _register(self, session: int) -> _Registration:
        before, self._registration = self._registration, None
        if before is not None and before.session == session:  # the event set of an earlier session ended with the session
            with suppress(pynvml.NVMLError):
                pynvml.nvmlEventSetFree(before.events)
        handles = _handles()
        try:
            registration = self._register_all(session, handles)
        except pynvml.NVMLError:
            self._handler.listening(frozenset(), frozenset(handles))
            raise
        monitored = frozenset(registration.uuid_of.values())
        self._handler.listening(monitored, frozenset(handles) - monitored)
        return registration

    def _register_all(self, session: int, handles: Mapping[GpuUuid, Any]) -> _Registration:
        """A new event set with the GPUs that can be registered."""
        self._library.check_open(session)
        events = pynvml.nvmlEventSetCreate()
        uuid_of: dict[int | None, GpuUuid] = {}
        for uuid, handle in handles.items():
            types = _types_of(handle)
            self._library.check_open(session)  # after a call that hung, the library that made `events` may be gone
            try:
                if types and _register_gpu(handle, types, events):
                    uuid_of[_address(handle)] = uuid
            except pynvml.NVMLError_Unknown:
                self._library.check_open(session)
                with suppress(pynvml.NVMLError):
                    pynvml.nvmlEventSetFree(events)
                return self._register_all(session, {remaining: handles[remaining] for remaining in handles if remaining != uuid})
        return _Registration(session=session, events=events, uuid_of=uuid_of)

    def _report_failure(self, reason: str) -> None:
        if self._fault.begins(reason):
            _log.warning("retrying event registration", reason=reason)
        self._handler.failed(reason)


def _handles() -> dict[GpuUuid, Any]:
    handles = {}
    for index in range(pynvml.nvmlDeviceGetCount()):
        with suppress(pynvml.NVMLError, MalformedInput):  # a lost GPU: the reader reports it
            handle = pynvml.nvmlDeviceGetHandleByIndex(index)
            handles[ids.parse_gpu_uuid(text(pynvml.nvmlDeviceGetUUID(handle)))] = handle
    return handles


def _types_of(handle: Any) -> int:
    """The wanted kinds of events that the GPU can report. 0 when it cannot report XIDs."""
    try:
        types = _WANTED & int(pynvml.nvmlDeviceGetSupportedEventTypes(handle))
    except pynvml.NVMLError:
        return 0
    return types if types & pynvml.nvmlEventTypeXidCriticalError else 0


def _register_gpu(handle: Any, types: int, events: Any) -> bool:
    """Registers the GPU for events. Returns whether `events` receives them from now on.

    Raises:
        NVMLError_Unknown: the event set is in an undefined state and must be freed. Source: nvml.h, nvmlDeviceRegisterEvents.
    """
    try:
        pynvml.nvmlDeviceRegisterEvents(handle, types, events)
    except pynvml.NVMLError_Unknown:
        raise
    except pynvml.NVMLError:
        return False
    return True


def _address(handle: Any) -> int | None:
    return ctypes.cast(handle, ctypes.c_void_p).value
