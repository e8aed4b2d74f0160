"""The content of the claims/ tree in memory, and the lock of each claim.

The ledger is loaded from disk at startup. After that, this process is the only writer of the tree, and updates the ledger after
each write. Several threads use the ledger at once.
"""

import threading
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from types import MappingProxyType

from vgpu_state.claims import Binding, ClaimRecord, ClaimRef, HolderState, PodRef
from vgpu_state.errors import PreconditionFailed
from vgpu_state.ids import ClaimUid, GpuUuid, PartitionName, RegisterUuid, RuntimeId
from vgpu_state.objects.extensions import Target

_REMEMBERED_S = 600.0  # no runtime repeats a call after that time


@dataclass(frozen=True, slots=True, kw_only=True)
class HeldPartition:
    """A partition that a container holds. `uid` is the claim that has its directory.

    `further` are the other claims whose shares are part of the partition, sorted by uid.
    """

    uid: ClaimUid
    name: PartitionName
    binding: Binding
    further: tuple[ClaimUid, ...]

    @property
    def claims(self) -> tuple[ClaimUid, ...]:
        return (self.uid, *self.further)


@dataclass(frozen=True, slots=True, kw_only=True)
class QuarantinedClaim:
    """Why a claim's record cannot be used, and what is still known of the claim.

    `gpus` are the minor numbers of its GPUs, read from its CDI file: empty where that file is lost too. `claim` is None where the
    record does not even say the claim's name.
    """

    reason: str
    gpus: frozenset[int] = frozenset()
    claim: ClaimRef | None = None


class Ledger:
    """Records and quarantined claims by claim uid, bindings by claim and partition, runtime ids that were released."""

    def __init__(self) -> None:
        self._records: dict[ClaimUid, ClaimRecord] = {}
        self._records_by_gpu: dict[GpuUuid, dict[ClaimUid, ClaimRecord]] = {}
        self._extensions: dict[ClaimUid, ClaimRecord] = {}
        self._claim_by_register_uuid: dict[RegisterUuid, ClaimUid] = {}
        self._quarantined: dict[ClaimUid, QuarantinedClaim] = {}
        self._bindings: dict[ClaimUid, dict[PartitionName, Binding]] = {}
        self._bound_at: dict[RuntimeId, float] = {}
        self._place_by_runtime_id: dict[RuntimeId, tuple[ClaimUid, PartitionName]] = {}
        self._further_by_runtime_id: dict[RuntimeId, set[ClaimUid]] = {}
        self._released_at: dict[RuntimeId, float] = {}
        self._locks: dict[ClaimUid, threading.Lock] = {}
        self._waiting: dict[ClaimUid, int] = {}
        self._guard = threading.Lock()
        self.is_recovered = False  # whether it has every claim that is on disk

    @contextmanager
    def claim(self, uid: ClaimUid) -> Iterator[None]:
        """Locks the claim: only one thread at a time changes its record, partitions and CDI file."""
        with self._guard:
            lock = self._locks.setdefault(uid, threading.Lock())
            self._waiting[uid] = self._waiting.get(uid, 0) + 1
        try:
            with lock:
                yield
        finally:
            with self._guard:
                self._waiting[uid] -= 1
                if not self._waiting[uid]:
                    del self._waiting[uid], self._locks[uid]

    @contextmanager
    def claims_held(self, uids: Iterable[ClaimUid]) -> Iterator[None]:
        """Locks several claims, always in the order of their UIDs, so that two threads cannot deadlock."""
        with ExitStack() as held:
            for uid in sorted(set(uids)):
                held.enter_context(self.claim(uid))
            yield

    @property
    def records(self) -> Mapping[ClaimUid, ClaimRecord]:
        """The record of each claim. A live view: copy it before a loop, because other threads change it."""
        return MappingProxyType(self._records)

    def note_record(self, record: ClaimRecord) -> None:
        """Notes the new record of a claim."""
        uid = record.claim.uid
        with self._guard:
            previous = self._records.get(uid)
            self._records[uid] = record
            if record.extension is None:
                self._extensions.pop(uid, None)
            else:
                self._extensions[uid] = record
            for result in record.results:
                self._records_by_gpu.setdefault(result.gpu_uuid, {})[uid] = record
            if previous is not None and previous.results != record.results:
                self._forget_gpus(previous, but={result.gpu_uuid for result in record.results})
            self._forget_register_uuids(previous)
            self._claim_by_register_uuid |= {
                partition.register_uuid: uid for partition in record.eager_partitions if partition.register_uuid
            }

    def records_of(self, uids: Iterable[ClaimUid]) -> list[ClaimRecord]:
        """Returns the records of these claims, in their order. Claims without a record are left out."""
        return [record for uid in uids if (record := self._records.get(uid)) is not None]

    def records_on(self, gpus: Iterable[GpuUuid]) -> list[ClaimRecord]:
        """The records of all claims with a device on one of these GPUs. Does not search the other records."""
        with self._guard:
            by_uid = {uid: record for gpu in gpus for uid, record in self._records_by_gpu.get(gpu, {}).items()}
        return list(by_uid.values())

    def extensions_of(self, home: ClaimUid) -> list[ClaimRecord]:
        """The records of the extensions whose targets have their partitions in this claim. Searches only extensions."""
        return [
            record for record in list(self._extensions.values()) if record.extension is not None and record.extension.home == home
        ]

    def held_by(self, target: Target) -> HeldPartition | None:
        """The lazy partition of an extension's target. The pod's namespace, name and uid must all match."""
        own = target.partition
        candidates = (
            self.find(binding.runtime_id) for _, name, binding in self.all_bindings() if name == own and binding.pod == target.pod
        )
        return next(filter(None, candidates), None)

    def claim_registered_by(self, register_uuid: RegisterUuid) -> ClaimUid | None:
        """The eager claim that has the partition with this register UUID, or None. Does not search the records."""
        return self._claim_by_register_uuid.get(register_uuid)

    @property
    def quarantined(self) -> Mapping[ClaimUid, QuarantinedClaim]:
        """The quarantined claims. A live view, as `records` is."""
        return MappingProxyType(self._quarantined)

    def quarantine(self, uid: ClaimUid, found: QuarantinedClaim) -> None:
        """Notes that the claim's record cannot be used, until `drop_claim`."""
        self._quarantined[uid] = found

    def check_usable(self, uid: ClaimUid, *, who: str) -> None:
        """Checks that the claim is not quarantined.

        Raises:
            PreconditionFailed: the claim is quarantined. The message begins with `who`, and says why and what to do.
        """
        if (entry := self._quarantined.get(uid)) is not None:
            raise PreconditionFailed(f"{who} is quarantined ({entry.reason}); delete its pods to unprepare it")

    def quarantined_gpus(self) -> dict[int, ClaimUid]:
        """The minor number of each GPU that a quarantined claim has, with the uid of that claim."""
        return {minor: uid for uid, entry in dict(self._quarantined).items() for minor in entry.gpus}

    def claims(self) -> list[ClaimRef]:
        """All claims of this node, quarantined ones last. Those whose name is not known are left out."""
        names = [entry.claim for entry in dict(self._quarantined).values() if entry.claim is not None]
        return [*(record.claim for record in dict(self._records).values()), *names]

    def bindings(self, uid: ClaimUid) -> dict[PartitionName, Binding]:
        """The bindings of the claim's partitions, as a copy."""
        with self._guard:
            return dict(self._bindings.get(uid, {}))

    def partitions(self, uid: ClaimUid) -> set[PartitionName]:
        """The partitions that have their directory in this claim."""
        record = self._records.get(uid)
        made_at_prepare = () if record is None else (partition.name for partition in record.eager_partitions)
        return {*made_at_prepare, *(name for name, binding in self.bindings(uid).items() if binding.home is None)}

    def all_bindings(self) -> list[tuple[ClaimUid, PartitionName, Binding]]:
        with self._guard:
            return [(uid, name, binding) for uid, held in self._bindings.items() for name, binding in held.items()]

    def conflicts(self) -> int:
        """Counts the grants that two containers hold at once. More than 0 indicates a bug in dra-plugin."""
        holders = Counter(
            (uid, grant)
            for uid, _, binding in self.all_bindings()
            if binding.state is not HolderState.STOPPED
            for grant in binding.grants
        )
        return sum(1 for count in holders.values() if count > 1)

    def find(self, runtime_id: RuntimeId) -> HeldPartition | None:
        """The partition that a container holds, or None."""
        with self._guard:
            place = self._place_by_runtime_id.get(runtime_id)
            if place is None:
                return None
            uid, name = place
            further = tuple(sorted(self._further_by_runtime_id.get(runtime_id, ())))
            return HeldPartition(uid=uid, name=name, binding=self._bindings[uid][name], further=further)

    def bindings_of(self, runtime_id: RuntimeId) -> list[tuple[ClaimUid, PartitionName, Binding]]:
        """Returns all bindings of a container, home claim first.

        A crash may have left a reference without the home claim's binding.
        """
        bindings = [(uid, name, binding) for uid, name, binding in self.all_bindings() if binding.runtime_id == runtime_id]
        return sorted(bindings, key=lambda entry: entry[2].home is not None)

    def pod_of(self, runtime_id: RuntimeId) -> PodRef | None:
        """The pod of a container that holds a partition."""
        held = self.find(runtime_id)
        return held.binding.pod if held else None

    def bound_at(self, runtime_id: RuntimeId) -> float:
        """When the container was bound, or when this process first saw the binding, in seconds since boot."""
        with self._guard:
            return self._bound_at.get(runtime_id, 0.0)

    def bind(self, uid: ClaimUid, name: PartitionName, binding: Binding, *, now_s: float) -> None:
        """Notes a binding. It releases the container that held the partition before."""
        with self._guard:
            held = self._bindings.setdefault(uid, {})
            previous = held.get(name)
            if previous is not None and previous.runtime_id != binding.runtime_id:
                self._forget(uid, previous, now_s)
            held[name] = binding
            self._bound_at.setdefault(binding.runtime_id, now_s)
            if binding.home is None:
                self._place_by_runtime_id[binding.runtime_id] = (uid, name)
            else:
                self._further_by_runtime_id.setdefault(binding.runtime_id, set()).add(uid)

    def unbind(self, uid: ClaimUid, name: PartitionName, *, now_s: float) -> None:
        with self._guard:
            binding = self._bindings.get(uid, {}).pop(name, None)
            if binding is not None:
                self._forget(uid, binding, now_s)

    def drop_claim(self, uid: ClaimUid, *, now_s: float) -> None:
        """Forgets a claim and all its partitions."""
        with self._guard:
            if (record := self._records.pop(uid, None)) is not None:
                self._forget_gpus(record)
            self._extensions.pop(uid, None)
            self._forget_register_uuids(record)
        self._quarantined.pop(uid, None)
        for name in self.bindings(uid):
            self.unbind(uid, name, now_s=now_s)
        with self._guard:
            self._bindings.pop(uid, None)

    def remember_released(self, runtime_id: RuntimeId, *, now_s: float) -> None:
        """Notes that the container was released: a late EnsurePartition must not give it a partition again."""
        with self._guard:
            self._note_released(runtime_id, now_s)

    def was_released(self, runtime_id: RuntimeId, *, now_s: float) -> bool:
        with self._guard:
            released_at_s = self._released_at.get(runtime_id)
        return released_at_s is not None and now_s - released_at_s <= _REMEMBERED_S

    def _note_released(self, runtime_id: RuntimeId, now_s: float) -> None:
        self._released_at.pop(runtime_id, None)
        self._released_at[runtime_id] = now_s  # at the end, so that the oldest is the first
        while now_s - self._released_at[oldest := next(iter(self._released_at))] > _REMEMBERED_S:
            del self._released_at[oldest]

    def _forget_gpus(self, record: ClaimRecord, *, but: Collection[GpuUuid] = ()) -> None:
        for gpu in {result.gpu_uuid for result in record.results}.difference(but):
            self._records_by_gpu[gpu].pop(record.claim.uid, None)

    def _forget_register_uuids(self, record: ClaimRecord | None) -> None:
        if record is None:
            return
        for partition in record.eager_partitions:
            if partition.register_uuid:
                self._claim_by_register_uuid.pop(partition.register_uuid, None)

    def _forget(self, uid: ClaimUid, binding: Binding, now_s: float) -> None:
        if binding.home is not None:
            further = self._further_by_runtime_id.get(binding.runtime_id, set())
            further.discard(uid)
            if not further:
                self._further_by_runtime_id.pop(binding.runtime_id, None)
                # The binding in its home claim was never created, or is already removed.
                if binding.runtime_id not in self._place_by_runtime_id:
                    self._bound_at.pop(binding.runtime_id, None)
            return
        self._place_by_runtime_id.pop(binding.runtime_id, None)
        self._bound_at.pop(binding.runtime_id, None)
        self._note_released(binding.runtime_id, now_s)
