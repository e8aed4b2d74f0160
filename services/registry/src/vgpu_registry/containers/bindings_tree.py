"""Reads which container holds which partition from the binding files in the claims/ tree. Rereads only what has changed.

A change shows in the mtime of a directory: in claims/ when a claim is added or removed, in a claim's directory when a partition
is, in a partition's directory when its binding.json is replaced. The methods block, and only one thread at a time may call them.
"""

import time
from collections.abc import Callable, Mapping

import structlog

from vgpu_daemon.faults import Faults
from vgpu_registry.policy import BoundPartition, PartitionRef
from vgpu_state.errors import StorageFailed
from vgpu_state.files.bindings import BindingUnusable
from vgpu_state.ids import ClaimUid, PartitionName, RuntimeId
from vgpu_state.layout import Layout
from vgpu_state.reader import ClaimsReader, DirectoryCache

_log = structlog.get_logger()


class BindingsTree:
    """The bindings below one manager directory. `clock` gives the wall-clock time in ns, as file systems use it.

    `partition_by_id` and `holdings` are as of the last scan. They are always replaced, never changed, so that another thread may
    read them at any time.
    """

    def __init__(self, layout: Layout, *, clock: Callable[[], int] = time.time_ns) -> None:
        self._layout = layout
        self._clock = clock
        self._reader = ClaimsReader(layout)
        self._uids = DirectoryCache(layout.claims, read=self._reader.claim_uids, clock=clock)
        self._claims: dict[ClaimUid, _Claim] = {}
        self._unusable = Faults[ClaimUid | PartitionRef]()
        self.partition_by_id: Mapping[RuntimeId, PartitionRef] = {}
        self.holdings: tuple[BoundPartition, ...] = ()

    def scan(self) -> None:
        """Brings `partition_by_id` and `holdings` up to date.

        Raises:
            StorageFailed: claims/ cannot be listed.
        """
        if has_changed := self._uids.refresh():
            self._claims = {uid: self._claims.get(uid) or self._claim(uid) for uid in self._uids.content or ()}
            self._unusable.keep({subject for subject in self._unusable if _claim_of(subject) in self._claims})
        for claim in self._claims.values():
            has_changed |= self._refresh_claim(claim)
        if has_changed:
            # In descending order, so that the claim with the lowest uid wins if two name the same container.
            claims = [claim for _, claim in sorted(self._claims.items(), reverse=True)]
            holding_by_id = {
                held.content.binding.runtime_id: held.content
                for claim in claims
                for held in claim.holder_by_partition.values()
                if held.content is not None
            }
            self.holdings = tuple(holding_by_id.values())
            self.partition_by_id = {runtime_id: holding.partition for runtime_id, holding in holding_by_id.items()}

    def read(self, partition: PartitionRef) -> BoundPartition | None:
        """The partition and its holder, from the binding file as it is now.

        None when the partition has no holder, when the binding only refers to a partition in another claim, or when the file is
        unusable. An unusable file is logged once.
        """
        try:
            return self._read(partition)
        except StorageFailed as exc:
            self._report(partition, str(exc))
            return None

    def _claim(self, uid: ClaimUid) -> _Claim:
        return _Claim(uid, DirectoryCache(self._layout.claim(uid), read=lambda: self._reader.partitions(uid), clock=self._clock))

    def _refresh_claim(self, claim: _Claim) -> bool:
        try:
            has_changed = claim.names.refresh()
        except StorageFailed as exc:
            self._report(claim.uid, str(exc))
            claim.holder_by_partition = {}
            return True
        if has_changed:
            known = claim.holder_by_partition
            claim.holder_by_partition = {
                name: known.get(name) or self._holder(PartitionRef(claim.uid, name)) for name in claim.names.content or ()
            }
        for name, holder in claim.holder_by_partition.items():
            try:
                has_changed |= holder.refresh()
            except StorageFailed as exc:
                self._report(PartitionRef(claim.uid, name), str(exc))
                has_changed = True
        return has_changed

    def _holder(self, partition: PartitionRef) -> DirectoryCache[BoundPartition]:
        folder = self._layout.partition(partition.claim_uid, partition.name)
        return DirectoryCache(folder, read=lambda: self._read(partition), clock=self._clock)

    def _read(self, partition: PartitionRef) -> BoundPartition | None:
        try:
            binding = self._reader.binding(partition.claim_uid, partition.name)
        except BindingUnusable as exc:
            self._report(partition, str(exc))
            return None
        self._unusable.end(partition)
        return None if binding is None or binding.home is not None else BoundPartition(partition=partition, binding=binding)

    def _report(self, what: ClaimUid | PartitionRef, error: str) -> None:
        if self._unusable.begins(what, error):
            name = what.name if isinstance(what, PartitionRef) else None
            _log.warning("binding unusable", claim_uid=_claim_of(what), partition=name, error=error)


class _Claim:
    """A claim's partitions: their names, and who holds each."""

    def __init__(self, uid: ClaimUid, names: DirectoryCache[list[PartitionName]]) -> None:
        self.uid = uid
        self.names = names
        self.holder_by_partition: dict[PartitionName, DirectoryCache[BoundPartition]] = {}


def _claim_of(what: ClaimUid | PartitionRef) -> ClaimUid:
    return what.claim_uid if isinstance(what, PartitionRef) else what
