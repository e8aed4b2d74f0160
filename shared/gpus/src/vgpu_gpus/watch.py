"""The cached inventory of GPUs. One thread refreshes it, and may hang without harm to the rest of the process."""

import asyncio
from collections.abc import Callable, Iterable
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Protocol, runtime_checkable

import structlog

from vgpu_daemon.faults import Fault
from vgpu_daemon.waiting import is_set_within
from vgpu_gpus.idle import IdleSchedule
from vgpu_gpus.inventory import Gpu, Inventory
from vgpu_gpus.owners import Owner, Owners
from vgpu_gpus.readings import DriverUnusable, GpuSnapshot, Reading
from vgpu_state.errors import NotReady
from vgpu_state.ids import GpuUuid
from vgpu_state.objects.driver_faults import DriverFault

_log = structlog.get_logger()

REFRESH_S = 10.0
_MOST_RECHECKS = 32  # threads, of which each GPU takes at most one


class GpusUnknown(NotReady):
    """Raised until NVML has answered once. On a healthy node that takes seconds."""


class PollObserver(Protocol):
    """Receives the outcome of each poll. Called on the event loop."""

    def on_poll(self, snapshot: GpuSnapshot) -> None:
        """Handles a successful poll. Each GPU that responded has a reading."""

    def unreachable(self, reason: str) -> None:
        """Handles a failed poll: there is no driver, or no GPU responds."""

    def unanswered(self) -> None:
        """Handles a poll that has timed out and is still running."""


@runtime_checkable
class DriverFaultObserver(Protocol):
    """An optional method of a `PollObserver`. It is separate, so that an observer without it keeps working."""

    def driver_unusable(self, fault: DriverFault) -> None:
        """Handles a poll that failed because of the driver's files. It is called instead of `unreachable`."""


class InventoryCache:
    """Caches the last inventory that could be read.

    `poll` polls the GPUs and may block forever. Only one call of it runs at a time. `on_change` is called after every change.
    `poll` must skip the GPUs in `schedule.skipped`. `is_unchanged` queries one GPU, beside any poll, and compares
    it with its last reading.
    """

    def __init__(
        self,
        poll: Callable[[], GpuSnapshot],
        *,
        on_change: Callable[[], None],
        watcher: PollObserver,
        schedule: IdleSchedule,
        is_unchanged: Callable[[Gpu, Reading], bool] = lambda gpu, reading: False,
    ) -> None:
        self._is_unchanged = is_unchanged
        self._old_readings: dict[GpuUuid, Reading] = {}  # of the GPUs that the last completed poll skipped
        self._rechecks: dict[GpuUuid, asyncio.Future[bool]] = {}
        self._recheck_executor = ThreadPoolExecutor(_MOST_RECHECKS, thread_name_prefix="nvml-recheck")
        self._schedule = schedule
        self._is_fresh = asyncio.Event()  # clear from a poll that skips a GPU to the end of one that skips none
        self._is_fresh.set()
        self.empty_gpus: frozenset[GpuUuid] = frozenset()  # at the last successful poll
        self._poll = poll
        self._on_change = on_change
        self._watcher = watcher
        self._executor = ThreadPoolExecutor(1, thread_name_prefix="nvml")
        self._pending: Future[GpuSnapshot] | None = None
        self.cached_inventory: Inventory | None = None
        self._users: frozenset[int] = frozenset()
        self._is_wanted = asyncio.Event()
        self._fault = Fault()
        self._fault.begins("the GPU inventory has not been read yet")

    @property
    def fault(self) -> str | None:
        """Why the inventory could not be read the last time, or lacks GPUs. None when it is complete."""
        return self._fault.reason or None

    def inventory(self) -> Inventory:
        """The cached inventory, also while NVML hangs. A GPU that disappeared stays in it, as lost.

        Raises:
            GpusUnknown: it was never read. The message says why.
        """
        if self.cached_inventory is None:
            raise GpusUnknown(f"the GPUs of this node are not known: {self.fault}")
        return self.cached_inventory

    def users(self) -> frozenset[int]:
        """The PIDs of the processes that used a GPU at the last successful poll."""
        return self._users

    @property
    def unreadable(self) -> tuple[str, ...]:
        """The reason for each GPU that is omitted from the inventory. The process is still healthy: the other GPUs work."""
        return () if self.cached_inventory is None else self.cached_inventory.unreadable

    @property
    def lost(self) -> tuple[GpuUuid, ...]:
        """The GPUs of the inventory that cannot be reached, in NVML's order."""
        return (
            ()
            if self.cached_inventory is None
            else tuple(gpu.uuid for gpu in self.cached_inventory.gpus if gpu.uuid in self.cached_inventory.lost)
        )

    def owners_of_gpus(self, owners: Owners) -> dict[GpuUuid, Owner]:
        """Which of our services publishes each GPU. Empty while no GPU is known."""
        return {} if self.cached_inventory is None else {gpu.uuid: owners.owner_of(gpu) for gpu in self.cached_inventory.gpus}

    def skippable_gpus(self) -> set[GpuUuid]:
        """Returns the GPUs that a poll may skip while they are healthy and no pod holds them.

        Those in MIG mode are omitted, because an administrator's new instances cause no event.
        """
        if self.cached_inventory is None or self.fault:
            return set()
        return {gpu.uuid for gpu in self.cached_inventory.gpus if not gpu.is_mig} - self.cached_inventory.lost

    def poll_soon(self) -> None:
        """Makes `serve` poll all GPUs immediately. Must be called on the event loop."""
        self._schedule.request_full_poll()
        self._is_wanted.set()

    async def refresh_skipped(self) -> None:
        """Waits until `serve` has polled the GPUs that its last poll skipped, or has reported that NVML does not respond."""
        if not self._is_fresh.is_set():
            if self._schedule.skipped:  # otherwise that poll is already running
                self.poll_soon()
            await self._is_fresh.wait()

    async def refresh_gpus(self, gpus: Iterable[Gpu]) -> None:
        """Queries those of `gpus` that the last poll skipped. It waits for a poll of all GPUs only if one of them has changed.

        It has no deadline, so it waits as long as one of these GPUs hangs.

        Raises:
            NotReady: a GPU has changed, and no poll has read it since.
        """
        for gpu in gpus:
            if gpu.uuid in self._old_readings and not await asyncio.shield(self._recheck(gpu)):
                await self.refresh_skipped()
                if gpu.uuid in self._old_readings:
                    raise NotReady(f"GPU {gpu.uuid} has changed or failed since it was last polled")

    async def refresh(self, *, patience_s: float) -> None:
        """Polls the GPUs, or keeps waiting for a poll that is still running. Returns after at most `patience_s` seconds."""
        if self._pending is None or self._pending.cancelled():  # a caller was cancelled before the thread started
            if self._schedule.begin_poll():
                self._is_fresh.clear()
            self._pending = self._executor.submit(self._poll)
        waiting = asyncio.wrap_future(self._pending)
        try:
            done, _ = await asyncio.wait((waiting,), timeout=patience_s)
        finally:
            if not waiting.done():
                waiting.cancel()
        if done and self._schedule.skipped:
            self._is_fresh.clear()  # again, if this poll had timed out
        else:
            self._is_fresh.set()
        if not done:
            self._report_fault(f"NVML has not responded for more than {patience_s:g} s")
            self._watcher.unanswered()
            return
        self._pending = None
        self._old_readings = {}
        try:
            snapshot = waiting.result()
        except (NotReady, OSError) as exc:  # an I/O error under the driver root must not end the process
            self._handle_failed_poll(exc)
            return
        if snapshot.shortfall:
            self._report_fault(snapshot.shortfall)
        else:
            self._fault.end()
        self._users, self.empty_gpus = snapshot.users, snapshot.empty
        self._old_readings = {uuid: reading for uuid, reading in snapshot.readings.items() if uuid in self._schedule.skipped}
        inventory = snapshot.inventory
        self.become(inventory if self.cached_inventory is None else inventory.with_lost_gpus(self.cached_inventory))
        self._watcher.on_poll(snapshot)

    async def serve(self, *, every_s: float = REFRESH_S) -> None:
        """Refreshes every `every_s` seconds, and at once after `poll_soon`, until cancelled."""
        while True:
            await is_set_within(self._is_wanted, self._schedule.pause_s(every_s))
            self._is_wanted.clear()
            await self.refresh(patience_s=REFRESH_S)

    def become(self, inventory: Inventory) -> None:
        if inventory == self.cached_inventory:
            return
        self.cached_inventory = inventory
        _log.info("GPU inventory", gpus=len(inventory.gpus), lost=self.lost, driver_version=inventory.driver_version)
        for reason in inventory.unreadable:
            _log.error("GPU not readable", reason=reason)
        self._on_change()

    def _recheck(self, gpu: Gpu) -> asyncio.Future[bool]:
        """Returns the running query of the GPU, or starts one. So a GPU that hangs takes only one thread."""
        if gpu.uuid not in self._rechecks or self._rechecks[gpu.uuid].done():
            query = self._recheck_executor.submit(self._is_unchanged, gpu, self._old_readings[gpu.uuid])
            self._rechecks[gpu.uuid] = asyncio.wrap_future(query)
        return self._rechecks[gpu.uuid]

    def _handle_failed_poll(self, error: NotReady | OSError) -> None:
        self._report_fault(str(error))
        fault = error.fault if isinstance(error, DriverUnusable) else None
        if self.cached_inventory is not None:
            self.become(self.cached_inventory.all_lost(fault))
        if fault and isinstance(self._watcher, DriverFaultObserver):
            self._watcher.driver_unusable(fault)
        else:
            self._watcher.unreachable(str(error))

    def _report_fault(self, fault: str) -> None:
        if self._fault.begins(fault):
            _log.warning("GPU inventory incomplete or not refreshed", reason=fault, is_cached=self.cached_inventory is not None)
