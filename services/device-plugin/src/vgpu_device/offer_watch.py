"""Keeps the offer up to date, and has kubelet told of it."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import dataclass

import structlog

from vgpu_daemon.faults import Fault
from vgpu_daemon.waiting import is_set_within
from vgpu_daemon.workers import Workers
from vgpu_device.kubelet.device_list import ListedDevice
from vgpu_device.offer import Offer
from vgpu_device.offer_maker import OfferMaker
from vgpu_device.settings.values import Settings, SharingKind
from vgpu_gpus.inventory import Inventory
from vgpu_state.errors import VgpuError
from vgpu_state.ids import GpuUuid, MigUuid

_log = structlog.get_logger()

_LOOK_S = 1.0  # at the claims, and at the daemons of MPS
_LOOKS_PER_OFFER = 10  # files of the driver may come late, and somebody may remove a CDI file

Listing = dict[str, tuple[ListedDevice, ...]]


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeView:
    """Functions that say how the node is now.

    `settings` returns None until there are any, and `inventory` the GPUs. New work is kept away from those that are `ill`, and
    claims have the `claimed` ones.
    """

    settings: Callable[[], Settings | None]
    inventory: Callable[[], Inventory]
    ill: Callable[[], frozenset[GpuUuid | MigUuid]]
    claimed: Callable[[], frozenset[GpuUuid]]


class OfferWatch:
    """The offer for the node that `view` shows.

    `on_listing` is told the devices of each resource, and again after each change. `on_change` is called when there is another
    offer.
    """

    def __init__(
        self, view: NodeView, maker: OfferMaker, *, on_listing: Callable[[Listing], None], on_change: Callable[[], None]
    ) -> None:
        self._view = view
        self._maker = maker
        self._on_listing = on_listing
        self._on_change = on_change
        self._workers = Workers()
        self._is_due = asyncio.Event()
        self._fault = Fault()
        self._fault.begins("the GPUs have not been advertised yet")  # an update ends the pod before when this one is ready
        self._told: tuple[str, ...] = ()
        self._listed: tuple[Offer, frozenset[GpuUuid | MigUuid]] | None = None
        self.current: Offer | None = None

    @property
    def fault(self) -> str | None:
        """Why nothing is offered, or not what there is now. None while all is well."""
        oversized = () if self.current is None else self.current.plan.oversized
        return self._fault.reason or next(iter(oversized), None)

    @property
    def faults(self) -> tuple[str, ...]:
        """What the settings ask for and the node cannot offer, a sentence each. The rest is offered."""
        offer = self.current
        if offer is None:
            return ()
        return (*offer.plan.faults, *offer.withheld.values(), *dict.fromkeys(offer.missing_files().values()))

    def renew_soon(self) -> None:
        """The GPUs or the settings have changed. Call it on the event loop."""
        self._is_due.set()

    def tell(self) -> None:
        """Has kubelet told how the devices are now, if that has changed. Call it on the event loop."""
        if self.current is None:
            return
        unusable = self._view.inventory().lost | self._view.ill() | self._view.claimed()
        if self._listed != (self.current, unusable):
            self._listed = self.current, unusable
            self._on_listing(self.current.listing(unusable=unusable))

    async def serve(self) -> None:
        """Looks once a second, and at once after `renew_soon`, until cancelled."""
        looks = 0
        while True:
            awaits_files = self.current is not None and self.current.missing_files()
            if awaits_files or self._is_due.is_set() or looks % _LOOKS_PER_OFFER == 0:
                self._is_due.clear()
                await self._renew()
            elif self.current is not None:
                self.current = await self._judged(self.current)
            self.tell()
            looks += 1
            await is_set_within(self._is_due, _LOOK_S)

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
            if fault not in self._told:
                _log.error("devices not advertised as configured", reason=fault)
        self._told = self.faults

    async def _judged(self, offer: Offer) -> Offer:
        if all(one.shared_by is not SharingKind.MPS for one in offer.plan.resources):
            return offer
        return await self._workers.run(lambda: self._maker.judge(offer))
