"""The steps that Prepare and Unprepare add for extensions and their targets.

The record is written before the limits that are derived from it, so `apply` can complete a change that a crash interrupted.
"""

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace

from vgpu_dra.claims.policy import extending
from vgpu_dra.claims.policy.extending import ShrinkPending
from vgpu_dra.claims.policy.prepare import NodeSnapshot, completed
from vgpu_dra.partitions.holders import PartitionHolders
from vgpu_dra.partitions.node import NodeFacts
from vgpu_dra.partitions.resize.live_limits import LiveLimits
from vgpu_dra.tree.files import ClaimsTree
from vgpu_dra.tree.ledger import HeldPartition, Ledger
from vgpu_state.claims import ClaimRecord, ClaimState
from vgpu_state.errors import NotReady, StorageFailed, VgpuError
from vgpu_state.files.vgpu_config import LimitsUnusable
from vgpu_state.ids import ClaimUid
from vgpu_state.objects.extensions import Extension, ExtensionState, Target


class Extensions:
    """Applies extensions to their target containers, and withdraws them.

    Call a method that changes state only inside `locked`. Every method also accepts claims that are not extensions.
    """

    def __init__(self, *, ledger: Ledger, files: ClaimsTree, node: NodeFacts, holders: PartitionHolders) -> None:
        self._ledger = ledger
        self._files = files
        self._node = node
        self._holders = holders
        self._limits = LiveLimits(ledger=ledger, files=files, node=node, holders=holders)
        self._unsaved: dict[ClaimUid, ClaimRecord] = {}  # in the ledger, but not on disk

    @contextmanager
    def locked(self, uid: ClaimUid, target: Target | None = None) -> Iterator[HeldPartition | None]:
        """Locks the claim, its extensions, and the claim that it extends. Yields the partition of `target`, locked too."""
        uids = {uid}
        while True:  # the related claims can change until they are locked, so repeat until all of them are
            with self._ledger.claims_held(uids):
                held = None if target is None else self._ledger.held_by(target)
                related = {record.claim.uid for record in self._ledger.extensions_of(uid)} | ({held.uid} if held else set())
                if entry := self._find(uid):
                    related.add(entry[1].home)
                if related <= uids:
                    yield held
                    return
            uids |= related

    def plan(self, record: ClaimRecord, target: Target, held: HeldPartition | None, now: NodeSnapshot) -> ClaimRecord:
        """Returns the record for an extension that is being prepared. One that was prepared before needs no running target.

        Raises:
            PreconditionFailed: as `extending.plan_extension`.
        """
        if record.extension is None:
            own = () if held is None else self._holders.granted(held)
            record = extending.plan_extension(record, target, own, others=list(self._ledger.records.values()), node=now)
            if held is not None:
                self._limits.check_applicable(held, completed(record))
            return record
        if record.extension.state is ExtensionState.RELEASING:  # another companion has taken over the claim
            return replace(record, extension=replace(record.extension, state=ExtensionState.ACTIVE))
        return record

    def apply(self, uid: ClaimUid) -> None:
        """Makes the companion's marker and the target's limits match the extension's record."""
        if (entry := self._find(uid)) is None:
            return
        _, extension = entry
        if extension.state is ExtensionState.ACTIVE:
            self._files.live.keep_companion(uid)
        else:
            self._files.live.dismiss_companion(uid)
        if (held := self._held(extension)) is not None:
            try:
                self._limits.apply(held)
            except VgpuError:
                if self._may_run(held):  # otherwise the error is harmless: the next container gets a new limits file
                    raise

    def repair(self, uid: ClaimUid) -> None:
        """Completes interrupted changes of the claim, as an extension or as a target."""
        if (entry := self._find(uid)) is not None and self._was_dismissed(*entry):
            self.orphan(uid)
        self.apply(uid)
        self._limits.repair(uid)

    def withdraw(self, uid: ClaimUid) -> None:
        """Lowers the target's limits. The extension still occupies its share."""
        self._deactivate(uid, ExtensionState.RELEASING)

    def orphan(self, uid: ClaimUid) -> None:
        """Lets the companion exit, because the target's pod has terminated."""
        with suppress(NotReady, LimitsUnusable):  # `withdraw` lowers the limits, if the partition still exists then
            self._deactivate(uid, ExtensionState.ORPHANED)

    def is_active(self, uid: ClaimUid) -> bool:
        return (entry := self._find(uid)) is not None and entry[1].state is ExtensionState.ACTIVE

    def has_live_target(self, extension: Extension) -> bool:
        return (held := self._held(extension)) is not None and self._may_run(held)

    def check_unused(self, uid: ClaimUid) -> None:
        """Checks that the target of a withdrawn extension fits its limits. Call it without locks: NVML may take seconds.

        Raises:
            ShrinkPending: it does not, or its usage is unknown.
        """
        if (entry := self._find(uid)) is not None and (reason := self._why_in_use(*entry)) is not None:
            raise ShrinkPending(entry[0], entry[1].target, reason)

    def _why_in_use(self, record: ClaimRecord, extension: Extension) -> str | None:
        if extension.home in self._ledger.quarantined and self._holders.may_have_processes(extension.target.pod):
            return "has a quarantined claim, so its limits cannot be lowered; delete the pod"
        held, gpu = self._held(extension), record.results[0].gpu_uuid
        if held is None or not self._holders.still_runs(held.binding) or (slot := self._limits.slot(held, gpu)) is None:
            return None
        if (reason := self._holders.driver_limits.why_in_use(held, gpu)) is not None:
            return reason
        try:
            processes = self._node.gpu_processes(gpu)
        except NotReady as exc:
            return f"is running, and its usage of GPU {gpu} is unknown: {exc}"
        if not (pids := set(self._holders.processes_of(held.binding))):
            return "has processes that cannot be listed"
        return extending.why_in_use(slot, [process for process in processes if process.pid in pids])

    def _deactivate(self, uid: ClaimUid, state: ExtensionState) -> None:
        if (entry := self._find(uid)) is None:
            return
        record, extension = entry
        if extension.state is ExtensionState.ORPHANED:
            state = extension.state
        if extension.state is not state or self._unsaved.get(uid) is record:
            record = replace(record, extension=replace(extension, state=state))
            try:
                self._files.write_record(record)
                self._unsaved.pop(uid, None)
            except StorageFailed as exc:
                # A full disk must not block the pod deletions that free it. A restart raises the limits again, which is safe:
                # the record occupies its share until it is removed.
                if not exc.is_full and self.has_live_target(extension):
                    raise
                self._unsaved = {
                    claim_uid: unsaved for claim_uid, unsaved in list(self._unsaved.items()) if claim_uid in self._ledger.records
                } | {uid: record}
            self._ledger.note_record(record)
        self.apply(uid)

    def _was_dismissed(self, record: ClaimRecord, extension: Extension) -> bool:
        """Whether `orphan` has run, even if it could not write the record.

        A missing home claim does not prove that: after a power failure, kubelet may not have prepared it again yet.
        """
        has_home = extension.home in self._ledger.records or extension.home in self._ledger.quarantined
        return not (has_home or record.is_stale or self._files.live.is_companion_kept(record.claim.uid))

    def _find(self, uid: ClaimUid) -> tuple[ClaimRecord, Extension] | None:
        record = self._ledger.records.get(uid)
        if record is None or record.extension is None or record.state is not ClaimState.PREPARED:
            return None
        return record, record.extension

    def _held(self, extension: Extension) -> HeldPartition | None:
        held = self._ledger.held_by(extension.target)
        return held if held is not None and held.uid == extension.home else None

    def _may_run(self, held: HeldPartition) -> bool:
        return self._holders.is_live(held.binding) or self._holders.still_runs(held.binding)
