"""Executes and rolls back a planned Prepare. This module defines the order in which a claim's files and devices change."""

from collections.abc import Callable
from dataclasses import dataclass, replace

import structlog

from vgpu_dra.claims.eager_files import EagerFiles
from vgpu_dra.claims.hardware.devices import DeviceSetup, SetupPending
from vgpu_dra.claims.policy import prepare
from vgpu_dra.partitions.node import NodeFacts
from vgpu_dra.tree.files import ClaimsTree
from vgpu_dra.tree.ledger import Ledger
from vgpu_dra.tree.spec_content import ClaimSpec
from vgpu_gpus.inventory import Inventory
from vgpu_state import durable
from vgpu_state.claims import ClaimRecord, ClaimState
from vgpu_state.errors import VgpuError
from vgpu_state.ids import ClaimUid, PartitionName

_log = structlog.get_logger()


@dataclass(frozen=True, slots=True, kw_only=True)
class ClaimContent:
    """What to write for a claim. `spec` has no dynamic MIG devices before they are set up."""

    record: ClaimRecord
    inventory: Inventory
    spec: ClaimSpec | bytes
    limits: dict[PartitionName, bytes]


@dataclass(frozen=True, slots=True, kw_only=True)
class ClaimWriter:
    """Writes and removes a claim's files, and sets up and releases its devices. The caller must hold the claim's lock."""

    ledger: Ledger
    files: ClaimsTree
    node: NodeFacts
    eager: EagerFiles
    hardware: DeviceSetup
    clock: Callable[[], float]

    def plan(self, record: ClaimRecord, inventory: Inventory) -> ClaimContent:
        """Computes what to write, so that a missing device node rejects the claim before any write.

        Raises as `NodeFacts.claim_spec`.
        """
        dynamic = record.dynamic_migs
        existing = (
            replace(record, results=tuple(result for result in record.results if result not in dynamic)) if dynamic else record
        )
        spec = self.node.claim_spec(existing, inventory)
        return ClaimContent(record=record, inventory=inventory, spec=spec, limits=self.eager.limits(record, inventory))

    def apply(self, content: ClaimContent) -> ClaimRecord:
        """Prepares the claim and returns its record. A new claim that fails is rolled back, except after `SetupPending`."""
        record, uid = content.record, content.record.claim.uid
        if record.state is ClaimState.PREPARED:
            self._write_prepared(content)
            return self.ledger.records[uid]
        try:
            # The record comes first, because it has all that is needed to undo the other steps.
            self.files.write_record(record)
            record, spec = self._set_up(content)
            for name, limits in content.limits.items():
                self.files.make_partition(uid, name, limits=limits, binding=None)
            self.eager.ensure_spares(record)
            self.files.write_spec(uid, spec)
            done = prepare.completed(record)
            self.files.write_record(done)
        except SetupPending:
            raise
        except VgpuError:
            self._undo(uid)
            raise
        self.ledger.note_record(done)
        return done

    def restore(self, record: ClaimRecord, inventory: Inventory) -> bool:
        """Restores the files of a prepared claim, and the instances that a GPU reset destroyed. Returns whether it wrote."""
        uid = record.claim.uid
        has_restored = self.files.restore_record(record)
        if record.is_stale and self.hardware.is_needed(record):
            return has_restored  # kubelet's next Prepare sets the devices up, if the claim is still wanted
        has_restored |= self._write_prepared(self.plan(record, inventory))
        self.files.open_registrations(uid, self.ledger.partitions(uid))
        return has_restored

    def restore_own_files(self, record: ClaimRecord, inventory: Inventory) -> bool:
        """Restores only the files in the claim's directory. Returns whether it wrote."""
        has_restored = self.files.restore_record(record) | self.eager.restore(record, self.eager.limits(record, inventory))
        self.files.open_registrations(record.claim.uid, self.ledger.partitions(record.claim.uid))
        return has_restored

    def release(self, uid: ClaimUid) -> None:
        """Undoes what was set up on the claim's devices. The record stays, so they are occupied until this has succeeded."""
        record = self.ledger.records.get(uid)
        if record is not None and record.state is ClaimState.PREPARED and self.hardware.is_needed(record):
            self._mark_stale(replace(record, is_stale=True))  # else `restore` would set them up again after a failure or a crash
        self.hardware.release(uid)

    def remove(self, uid: ClaimUid) -> None:
        """Removes the files and the record of a claim whose devices are released."""
        self.files.remove_claim(uid)
        self.ledger.drop_claim(uid, now_s=self.clock())

    def _write_prepared(self, content: ClaimContent) -> bool:
        record, spec = self._set_up(content)
        has_written = self.eager.restore(record, content.limits)
        has_written |= self.files.write_spec(record.claim.uid, spec)
        return self._store(record) or has_written  # the record changes if it was stale, or an instance is new

    def _set_up(self, content: ClaimContent) -> tuple[ClaimRecord, ClaimSpec | bytes]:
        if not self.hardware.is_needed(content.record):
            return content.record, content.spec
        record = self.hardware.set_up(content.record, content.inventory)
        return record, self.node.claim_spec(record, self.node.inventory())  # now with the new instances

    def _store(self, record: ClaimRecord) -> bool:
        is_new = record != self.ledger.records.get(record.claim.uid)
        if is_new:
            self.files.write_record(record)
            self.ledger.note_record(record)
        return is_new

    def _mark_stale(self, stale: ClaimRecord) -> None:
        """Marks the record as stale. This works on a full disk, because pods cannot terminate and free space before Unprepare."""
        with durable.unless_full():
            self._store(stale)
            return
        # If even this fails, a restart sets the devices up again, and kubelet's retry releases them.
        with durable.unless_full():
            self.files.mark_stale(stale.claim.uid)
        self.ledger.note_record(stale)

    def _undo(self, uid: ClaimUid) -> None:
        try:
            self.release(uid)
            self.remove(uid)
        except VgpuError as exc:
            # The record stays in state STARTED. Either kubelet's retry completes it, or the next startup rolls it back.
            _log.warning("cannot roll back partially prepared claim", claim_uid=uid, error=str(exc))
