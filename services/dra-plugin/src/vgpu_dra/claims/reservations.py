"""Tracks the claims that occupy devices which the scheduler counts as free. It taints those devices, and reports each end.

A claim is reserved because a container has outlived its pod, or because it is prepared with devices that it is no longer
allocated. The warnings come from the code that finds these states.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Collection, Iterable
from contextlib import suppress
from functools import partial

from vgpu_daemon.waiting import is_set_within
from vgpu_dra.events.documents import Reason, Severity
from vgpu_dra.events.recorder import Recorder
from vgpu_dra.partitions.node import NodeFacts
from vgpu_dra.tree.ledger import Ledger
from vgpu_dra.tree.reported import ReportedStates
from vgpu_gpus.health.taints import Taint, TaintEffect, Taints, blocked_devices
from vgpu_gpus.owners import Owner
from vgpu_state import driver
from vgpu_state.claims import PreparedMig, PreparedVgpu
from vgpu_state.errors import NotReady
from vgpu_state.ids import ClaimUid, GpuUuid, MigUuid
from vgpu_state.objects.extensions import ExtensionState

_TAINT = Taint(key=driver.STILL_IN_USE_TAINT, value="", effect=TaintEffect.NO_SCHEDULE)
_UNPREPARED = "is no longer in use, and was unprepared"
_POLL_S = 5.0


class Reservations:
    """The reserved claims of this node, which survive a restart. `begin`, `end` and `forget` need the claim's lock."""

    def __init__(self, ledger: Ledger, node: NodeFacts, stored: ReportedStates) -> None:
        self._ledger = ledger
        self._node = node
        self._stored = stored
        self._names: dict[Reason, dict[ClaimUid, str]] = {Reason.STILL_IN_USE: {}, Reason.STALE_ALLOCATION: {}}
        self._blocking: set[ClaimUid] = set()
        self._ends: deque[tuple[Reason, str]] = deque()
        self._wake: Callable[[], object] = lambda: None

    def recover(self) -> None:
        """Loads the reservations of the previous process. Call it after the ledger is loaded."""
        for reason, names in self._names.items():
            names |= {ClaimUid(uid): name or f"({uid})" for uid, name in self._stored.read(reason).items()}
            for uid in names.keys() - self._ledger.records.keys() - self._ledger.quarantined.keys():
                self.end(reason, uid, _UNPREPARED)

    def claims(self, reason: Reason) -> Collection[ClaimUid]:
        """Returns the claims that are reserved for this reason."""
        return tuple(self._names[reason])

    def begin(self, reason: Reason, uid: ClaimUid) -> None:
        if uid not in self._names[reason]:
            self._names[reason][uid] = next((str(claim) for claim in self._ledger.claims() if claim.uid == uid), f"({uid})")
            self._stored.add(reason, uid, self._names[reason][uid])
            self._wake()

    def end(self, reason: Reason, uid: ClaimUid, outcome: str) -> None:
        """Ends the reservation, if there is one. In the Event, `outcome` follows the claim's name."""
        if (name := self._names[reason].pop(uid, None)) is not None:
            self._ends.append((reason, f"claim {name} {outcome}"))
            self._wake()
            self._stored.remove(reason, uid)

    def forget(self, uid: ClaimUid) -> None:
        """Ends the reservations of a claim that was removed."""
        self._blocking.discard(uid)
        for reason in self._names:
            self.end(reason, uid, _UNPREPARED)

    def note_blocking(self, uids: Iterable[ClaimUid]) -> None:
        """Records that these claims are on a GPU for which a Prepare was rejected."""
        self._blocking.update(uids)
        self._wake()

    def with_taints(self, taints: Taints) -> Taints:
        """Returns these taints, and one on each reserved GPU or MIG device."""
        with suppress(NotReady):  # the GPUs are not known yet
            return {**taints, **{uuid: (*taints.get(uuid, ()), _TAINT) for uuid in self._devices(blocked_devices(taints))}}
        return taints

    async def serve(self, recorder: Recorder, *, taints: Callable[[], Taints], on_change: Callable[[], None]) -> None:
        """Reports the ends, and calls `on_change` when the node's `taints` have changed, until cancelled."""
        changed, published = asyncio.Event(), taints()
        self._wake = partial(asyncio.get_running_loop().call_soon_threadsafe, changed.set)
        try:
            while True:
                changed.clear()
                while self._ends:
                    recorder.node(*self._ends.popleft(), Severity.NORMAL)
                current = taints()
                if current != published:
                    published = current
                    on_change()
                await is_set_within(changed, _POLL_S if self._blocking or any(self._names.values()) else None)
        finally:
            self._wake = lambda: None

    def _devices(self, unavailable: Collection[GpuUuid | MigUuid]) -> set[GpuUuid | MigUuid]:
        """Returns the devices to taint.

        A taint also blocks the free rest of a shared GPU. So a share gets one only if new pods have an idle GPU to go to, or once
        it has blocked a pod. Quarantined claims and shrinking extensions are usually still allocated, and always wait for that.
        """
        gpus, blocking = self._node.inventory().gpus, set(self._blocking)
        reserved = {uid for reason in self._names for uid in self.claims(reason)}
        minors = {minor for minor, uid in self._ledger.quarantined_gpus().items() if uid in blocking | reserved}
        devices: set[GpuUuid | MigUuid] = {gpu.uuid for gpu in gpus if gpu.minor in minors}
        ours = (gpu for gpu in gpus if self._node.settings.owners.owner_of(gpu) is Owner.DRA_PLUGIN and not gpu.is_mig)
        has_idle_gpu = any(gpu.uuid not in unavailable and not self._ledger.records_on([gpu.uuid]) for gpu in ours)
        for record in self._ledger.records_of(reserved | blocking):
            uid, extension = record.claim.uid, record.extension
            if uid in reserved or (extension is not None and extension.state is ExtensionState.RELEASING):
                devices |= {
                    result.mig_uuid if isinstance(result, PreparedMig) else result.gpu_uuid
                    for result in record.results
                    if result.occupies and (has_idle_gpu or uid in blocking or not isinstance(result, PreparedVgpu))
                }
        return devices
