"""Finds the claims that still hold a GPU in the other kind, after the node was restricted to shares or to whole GPUs.

First the other kind is closed to new claims. Then all claims are listed once, and those that hold it are polled until they are
released. `slices.policy.kinds` decides what is published meanwhile.

The list can miss a claim that tolerates the taint, or whose pod takes over a minute to bind its volumes. If its GPU is taken
meanwhile, Prepare rejects it.
"""

import asyncio
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from enum import Enum, auto
from http import HTTPStatus
from pathlib import Path
from typing import Any, Protocol

import structlog

from vgpu_daemon import backoff
from vgpu_daemon.faults import Fault
from vgpu_daemon.waiting import is_set_within
from vgpu_daemon.workers import Workers
from vgpu_dra.pools import policy
from vgpu_dra.settings import PublishSettings
from vgpu_dra.slices import retirement
from vgpu_dra.slices.policy import kinds
from vgpu_dra.slices.policy.devices import PublishedDevices
from vgpu_dra.slices.policy.features import Features
from vgpu_gpus.inventory import Inventory
from vgpu_kube.errors import ApiRejected, ApiUnavailable
from vgpu_state import durable
from vgpu_state.claims import DeviceKind
from vgpu_state.errors import NotReady, StorageFailed, VgpuError
from vgpu_state.ids import DeviceName

_log = structlog.get_logger()

_IN_FLIGHT_S = retirement.IN_FLIGHT_S
_PUBLISHED_S = 1.0
_POLL_S = 10.0
_LONGEST_RETRY_S = 300.0

DevicesByClaim = Mapping[str, frozenset[DeviceName]]
"""Devices by claim, which is named `namespace/name`."""


class Allocations(Protocol):
    """What `allocations.ApiAllocations` reads."""

    async def published(self) -> kinds.StoredDevices: ...
    async def list_delay_s(self) -> float: ...
    async def by_claim(self) -> DevicesByClaim: ...
    async def of_claim(self, claim: str) -> frozenset[DeviceName]: ...


class _Phase(Enum):
    STARTING = auto()  # what the previous process published is not known yet
    DISCARDING = auto()  # the file may still have the claims of an earlier switch
    CLOSING = auto()  # any GPU may have claims of the other kind
    LISTED = auto()


@dataclass(slots=True, kw_only=True)
class _Switch:
    """The progress towards one kind. None is both kinds, which needs no waiting."""

    kind: DeviceKind | None
    phase: _Phase
    claims: dict[str, frozenset[DeviceName]] = field(default_factory=dict)

    @property
    def is_finished(self) -> bool:
        return self.phase is _Phase.LISTED and not self.claims


class KindSwitch:
    """Switches the node between publishing shares, whole GPUs, or both.

    `file` records the kind of a finished switch, because kubelet may delete the ResourceSlices while claims stay allocated. It
    also records the claims that an unfinished switch has listed, so that the next process need not list them again.
    """

    def __init__(self, file: Path, *, prepared: Callable[[], DevicesByClaim], inventory: Callable[[], Inventory]) -> None:
        self._file = file
        self._prepared = prepared
        self._inventory = inventory
        self._saved: frozenset[DeviceKind] = frozenset()  # the kinds that claims may have
        self._progress: policy.KindSwitchProgress | None = None  # the file has it, or may have it after a pending or failed write
        self._is_file_uncertain = False
        self._switch: _Switch | None = None
        self._is_due = asyncio.Event()
        self._workers = Workers()
        self._failure = Fault()
        self.fault: str | None = None

    def recover(self) -> None:
        """Reads what the previous process recorded. Blocks."""
        try:
            with durable.storage("read", self._file):
                if self._file.exists():
                    raw = self._file.read_bytes()
                    self._saved, self._progress = policy.decode_kinds(raw), policy.decode_progress(raw)
        except VgpuError as exc:
            _log.error("saved device kinds are unusable", reason=f"{self._file}: {exc}")
            self._saved = policy.BOTH_KINDS

    def follow(self, settings: PublishSettings, features: Features) -> PublishSettings:
        """Returns the settings to publish by, with the progress of the switch. A new kind in `settings` starts a switch.

        Raises:
            NotReady: the previous process's ResourceSlices are not read yet, or an earlier switch's claims are still stored.
        """
        kind, switch = kinds.single_kind(settings, features), self._switch
        if switch is None or switch.kind is not kind:
            phase = _Phase.STARTING if switch is None and kind else self._first_phase(kind)
            self._switch = switch = _Switch(kind=kind, phase=phase)
            self._is_due.set()
        if switch.phase is _Phase.STARTING:
            raise NotReady("the device kinds that this node has published are not known yet")
        if switch.phase is _Phase.DISCARDING:
            raise NotReady("the claims of the previous device kind switch are still stored")
        prepared = self._conflicting(switch, self._prepared())
        if switch.is_finished and prepared:
            self._is_due.set()
        switch.claims |= prepared
        return replace(
            settings, is_switching=switch.phase is _Phase.CLOSING, allocated=frozenset().union(*switch.claims.values())
        )

    def may_have_claims_beside(self, kind: DeviceKind) -> bool:
        """Whether the node still has to serve the other kind. False until it knows what the previous process published."""
        switch = self._switch
        if switch is None:
            return False
        return switch.kind is not kind or switch.phase in (_Phase.DISCARDING, _Phase.CLOSING) or bool(switch.claims)

    def show(self) -> dict[str, Any]:
        """For /debug/state."""
        switch = self._switch
        if switch is None:
            return {"device_kind": None, "device_kind_switch": None}
        progress = {"are_claims_listed": switch.phase is _Phase.LISTED, "waiting_for": _shown(switch.claims)}
        return {"device_kind": switch.kind or policy.BOTH, "device_kind_switch": None if switch.is_finished else progress}

    async def serve(
        self, api: Allocations, *, published: Callable[[], PublishedDevices | None], on_change: Callable[[], None]
    ) -> None:
        """Advances each switch until cancelled.

        `published` returns the stored `PublishedDevices`. `on_change` follows any progress.
        """
        retries = backoff.delays_s(longest_s=_LONGEST_RETRY_S)
        await self._is_due.wait()
        while switch := self._switch:
            self._is_due.clear()
            before = switch.phase, dict(switch.claims)
            try:
                await self._advance(switch, api, published)
            except (ApiUnavailable, ApiRejected, StorageFailed) as exc:
                self._note_failure(exc)
                await is_set_within(self._is_due, next(retries))
                continue
            self.fault, retries = None, backoff.delays_s(longest_s=_LONGEST_RETRY_S)
            self._failure.end()
            if switch is not self._switch:
                continue
            if before != (switch.phase, switch.claims):
                _log_progress(switch, is_new=before[0] in (_Phase.STARTING, _Phase.DISCARDING))
                on_change()
            elif switch.phase is _Phase.LISTED:
                await is_set_within(self._is_due, None if switch.is_finished else _POLL_S)

    def _first_phase(self, kind: DeviceKind | None) -> _Phase:
        if self._progress is not None:
            return _Phase.DISCARDING
        return _Phase.LISTED if kind is None else _Phase.CLOSING

    async def _advance(self, switch: _Switch, api: Allocations, published: Callable[[], PublishedDevices | None]) -> None:
        if switch.phase is _Phase.STARTING:
            self._resume(switch, await api.published())
            return
        await self._save(switch)
        if switch.phase is _Phase.DISCARDING:
            switch.phase = self._first_phase(switch.kind)
        elif switch.phase is _Phase.LISTED:
            await self._drop_released(switch, api)
        elif await self._is_closed(switch, published) and not await is_set_within(self._is_due, await api.list_delay_s()):
            listed = await api.by_claim()
            switch.claims |= self._conflicting(switch, listed)
            switch.phase = _Phase.LISTED

    def _resume(self, switch: _Switch, published: kinds.StoredDevices) -> None:
        """Trusts the file only as far as the ResourceSlices agree, because a release that ignores it may have run since."""
        others = self._conflicting(switch, {"": published.devices}).get("", frozenset())
        prepared, progress = self._conflicting(switch, self._prepared()), self._progress
        if progress is None:
            is_listed = self._saved <= {switch.kind} and not others and not prepared
        else:
            held = frozenset[DeviceName]().union(*progress.claims.values(), *prepared.values())
            is_listed = progress.kind is switch.kind and published.has_slices and others <= held & published.retired
        switch.phase = _Phase.LISTED if is_listed else self._first_phase(switch.kind)
        if is_listed and progress is not None:
            switch.claims |= progress.claims

    async def _is_closed(self, switch: _Switch, published: Callable[[], PublishedDevices | None]) -> bool:
        """Waits until the scheduler has stored all its allocations of the other kind. False if a new switch has begun."""
        _log.info("switching device kind", kind=switch.kind, reason="waiting for the scheduler's pending allocations")
        while (offer := published()) is None or offer.switching_to is not switch.kind:
            if await is_set_within(self._is_due, _PUBLISHED_S):
                return False
        return not await is_set_within(self._is_due, _IN_FLIGHT_S)

    async def _drop_released(self, switch: _Switch, api: Allocations) -> None:
        """Drops the claims that were deallocated. An unprepared claim may stay allocated for another pod, so it is fetched."""
        for claim in switch.claims.keys() - self._conflicting(switch, self._prepared()).keys():
            held = self._conflicting(switch, {claim: await api.of_claim(claim)})
            del switch.claims[claim]
            switch.claims |= held

    def _conflicting(self, switch: _Switch, holdings: DevicesByClaim) -> dict[str, frozenset[DeviceName]]:
        if switch.kind is None:
            return {}
        gpus = self._inventory().gpus
        others = {device for device in frozenset().union(*holdings.values()) if kinds.conflicts(device, switch.kind, gpus)}
        return {claim: conflicting for claim, devices in holdings.items() if (conflicting := devices & others)}

    async def _save(self, switch: _Switch) -> None:
        """Saves the switch's state.

        Raises StorageFailed only if the switch must stop: an earlier one's claims would stay stored.
        """
        possible = frozenset({switch.kind}) if switch.kind and switch.is_finished else policy.BOTH_KINDS
        progress = None
        if switch.kind and switch.phase is _Phase.LISTED and switch.claims:
            progress = policy.KindSwitchProgress(kind=switch.kind, claims=dict(switch.claims))
        if (possible, progress) == (self._saved, self._progress) and not self._is_file_uncertain:
            return
        self._progress, self._is_file_uncertain = progress or self._progress, True
        content = policy.encode_kinds(possible, progress)
        try:
            await self._workers.run(lambda: durable.replace_file(self._file, content, mode=0o600))
        except StorageFailed as exc:
            if switch.phase is _Phase.DISCARDING:
                raise
            _log.warning("failed to save the device kinds", reason=str(exc))  # the next process still has the ResourceSlices
        else:
            self._saved, self._progress, self._is_file_uncertain = possible, progress, False

    def _note_failure(self, failure: ApiUnavailable | ApiRejected | StorageFailed) -> None:
        if isinstance(failure, StorageFailed):
            self.fault = (
                f"the switch of deviceKind cannot begin: {failure}; the ResourceSlices stay as they are until it is writable"
            )
        if isinstance(failure, ApiRejected) and failure.status == HTTPStatus.FORBIDDEN:
            self.fault = f"the switch of deviceKind cannot finish: {failure}; dra-plugin must get and list ResourceClaims"
        if self._failure.begins(str(failure)):
            _log.warning("device kind switch delayed", reason=str(failure))


def _log_progress(switch: _Switch, *, is_new: bool) -> None:
    if switch.is_finished and not is_new:
        _log.info("device kind switched", kind=switch.kind)
    elif switch.claims:
        _log.info("switching device kind", kind=switch.kind, reason="claims hold the other kind", claims=_shown(switch.claims))


def _shown(claims: DevicesByClaim) -> dict[str, list[DeviceName]]:
    return {claim: sorted(devices) for claim, devices in sorted(claims.items())}
