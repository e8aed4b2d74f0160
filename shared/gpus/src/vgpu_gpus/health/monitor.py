"""Watches the health of this node's GPUs and MIG devices, and keeps it on disk.

It detects errors from NVML's events and from the periodic poll of all GPUs. `diagnosis` decides what follows from them. A failure
in this module never stops a service from allocating GPUs: at worst, an error is detected late.

Only the active instance receives events, so an XID can be missed during a restart, unless gpu-setup relays it. The first poll
still finds a requested recovery action or new ECC errors.
"""

import asyncio
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Any, Protocol

import structlog

from vgpu_daemon import run
from vgpu_daemon.faults import Fault
from vgpu_daemon.workers import Workers
from vgpu_gpus.health import diagnosis, encoding, values
from vgpu_gpus.health.file import HealthFile
from vgpu_gpus.health.relay import EventDeduplicator
from vgpu_gpus.health.taints import Taints
from vgpu_gpus.health.values import Condition, DeviceHealth, NodeHealth, ReportedHealth
from vgpu_gpus.nvml.events import EventHandler, EventListener
from vgpu_gpus.readings import Event, EventKind, GpuSnapshot
from vgpu_gpus.setup.file import StatusFile
from vgpu_gpus.xids import XidClass, XidRules
from vgpu_state.errors import VgpuError
from vgpu_state.ids import GpuUuid, MigUuid
from vgpu_state.objects.driver_faults import DriverFault

_log = structlog.get_logger()

# A new state is reported once it is on disk, or after this time: a hanging disk must not let pods onto a broken GPU.
_SAVE_S = 0.5
# The listener sends a heartbeat twice a second. A poll of the GPUs times out after 10 s.
HEARTBEAT_TIMEOUT_S = 15.0
# kubelet considers a device's health unknown after the same time without a report.
UNKNOWN_S = 30.0
_RELAY_S = 0.5
_NOT_RESPONDING = f"NVML has not responded for more than {UNKNOWN_S:g} s"


class HealthCounters(Protocol):
    """Counts what happens, for the metrics of a service."""

    def on_poll(self) -> None:
        """Counts a successful poll of the GPUs."""

    def on_event(self, kind: str) -> None:
        """Counts a GPU error of this kind: a value of `XidClass` or `EventKind`."""

    def file_failed(self) -> None:
        """Counts a failure to read or write the health file."""


class HealthMonitor:
    """Tracks, persists and reports the health of the node's devices. Each process has one.

    Call it on the event loop only; other threads use `MonitorEventHandler`. `clock` includes suspend. `changed` is set, and
    replaced by a new event, whenever the reported health of a device has changed.
    """

    def __init__(
        self, file: HealthFile, rules: XidRules, counters: HealthCounters, *, poll_s: float, clock: Callable[[], float]
    ) -> None:
        self._file = file
        self._rules = rules
        self._counters = counters
        self._poll_s = poll_s
        self._clock = clock
        self._node = self._reported = NodeHealth(boot_id="", gpus={})
        self._migs: Mapping[GpuUuid, Mapping[int, MigUuid]] = {}  # by GPU instance
        self._setup: StatusFile | None = None
        self._relay = EventDeduplicator(self._node, now_us=0)
        self._saved = b""
        self.taints_before_reboot: Taints = {}  # known after `load`
        self._unsaved = Fault()
        self._is_due = asyncio.Event()
        self._last_snapshot: GpuSnapshot | None = None
        self._listening: tuple[frozenset[GpuUuid], frozenset[GpuUuid]] | None = None
        self._heartbeat_at_s = self._polled_at_s = clock()
        self._listener: EventListener | None = None
        self._poll_soon: Callable[[], None] = lambda: None
        self.changed = asyncio.Event()

    async def load(self, workers: Workers, *, boot_id: str) -> None:
        """Loads the health that the last process saved, and adds what was found since. Call it once, before `serve`."""
        for variable, words in self._rules.malformed.items():
            _log.warning("entries that are not XID numbers are ignored", variable=variable, words=list(words))
        stored = None
        try:
            stored = await workers.run(self._file.load)
        except VgpuError as exc:
            self._counters.file_failed()
            _log.error("saved GPU health state is unusable", reason=str(exc))
        self._saved = b"" if stored is None else encoding.encode_health(stored)
        self._node = self._reported = diagnosis.begin(stored, boot_id=boot_id)
        self.taints_before_reboot = stored.taints if stored is not None and stored.boot_id != boot_id else {}
        self._relay = EventDeduplicator(self._node, now_us=self._now_us())
        if self._last_snapshot is not None:
            self.on_poll(self._last_snapshot)

    def taints(self) -> Taints:
        """The reported taints by device. Devices without taints are left out."""
        return self._reported.taints

    def current(self) -> dict[GpuUuid | MigUuid, DeviceHealth]:
        """Returns the health of each device, including what is not saved and reported yet."""
        return self._node.devices

    def suspect_gpus(self) -> set[GpuUuid]:
        """Returns the GPUs with a taint or a recent error. No poll may skip them, because their diagnosis needs new readings."""
        return {uuid for uuid, gpu in self._node.gpus.items() if gpu.taints or gpu.new_errors or gpu.incident}

    def state_of(self, uuid: GpuUuid | MigUuid) -> ReportedHealth:
        """The reported health of a GPU, or of a MIG device, which has the faults of its GPU too. Unknown while NVML hangs."""
        if self.quiet_s > UNKNOWN_S:
            return ReportedHealth(condition=Condition.UNKNOWN, message=_NOT_RESPONDING)
        own = self._reported.devices.get(uuid, DeviceHealth()).state
        parent = next((gpu for gpu, migs in self._known_migs().items() if uuid in migs.values()), None)
        return own if parent is None else values.worse(self._reported.gpus.get(parent, DeviceHealth()).state, own)

    @property
    def quiet_s(self) -> float:
        """Seconds since error detection was last known to work; close to 0 while it works."""
        now = self._clock()
        return max(0.0, now - self._heartbeat_at_s, now - self._polled_at_s - self._poll_s)

    @property
    def is_alive(self) -> bool:
        """Whether a GPU error would be noticed now."""
        return self.quiet_s <= HEARTBEAT_TIMEOUT_S

    async def serve(
        self,
        listen: Callable[[EventHandler], EventListener],
        workers: Workers,
        *,
        on_change: Callable[[NodeHealth, NodeHealth], None],
        poll_soon: Callable[[], None],
    ) -> None:
        """Listens, saves and reports until cancelled. The listener's thread is not stopped.

        `on_change` gets the reported health before and after each change. `poll_soon` is called when the GPUs must be polled
        without delay.
        """
        self._poll_soon = poll_soon
        self._heartbeat_at_s = self._polled_at_s = self._clock()
        self._listener = listen(MonitorEventHandler(self, asyncio.get_running_loop()))
        self._listener.start()
        async with run.background_tasks({} if self._setup is None else {"events of gpu-setup": self._follow_events(self._setup)}):
            while True:
                await self._is_due.wait()
                self._is_due.clear()
                self._report(await self._save(workers), on_change)

    def gpus_changed(self) -> None:
        """Makes the listener register all GPUs for events again. Call it when GPUs were added, lost or recovered."""
        if self._listener is not None:
            self._listener.register_again()

    # `InventoryCache` calls one of these four after each poll.

    def on_poll(self, snapshot: GpuSnapshot) -> None:
        if self._setup is not None:  # an instance that was created during the poll keeps its errors
            snapshot = replace(snapshot, inventory=self._setup.amend(snapshot.inventory))
        self._last_snapshot = snapshot
        self._relay.on_poll(snapshot)
        self._polled_at_s = self._clock()
        self._counters.on_poll()
        migs_by_gpu = {gpu.uuid: {mig.gpu_instance: mig.uuid for mig in gpu.mig_devices} for gpu in snapshot.inventory.gpus}
        self._migs = {**self._migs, **migs_by_gpu}
        node = diagnosis.after_poll(self._node, snapshot, checks_beyond_xids=self._rules.checks_beyond_xids)
        self._update(self._with_monitoring(node))

    def unreachable(self, reason: str) -> None:
        self._lose_all()

    def driver_unusable(self, fault: DriverFault) -> None:
        self._lose_all(fault)

    def unanswered(self) -> None:
        self._last_snapshot = None
        self._update(diagnosis.after_timeout(self._node))

    # `MonitorEventHandler` calls these four. All but `beat` run on the event loop.

    def on_event(self, event: Event) -> None:
        if self._setup is None:
            self._update(self._count(self._node, event))
        elif self._relay.take_own(event, now_us=self._now_us()):
            self._update(self._relay.after_own(self._count(self._node, event), event, now_us=self._now_us()))

    def listening(self, monitored: frozenset[GpuUuid], unmonitored: frozenset[GpuUuid]) -> None:
        self._listening = (monitored, unmonitored)
        self._update(self._with_monitoring(self._node))

    def on_wait_failed(self) -> None:
        """Requests a poll of the GPUs after a failed wait for events, to find the cause."""
        self._poll_soon()

    def beat(self) -> None:
        """Records a heartbeat of the listener. May be called on any thread."""
        self._heartbeat_at_s = self._clock()

    def show(self) -> dict[str, Any]:
        """Returns the document for /debug/health: the reported health, and each device's consecutive clean polls."""
        return {
            "quiet_s": round(self.quiet_s, 1),
            "gpus": self._show(self._reported.gpus),
            "migs": self._show(self._reported.migs),
        }

    def follow(self, setup: StatusFile) -> None:
        """Takes events from gpu-setup, and the MIG devices too, because one can have an error before a poll has seen it."""
        self._setup = setup

    def _lose_all(self, fault: DriverFault | None = None) -> None:
        self._last_snapshot = None
        self._polled_at_s = self._clock()
        self._update(diagnosis.lost(self._node, self._node.gpus.keys(), fault))

    async def _follow_events(self, setup: StatusFile) -> None:
        self._update(replace(self._node, counted_until_us=self._node.counted_until_us or 0))
        while True:
            node = self._node  # replaced in one step, so that the file never has an event without its time, or the reverse
            if log := setup.events():
                for event, logged in self._relay.take_relayed(log, driver_load=node.driver_load):
                    node = self._count(node, event, logged.mig)
                node = self._relay.after_relayed(node, log)
            if (node := self._with_monitoring(node)) != self._node:
                self._update(node)
            await asyncio.sleep(_RELAY_S)

    def _count(self, node: NodeHealth, event: Event, mig: MigUuid | None = None) -> NodeHealth:
        """Counts and logs the event, and returns the health after it."""
        counted = event.kind.value
        if event.kind is EventKind.XID:
            xid_class = self._rules.classify(event.code)
            counted = xid_class.value
            if mig is None and event.gpu_instance is not None:
                mig = self._known_migs().get(event.gpu, {}).get(event.gpu_instance)
            node = diagnosis.after_xid(node, event.gpu, event.code, rated=xid_class, mig=mig)
        elif event.kind is EventKind.UNCORRECTED_ECC and self._rules.checks_beyond_xids:
            node = diagnosis.after_uncorrectable_error(node, event.gpu)
        self._counters.on_event(counted)
        if event.kind is not EventKind.CORRECTED_ECC:
            _log.warning("GPU error", gpu=event.gpu, gpu_instance=event.gpu_instance, kind=counted, xid=event.code or None)
        if counted in (EventKind.UNCORRECTED_ECC.value, XidClass.MEMORY.value):
            self._poll_soon()  # the poll decides whether it counts
        return node

    def _now_us(self) -> int:
        return int(self._clock() * 1e6)

    def _known_migs(self) -> Mapping[GpuUuid, Mapping[int, MigUuid]]:
        return self._migs if self._setup is None else self._setup.uuids()

    def _show(self, devices: Mapping[GpuUuid, DeviceHealth] | Mapping[MigUuid, DeviceHealth]) -> dict[str, Any]:
        now = self._node.devices
        return {
            uuid: {
                "condition": device.condition.value,
                "message": device.message,
                "taints": [f"{taint.key}={taint.value}:{taint.effect}" for taint in device.taints],
                "clean_polls": now.get(uuid, device).clean_polls,
                "uncorrected_errors": device.uncorrected_errors,
            }
            for uuid, device in devices.items()
        }

    def _with_monitoring(self, node: NodeHealth) -> NodeHealth:
        """Returns `node` with the GPUs marked whose events are not received. Unchanged until the listener has registered once."""
        if self._listening is None:
            return node
        monitored, unmonitored = self._listening
        if not self._rules.checks_anything:
            return diagnosis.after_registration(node, monitored | unmonitored, ())  # no event counts, so none is missed
        receiving = frozenset() if self._clock() - self._heartbeat_at_s > HEARTBEAT_TIMEOUT_S else monitored
        if self._setup is not None:
            receiving = (receiving - self._relay.restricted) | (self._setup.listening() & (monitored | unmonitored))
        return diagnosis.after_registration(node, receiving, (monitored | unmonitored) - receiving)

    def _update(self, node: NodeHealth) -> None:
        self._node = node
        if _reported_part(node) != _reported_part(self._reported) or encoding.encode_health(node) != self._saved:
            self._is_due.set()

    async def _save(self, workers: Workers) -> NodeHealth:
        """Saves the health. Returns the state to report: the one on disk, or the current one if the disk has failed."""
        if encoding.encode_health(self._node) == self._saved:
            return self._node
        try:
            async with asyncio.timeout(_SAVE_S):
                # With a queue, a disk that hangs takes one of the threads, and not one for each attempt.
                saved = await workers.run(self._write, queues=("health file",))
        except (VgpuError, TimeoutError) as exc:
            # The next poll of the GPUs triggers another attempt.
            self._counters.file_failed()
            reason = str(exc) or f"the disk has not responded for {_SAVE_S:g} s"
            if self._unsaved.begins(reason):
                _log.error("failed to save GPU health state", reason=reason)
            return self._node
        self._unsaved.end()
        if saved is not self._node:
            self._is_due.set()
        return saved

    def _write(self) -> NodeHealth:
        """Writes until the file is current, and returns its state.

        It runs on a thread, and continues after `_save` has stopped waiting.
        """
        while encoding.encode_health(node := self._node) != self._saved:
            self._saved = encoding.encode_health(self._file.save(lambda: self._node))
        return node

    def _report(self, node: NodeHealth, on_change: Callable[[NodeHealth, NodeHealth], None]) -> None:
        before, self._reported = self._reported, node
        if _reported_part(before) == _reported_part(self._reported):
            return
        for uuid, device in self._reported.devices.items():
            if device.state != before.devices.get(uuid, DeviceHealth()).state:
                _log.warning("device health changed", device=uuid, condition=device.condition.value, reason=device.message)
        on_change(before, self._reported)
        self.changed.set()
        self.changed = asyncio.Event()


class MonitorEventHandler:
    """Receives the listener's callbacks on its thread, and forwards them to the monitor on the event loop."""

    def __init__(self, monitor: HealthMonitor, loop: asyncio.AbstractEventLoop) -> None:
        self._monitor = monitor
        self._loop = loop

    def on_event(self, event: Event) -> None:
        self._forward(lambda: self._monitor.on_event(event))

    def listening(self, monitored: frozenset[GpuUuid], unmonitored: frozenset[GpuUuid]) -> None:
        self._forward(lambda: self._monitor.listening(monitored, unmonitored))

    def beat(self) -> None:
        self._monitor.beat()

    def failed(self, _: str) -> None:
        self._forward(self._monitor.on_wait_failed)

    def _forward(self, act: Callable[[], None]) -> None:
        with suppress(RuntimeError):  # the event loop is closed, so the process is exiting
            self._loop.call_soon_threadsafe(act)


def _reported_part(node: NodeHealth) -> Mapping[GpuUuid | MigUuid, tuple[object, ...]]:
    """The part of each device's health that is reported."""
    return {uuid: (device.taints, device.condition, device.message) for uuid, device in node.devices.items()}
