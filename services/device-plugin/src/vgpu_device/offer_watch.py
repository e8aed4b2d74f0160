"""Keeps the `Advertisement` up to date, and passes its devices on to kubelet."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass

import structlog

from vgpu_daemon.faults import Fault
from vgpu_daemon.waiting import is_set_within
from vgpu_daemon.workers import Workers
from vgpu_device.kubelet.device_list import ListedDevice
from vgpu_device.offer import Advertisement
from vgpu_device.offer_maker import AdvertisementBuilder
from vgpu_device.settings.values import Settings, SharingKind
from vgpu_gpus.inventory import Inventory
from vgpu_state.errors import VgpuError
from vgpu_state.ids import GpuUuid, MigUuid

_log = structlog.get_logger()

_POLL_S = 1.0  # the poll interval for the claims and the MPS daemons
_POLLS_PER_REBUILD = 10  # the driver's files may appear late, and a CDI file may be removed

Listing = dict[str, tuple[ListedDevice, ...]]


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeView:
    """Functions that return the node's current state.

    `settings` returns None until there are any. `inventory` returns the GPUs, `unhealthy` the unhealthy devices, and `claimed`
    the GPUs that claims hold.
    """

    settings: Callable[[], Settings | None]
    inventory: Callable[[], Inventory]
    unhealthy: Callable[[], frozenset[GpuUuid | MigUuid]]
    claimed: Callable[[], frozenset[GpuUuid]]


class AdvertisementWatch:
    """Maintains the snapshot of the node that `view` shows.

    `on_listing` receives the devices of each resource, initially and after each change. `on_change` is called when the snapshot
    has changed.
    """

    def __init__(
        self, view: NodeView, maker: AdvertisementBuilder, *, on_listing: Callable[[Listing], None], on_change: Callable[[], None]
    ) -> None:
        self._view = view
        self._maker = maker
        self._on_listing = on_listing
        self._on_change = on_change
        self._workers = Workers()
        self._is_due = asyncio.Event()
        self._fault = Fault()
        self._fault.begins("the GPUs have not been advertised yet")  # so a rolling update keeps the previous pod until then
        self._logged_faults: tuple[str, ...] = ()
        self._listed: tuple[Advertisement, frozenset[GpuUuid | MigUuid]] | None = None
        self.current: Advertisement | None = None

    @property
    def fault(self) -> str | None:
        """Why the advertised devices are missing or outdated. None while they are current."""
        oversized = () if self.current is None else self.current.plan.oversized
        return self._fault.reason or next(iter(oversized), None)

    @property
    def faults(self) -> tuple[str, ...]:
        """One message for each thing that the settings request and the node cannot advertise. The rest is advertised."""
        offer = self.current
        if offer is None:
            return ()
        return (*offer.plan.faults, *offer.withheld.values(), *dict.fromkeys(offer.missing_files().values()))

    def renew_soon(self) -> None:
        """Schedules a new snapshot after the GPUs or the settings have changed. Call it on the event loop."""
        self._is_due.set()

    def publish(self) -> None:
        """Passes the devices to `on_listing` if they or their health have changed. Call it on the event loop."""
        if self.current is None:
            return
        unusable = self._view.inventory().lost | self._view.unhealthy() | self._view.claimed()
        if self._listed != (self.current, unusable):
            self._listed = self.current, unusable
            self._on_listing(self.current.listing(unusable=unusable))

    async def serve(self) -> None:
        """Polls once a second, and at once after `renew_soon`, until cancelled."""
        polls = 0
        while True:
            awaits_files = self.current is not None and self.current.missing_files()
            if awaits_files or self._is_due.is_set() or polls % _POLLS_PER_REBUILD == 0:
                self._is_due.clear()
                await self._renew()
            elif self.current is not None:
                self.current = await self._with_mps_health(self.current)
            self.publish()
            polls += 1
            await is_set_within(self._is_due, _POLL_S)

    async def _renew(self) -> None:
        settings = self._view.settings()
        if settings is None:
            return
        try:
            inventory = self._view.inventory()
            before, self.current = self.current, await self._workers.run(lambda: self._maker.make(inventory, settings))
        except VgpuError as exc:
            if self._fault.begins(str(exc)):
                _log.warning("failed to update advertised devices", reason=str(exc))
            return
        self._fault.end()
        if self.current != before:
            self._on_change()
        for fault in self.faults:
            if fault not in self._logged_faults:
                _log.error("devices not advertised as configured", reason=fault)
        self._logged_faults = self.faults

    async def _with_mps_health(self, offer: Advertisement) -> Advertisement:
        if all(resource.shared_by is not SharingKind.MPS for resource in offer.plan.resources):
            return offer
        return await self._workers.run(lambda: self._maker.with_mps_health(offer))
