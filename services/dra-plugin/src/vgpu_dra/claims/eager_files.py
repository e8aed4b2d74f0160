"""Computes the limits of an eager claim's partitions, which are created at Prepare, and restores their files."""

from vgpu_dra.partitions.holders import PartitionHolders
from vgpu_dra.partitions.node import NodeFacts
from vgpu_dra.partitions.policy import eager
from vgpu_dra.tree.files import ClaimsTree
from vgpu_dra.tree.ledger import Ledger
from vgpu_gpus.inventory import Inventory
from vgpu_state.claims import ClaimRecord
from vgpu_state.files import vgpu_config
from vgpu_state.ids import PartitionName


class EagerFiles:
    """Maintains the partition files of eager claims. The caller must hold the claim's lock."""

    def __init__(self, *, ledger: Ledger, files: ClaimsTree, node: NodeFacts, holders: PartitionHolders) -> None:
        self._ledger = ledger
        self._files = files
        self._node = node
        self._holders = holders

    def limits(self, record: ClaimRecord, inventory: Inventory) -> dict[PartitionName, bytes]:
        """The limits of each eager partition."""
        settings = self._node.settings
        return {
            partition.name: vgpu_config.encode_limits(
                eager.partition_limits(record, partition, inventory=inventory, ratios=settings.ratios),
                shares_loads=settings.shares_loads,
            )
            for partition in record.eager_partitions
        }

    def restore(self, record: ClaimRecord, limits: dict[PartitionName, bytes]) -> bool:
        """Writes the partitions that are missing or differ. Returns whether there were any."""
        uid, bindings, has_restored = record.claim.uid, self._ledger.bindings(record.claim.uid), False
        for name, wanted in limits.items():
            on_disk, holder = self._files.read_limits(uid, name), bindings.get(name)
            if on_disk is None:
                self._files.make_partition(uid, name, limits=wanted, binding=holder)
            # Rewrite the limits only while no live container reads them. Without NRI, a holder's exit is not reported, so its
            # liveness is checked here.
            elif on_disk != wanted and (holder is None or not self._holders.is_live(holder)):
                self._files.write_limits(uid, name, wanted)
            else:
                continue
            has_restored = True
        self.ensure_spares(record)
        return has_restored

    def ensure_spares(self, record: ClaimRecord) -> None:
        """Reserves disk space in each partition, so that a container can register even when the disk is full."""
        for partition in record.eager_partitions:
            if partition.register_uuid:
                self._files.ensure_spares(record.claim.uid, partition.name)
