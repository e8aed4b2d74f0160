"""How a container gets its partition: one interface with two implementations, `lazy` (with NRI) and `eager` (without). Pure.

Code that must treat lazy and eager claims differently calls this interface. There are two exceptions: `partitions.registration`
is for eager claims only, and only eager claims have `ClaimRecord.eager_partitions` and `eager_pod`.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import Protocol

from vgpu_dra.settings import NodeSettings, Ratios
from vgpu_gpus.edits import Edits
from vgpu_gpus.inventory import Inventory
from vgpu_kube.pods.claims import ConsumerPod
from vgpu_state.claims import Binding, ClaimRecord, EagerReason, PodRef, PreparedHotplug, PreparedVgpu
from vgpu_state.files.vgpu_config import Limits
from vgpu_state.ids import ClaimUid, ContainerName, PartitionName, RegisterUuid


@dataclass(frozen=True, slots=True, kw_only=True)
class PrepareMode:
    """How to prepare a claim: lazily if `reason` is None, otherwise eagerly, for that reason and for these pods."""

    reason: EagerReason | None = None
    pods: tuple[ConsumerPod, ...] = ()


THROUGH_NRI = PrepareMode()


@dataclass(frozen=True, slots=True, kw_only=True)
class GrantedShares:
    """The shares of one claim that a container was given."""

    record: ClaimRecord
    results: tuple[PreparedVgpu, ...]

    @property
    def shares(self) -> tuple[PreparedVgpu, ...]:
        """The results that have a GPU: all but the hotplug device."""
        return tuple(result for result in self.results if not isinstance(result, PreparedHotplug))


def granted_shares(records: Iterable[ClaimRecord], binding: Binding) -> tuple[GrantedShares, ...]:
    """Returns the shares of these claims that a container holds, by claim."""
    by_claim = [
        GrantedShares(record=record, results=tuple(share for share in record.vgpus if share.grant.key in binding.grants))
        for record in records
    ]
    return tuple(claim for claim in by_claim if claim.results)


@dataclass(frozen=True, slots=True, kw_only=True)
class PartitionLocation:
    """Where a container's partition is, by claim and name, and what the runtime must add to the container."""

    claim_uid: ClaimUid
    name: PartitionName
    adjustment: Edits


class PartitionAssigner(Protocol):
    """A strategy for giving containers their partitions. A claim keeps its strategy from Prepare to Unprepare."""

    @property
    def keeps_directory(self) -> bool:
        """Whether a partition's directory exists from Prepare to Unprepare, rather than only as long as its container."""

    def at_prepare(self, record: ClaimRecord, assignment: PrepareMode, *, mint: Callable[[], RegisterUuid]) -> ClaimRecord:
        """The claim's record, with the partitions that Prepare must make.

        Raises:
            PreconditionFailed: the pods use the claim in a way that works only with NRI. The message says what to change.
        """

    def at_device(self, record: ClaimRecord, result: PreparedVgpu, *, settings: NodeSettings) -> Edits:
        """What the CDI file adds to each container that is given this share, beside the library, the grant and the device."""

    def at_create(
        self, pod: PodRef, container: ContainerName, granted: Sequence[GrantedShares], *, settings: NodeSettings
    ) -> PartitionLocation:
        """Where the partition of a container with these shares is. `granted` is sorted by claim uid.

        Raises:
            PreconditionFailed: one container cannot have these shares together, or this container cannot have them.
        """

    def limits(self, holder: Binding, granted: Sequence[GrantedShares], *, inventory: Inventory, ratios: Ratios) -> Limits:
        """The content of the partition's limits file, for the GPUs that the node has now.

        Raises:
            PreconditionFailed: a GPU is gone, or has been put into MIG mode.
        """
