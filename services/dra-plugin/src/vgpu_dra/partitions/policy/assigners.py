"""Chooses the assigner of a claim."""

from collections.abc import Sequence

from vgpu_dra.partitions.policy.assigner import GrantedShares, PartitionAssigner, PrepareMode
from vgpu_dra.partitions.policy.eager import Eager
from vgpu_dra.partitions.policy.lazy import Lazy
from vgpu_state.claims import ClaimRecord, Enforcement, PodRef
from vgpu_state.errors import PreconditionFailed
from vgpu_state.ids import ContainerName

LAZY: PartitionAssigner = Lazy()
EAGER: PartitionAssigner = Eager()


def assigner_for(assignment: PrepareMode) -> PartitionAssigner:
    """The assigner of a claim that is about to be prepared."""
    return LAZY if assignment.reason is None else EAGER


def assigner_of(record: ClaimRecord) -> PartitionAssigner:
    """The assigner of a claim that has a record. It never changes."""
    return LAZY if record.eager is None else EAGER


def assigner_among(pod: PodRef, container: ContainerName, granted: Sequence[GrantedShares]) -> PartitionAssigner:
    """Returns the rules, lazy or eager, by which a container gets its partition. All its claims must agree on them.

    Raises:
        PreconditionFailed: some of the claims are lazy and some eager, only some are memory-only, or their compatibility
            modes differ.
    """
    if len({claim.record.mode for claim in granted}) > 1:
        claims = ", ".join(f"{claim.record.claim} ({claim.record.mode})" for claim in granted)
        raise PreconditionFailed(
            f"container {container} of pod {pod} mixes claims prepared with NRI (lazy) and without (eager): {claims}; delete the "
            "pod, so that all of them are prepared again"
        )
    if len({claim.record.enforcement is Enforcement.DRIVER for claim in granted}) > 1:
        claims = ", ".join(str(claim.record.claim) for claim in granted)
        raise PreconditionFailed(
            f"container {container} of pod {pod} mixes memory-only shares with others: {claims}; use one class for all of them"
        )
    if len({claim.record.compatibility for claim in granted}) > 1:
        claims = ", ".join(str(claim.record.claim) for claim in granted)
        raise PreconditionFailed(
            f"container {container} of pod {pod} uses claims with different process tracking modes: {claims}; delete the pods of "
            "the older claim, so that it is prepared again"
        )
    return assigner_of(granted[0].record)
