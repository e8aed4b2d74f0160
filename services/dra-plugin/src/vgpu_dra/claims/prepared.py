"""Implements Prepare and Unprepare: `policy` makes the decisions, and this module applies them.

Each claim has one operation at a time. Operations run in worker threads, so they complete even if the caller disconnects.
"""

import secrets
import threading
import uuid
from collections.abc import Callable, Sequence
from dataclasses import replace
from enum import Enum

import structlog

from vgpu_dra.claims.eager_files import EagerFiles
from vgpu_dra.claims.extensions import Extensions
from vgpu_dra.claims.hardware.devices import DeviceSetup
from vgpu_dra.claims.policy import hotplug, occupancy, prepare
from vgpu_dra.claims.policy.prepare import NodeSnapshot
from vgpu_dra.claims.reservations import Reservations
from vgpu_dra.claims.writer import ClaimWriter
from vgpu_dra.events.documents import Reason
from vgpu_dra.partitions.claim_users import RunningUser
from vgpu_dra.partitions.holders import PartitionHolders
from vgpu_dra.partitions.node import NodeFacts
from vgpu_dra.partitions.policy import assigners, eager, pod_check
from vgpu_dra.partitions.policy.assigner import THROUGH_NRI, PrepareMode
from vgpu_dra.tree.files import ClaimsTree
from vgpu_dra.tree.ledger import Ledger
from vgpu_gpus.inventory import Inventory
from vgpu_kube.allocation import Allocation
from vgpu_state import claims
from vgpu_state.claims import ClaimRecord, PodRef
from vgpu_state.errors import NotReady, PreconditionFailed, Superseded
from vgpu_state.ids import ClaimUid, Nonce, RegisterUuid

_log = structlog.get_logger()

# How long Unprepare is rejected while the cgroups cannot be read. Without a limit, no GPU pod of such a node could terminate.
UNREADABLE_CGROUPS_TIMEOUT_S = 60.0
# How long an Unprepare is remembered. It must outlast a Prepare call that arrived before it.
_UNPREPARED_MEMORY_S = 60.0


class StillInUse(NotReady):
    """Raised by Unprepare while a container of the claim runs. `detail` names the reserved devices and the container."""

    def __init__(self, uid: ClaimUid, user: RunningUser, record: ClaimRecord | None) -> None:
        super().__init__(f"claim {uid}: {user}; the claim is unprepared after it exits")
        devices = sorted(occupancy.devices_in_use([record] if record else []))
        self.detail = f"keeps {', '.join(devices) or 'its devices'} reserved: {user}"


class Removal(Enum):
    """The outcome of removing a claim that no longer exists in the API server."""

    REMOVED = "removed"
    WAS_GONE = "was gone"
    WANTED_SINCE = "wanted since"  # kubelet prepared the claim after the API server was queried
    STILL_RUNS = "still runs"


def mint_nonce() -> Nonce:
    """128 random bits as 32 hex digits."""
    return Nonce(secrets.token_hex(16))


def mint_register_uuid() -> RegisterUuid:
    """A random UUID."""
    return RegisterUuid(str(uuid.uuid4()))


class PreparedClaims:
    """Prepares, restores and unprepares the claims of this node."""

    def __init__(  # noqa: PLR0913
        self,
        *,
        ledger: Ledger,
        files: ClaimsTree,
        node: NodeFacts,
        holders: PartitionHolders,
        clock: Callable[[], float],
        hardware: DeviceSetup,
    ) -> None:
        self._ledger = ledger
        self._node = node
        self._holders = holders
        self._clock = clock
        self.hardware = hardware
        eager_files = EagerFiles(ledger=ledger, files=files, node=node, holders=holders)
        self._writer = ClaimWriter(ledger=ledger, files=files, node=node, eager=eager_files, hardware=self.hardware, clock=clock)
        self.extensions = Extensions(ledger=ledger, files=files, node=node, holders=holders)
        self._unknown_since: dict[ClaimUid, float] = {}  # when Unprepare first failed to read the cgroups
        self.reservations = Reservations(ledger, node, files.reported)
        self._prepared_at: dict[ClaimUid, float] = {}  # when the last Prepare of each claim finished
        self._unprepared_at: dict[ClaimUid, float] = {}
        self._tombstones = threading.Lock()  # guards `_unprepared_at`, which operations on different claims change
        self._deciding = threading.Lock()  # stops two claims from reserving the same capacity; never held during I/O

    def prepare(
        self, allocation: Allocation, *, requested_at_s: float, assignment: PrepareMode = THROUGH_NRI, pods: Sequence[PodRef] = ()
    ) -> ClaimRecord:
        """Prepares the claim: writes its files and returns its record. A repeated call writes nothing.

        `requested_at_s` is when kubelet's call arrived. If an Unprepare ran since then, during the claim's lookup, this call
        fails. `assignment` selects lazy or eager preparation, and has no effect on a claim that has a record. `pods` are those
        that the claim is reserved for.

        Raises:
            VgpuError: the claim is rejected. Nothing of it stays, except after SetupPending, or if only a pod's limits or
                the pod list could not be written.
        """
        uid = allocation.claim.uid
        with self.extensions.locked(uid, allocation.target) as held, self._node.settings_lock.shared():
            if self._was_unprepared_since(uid, requested_at_s):
                raise Superseded(f"claim {allocation.claim} was unprepared while it was being prepared; kubelet may retry")
            self._ledger.check_usable(uid, who=f"claim {allocation.claim}")
            snapshot = self._node_now()
            inventory, settings = snapshot.inventory, self._node.settings
            self.hardware.check_known(allocation, inventory)
            existing = self._existing(uid, inventory)
            record = prepare.plan_prepare(allocation, existing=existing, node=snapshot, mint=mint_nonce)
            if allocation.target is not None:
                record = self.extensions.plan(record, allocation.target, held, snapshot)
            elif record is not existing and record.state is not claims.ClaimState.PREPARED and record.vgpus:
                hotplug.check_nri_requirement(record, assignment)
                record = assigners.assigner_for(assignment).at_prepare(record, assignment, mint=mint_register_uuid)
                pod_check.check_pods(assignment.pods, settings=settings)
                _check_usage_is_counted(record, inventory)
            self._node.check_enforceable(record)
            if record.state is not claims.ClaimState.PREPARED:
                inventory.check_reachable(record.results, who=f"claim {allocation.claim}")
            self._unknown_since.pop(uid, None)
            for reason in (Reason.STILL_IN_USE, Reason.STALE_ALLOCATION):
                self.reservations.end(reason, uid, "was prepared again")
            content = self._writer.plan(record, inventory)
            if existing is not None and existing.is_stale and record.state is not claims.ClaimState.PREPARED:
                self._writer.release(uid)
                self._writer.remove(uid)  # else partitions of the old record would stay beside those of the new one
            self._reserve(record, snapshot, assignment)
            try:
                record = self._writer.apply(content)
            finally:
                self._prepared_at[uid] = self._clock()
                if uid not in self._ledger.records:  # it was undone
                    del self._prepared_at[uid]
            self._holders.users.note_pods(uid, pods)
            self.extensions.apply(uid)
            self._holders.driver_limits.limit_eager_pod(record)
            return record

    def note_pods(self, uid: ClaimUid, pods: Sequence[PodRef]) -> None:
        """Records the pods that a prepared claim is reserved for now. Raises as `ClaimUsers.note_pods`."""
        with self._ledger.claim(uid):
            self._holders.users.note_pods(uid, pods)

    def note_allocation(self, record: ClaimRecord, pods: Sequence[PodRef], *, is_stale: bool) -> bool:
        """Records a claim's pods, and whether their allocation differs from `record`. Returns False if that record is outdated.

        Raises as `ClaimUsers.note_pods`.
        """
        uid = record.claim.uid
        with self._ledger.claim(uid):
            if (current := self._ledger.records.get(uid)) is None or current.results != record.results:
                return False
            if is_stale:
                self.reservations.begin(Reason.STALE_ALLOCATION, uid)
            else:
                self.reservations.end(Reason.STALE_ALLOCATION, uid, "has no pod with a stale allocation any more")
            self._holders.users.note_pods(uid, pods)
            return True

    def is_lingering(self, uid: ClaimUid) -> bool:
        """Returns whether a running container has made the claim's Unprepare fail."""
        return uid in self.reservations.claims(Reason.STILL_IN_USE)

    def now_s(self) -> float:
        """Returns the time on the clock that orders the calls for a claim. Callers read `requested_at_s` from it."""
        return self._clock()

    def keeps_record(self, allocation: Allocation) -> bool:
        """Returns whether the claim has a record that is still valid. If so, the record decides whether it is lazy or eager."""
        uid = allocation.claim.uid
        record = self._ledger.records.get(uid)
        try:
            snapshot = self._node_now()
            existing = self._existing(uid, snapshot.inventory)
            return existing is not None and (not existing.is_stale or prepare.is_record_valid(existing, allocation, snapshot))
        except NotReady, PreconditionFailed:  # the GPUs are not known yet, or one is missing; `prepare` reports that
            return record is not None and not record.is_stale

    def restore_spec(self, uid: ClaimUid) -> bool:
        """Restores the record, CDI file, eager partitions and MIG instances of a prepared claim if they are missing or differ.

        Returns whether anything was written. The limits of a partition with a live holder stay as they are.
        """

        def restore(record: ClaimRecord, inventory: Inventory) -> bool:
            self._node.check_enforceable(record)  # the CDI file would name a library that is not there
            return self._writer.restore(record, inventory)

        return self._restore(uid, restore)

    def restore_own_files(self, uid: ClaimUid) -> bool:
        """Does the same without the CDI file and the devices, which is much cheaper."""
        return self._restore(uid, self._writer.restore_own_files)

    def _restore(self, uid: ClaimUid, restore: Callable[[ClaimRecord, Inventory], bool]) -> bool:
        with self.extensions.locked(uid):
            record = self._ledger.records.get(uid)
            if record is None or record.state is not claims.ClaimState.PREPARED:
                return False
            inventory = self._node.inventory()
            if record.is_stale and not all(map(inventory.has_same_device, record.results)):
                return False  # kubelet's next Prepare writes the files for the current devices
            has_restored = restore(record, inventory) | self._holders.users.save_pods(uid)
            self.extensions.repair(uid)
            return has_restored

    def unprepare(self, uid: ClaimUid) -> bool:
        """Removes the claim's CDI file and directory. Returns whether a container may still run. An unknown claim is a success.

        Raises:
            StillInUse: a container of the claim still runs. There is no time limit.
            NotReady: its devices cannot be released, or the cgroups have been unreadable for less than
                `UNREADABLE_CGROUPS_TIMEOUT_S`.
            ShrinkPending: the claim is an extension, and its target still uses the share.
            StorageFailed: the disk failed. The claim is unchanged, or only its CDI file is gone.
        """
        with self.extensions.locked(uid):
            self.extensions.withdraw(uid)
        self.extensions.check_unused(uid)
        with self.extensions.locked(uid):
            if self.extensions.is_active(uid):
                raise Superseded(f"claim {uid} was prepared while it was being unprepared; kubelet may retry")
            is_forced = self._must_force_unprepare(uid)
            self._remove(uid)
        return is_forced

    def _node_now(self) -> NodeSnapshot:
        settings = self._node.settings
        return NodeSnapshot(
            inventory=self._node.inventory(),
            ratios=settings.ratios,
            boot_id=self._node.boot_id,
            has_shares=settings.has_shares,
            compute_policies=settings.compute_policies,
            throttles_without_cores=settings.throttles_without_cores,
            compatibility=settings.compatibility,
            hotplug=settings.hotplug,
            owners=settings.owners,
            has_dynamic_mig=settings.has_dynamic_mig,
            sharing=self.hardware.sharing.support(),
        )

    def _existing(self, uid: ClaimUid, inventory: Inventory) -> ClaimRecord | None:
        """Returns the claim's record, marked as stale if one of its devices is missing and no container is running."""
        record = self._ledger.records.get(uid)
        if record is None or not any(map(inventory.lacks, record.results)) or self._holders.running_container(uid) is not None:
            return record
        return replace(record, is_stale=True)

    def _reserve(self, record: ClaimRecord, now: NodeSnapshot, assignment: PrepareMode) -> None:
        """Checks that the claim's devices are free, and reserves them by adding its record to the ledger."""
        if record.state is claims.ClaimState.PREPARED:
            return
        with self._deciding:
            uid = record.claim.uid
            minors = self._ledger.quarantined_gpus()
            if record.eager is not None:
                others = [other for other_uid, other in list(self._ledger.records.items()) if other_uid != uid]
                eager.check_sole_claim(record, assignment, others=others)
            on_same_gpus = self._ledger.records_on({result.gpu_uuid for result in record.results})
            others = [other for other in on_same_gpus if other.claim.uid != uid]
            blocked = {gpu.uuid: minors[gpu.minor] for gpu in now.inventory.gpus if gpu.minor in minors}
            lingering = self.reservations.claims(Reason.STILL_IN_USE)
            try:
                occupancy.check_free(record, others=others, blocked=blocked, node=now, lingering=lingering)
            except PreconditionFailed:
                quarantined = (blocked[result.gpu_uuid] for result in record.results if result.gpu_uuid in blocked)
                self.reservations.note_blocking([*quarantined, *(other.claim.uid for other in others)])
                raise
            self._ledger.note_record(record)

    def unprepare_vanished(self, uid: ClaimUid, *, requested_at_s: float) -> Removal:
        """Unprepares a claim that the API server did not have at `requested_at_s`, unless a container of it runs.

        Raises:
            ShrinkPending, StorageFailed: as in `unprepare`.
        """
        with self.extensions.locked(uid):
            if self._prepared_at.get(uid, float("-inf")) >= requested_at_s:
                return Removal.WANTED_SINCE
            self.extensions.withdraw(uid)
        self.extensions.check_unused(uid)
        with self.extensions.locked(uid):
            if uid not in self._ledger.records and uid not in self._ledger.quarantined:
                return Removal.WAS_GONE
            if self._prepared_at.get(uid, float("-inf")) >= requested_at_s:
                return Removal.WANTED_SINCE
            if self._holders.running_container(uid) is not None:
                return Removal.STILL_RUNS
            self._remove(uid)
        return Removal.REMOVED

    def _remove(self, uid: ClaimUid) -> None:
        self._writer.release(uid)
        for record in self._ledger.extensions_of(uid):
            self.extensions.orphan(record.claim.uid)
        self._writer.remove(uid)
        self._holders.users.forget(uid)
        self.reservations.forget(uid)
        self._unknown_since.pop(uid, None)
        self._prepared_at.pop(uid, None)
        self._remember_unprepared(uid, self._clock())

    def _was_unprepared_since(self, uid: ClaimUid, requested_at_s: float) -> bool:
        with self._tombstones:
            return self._unprepared_at.get(uid, float("-inf")) >= requested_at_s

    def _remember_unprepared(self, uid: ClaimUid, now_s: float) -> None:
        with self._tombstones:
            self._unprepared_at[uid] = now_s
            for expired in [other_uid for other_uid, at_s in self._unprepared_at.items() if now_s - at_s > _UNPREPARED_MEMORY_S]:
                del self._unprepared_at[expired]

    def _must_force_unprepare(self, uid: ClaimUid) -> bool:
        """Returns whether Unprepare must be forced, because the cgroups stayed unreadable. Raises as `unprepare`."""
        user = self._holders.users.find_running(uid)
        if user is None:
            return False
        if user.is_certain:
            self._unknown_since.pop(uid, None)
            self.reservations.begin(Reason.STILL_IN_USE, uid)
            raise StillInUse(uid, user, self._ledger.records.get(uid))
        now = self._clock()
        waited_s = now - self._unknown_since.setdefault(uid, now)
        if waited_s < UNREADABLE_CGROUPS_TIMEOUT_S:
            raise NotReady(f"claim {uid}: {user}; the claim is unprepared after {UNREADABLE_CGROUPS_TIMEOUT_S:g} s")
        _log.warning(
            "claim unprepared while a container may be running", claim_uid=uid, waited_s=round(waited_s), reason=str(user)
        )
        self.reservations.end(Reason.STILL_IN_USE, uid, "is unprepared, although a container may still be running")
        return True


def _check_usage_is_counted(record: ClaimRecord, inventory: Inventory) -> None:
    """The enforcement library counts a share's memory by what the driver reports. The kernel's limit does not need that."""
    if record.enforcement is not claims.Enforcement.DRIVER:
        inventory.check_reports_memory()
