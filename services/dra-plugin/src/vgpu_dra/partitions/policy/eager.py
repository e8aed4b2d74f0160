"""Claims prepared without NRI: their partitions are made at Prepare.

The pod's specification shows which container uses which request. Containers that use the same request share a partition, and hold
it one at a time. The CDI file mounts it. A container becomes its holder by registering, or when NRI reports it later.
"""

from collections.abc import Callable, Collection, Sequence
from dataclasses import replace

from vgpu_dra.partitions.policy.assigner import GrantedShares, PartitionLocation, PrepareMode
from vgpu_dra.partitions.policy.lazy import partition_edits, poison_mount_edits
from vgpu_dra.partitions.policy.limits import LimitsOwner, container_limits
from vgpu_dra.settings import NodeSettings, Ratios
from vgpu_gpus.edits import Edits
from vgpu_gpus.inventory import Inventory
from vgpu_kube.pods import shared_partitions
from vgpu_kube.pods.shared_partitions import Component, PartitionsRejected
from vgpu_state import ids
from vgpu_state.claims import (
    Binding,
    ClaimRecord,
    EagerAssignment,
    EagerContainer,
    EagerPartition,
    PodRef,
    PreparedVgpu,
)
from vgpu_state.container_abi import CompatibilityMode
from vgpu_state.errors import PreconditionFailed
from vgpu_state.files.vgpu_config import Limits
from vgpu_state.ids import ContainerName, PodUid, RegisterUuid


class Eager:
    """Creates partitions at Prepare. A container that does not match them is rejected."""

    keeps_directory = True

    def at_prepare(self, record: ClaimRecord, assignment: PrepareMode, *, mint: Callable[[], RegisterUuid]) -> ClaimRecord:
        """The record with a partition for each group of containers that are joined by common requests."""
        if assignment.reason is None:
            raise ValueError("an eager claim requires a reason")
        requests = {ids.main_request(result.request) for result in record.vgpus}
        plan = shared_partitions.plan_partitions(record.claim, requests, assignment.pods)
        if isinstance(plan, PartitionsRejected):
            raise PreconditionFailed(plan.reasons[0])
        registers = record.compatibility is CompatibilityMode.CLIENT
        partitions = tuple(_partition(plan.pod, component, mint() if registers else None) for component in plan.components)
        return replace(record, eager=EagerAssignment(reason=assignment.reason, pod=plan.pod, partitions=partitions))

    def at_device(self, record: ClaimRecord, result: PreparedVgpu, *, settings: NodeSettings) -> Edits:
        """The mounts of the share's partition; the poison mount for a request that no container refers to."""
        partition = assignment_of(record).partition_of(result.request)
        if partition is None:
            return poison_mount_edits(record, host=settings.host)
        return partition_edits(record.claim.uid, partition.name, _owner(record, partition), settings=settings)

    def at_create(
        self, pod: PodRef, container: ContainerName, granted: Sequence[GrantedShares], *, settings: NodeSettings
    ) -> PartitionLocation:
        """The partition that was made for the container at Prepare. The runtime adds nothing: the CDI file has mounted it."""
        del settings
        who = f"container {container} of pod {pod}"
        if len(granted) > 1:
            names = " and ".join(str(claim.record.claim) for claim in granted)
            raise PreconditionFailed(
                f"{who} uses claims {names}, which were prepared without NRI, where a container can use only one vGPU claim; "
                "use one claim with several requests"
            )
        record, results = granted[0].record, granted[0].results
        partition = assignment_of(record).partition_of(results[0].request)
        is_single_partition = all(assignment_of(record).partition_of(result.request) is partition for result in results)
        if partition is None or not is_single_partition or not is_candidate(record, partition, pod.uid, container):
            raise PreconditionFailed(
                f"{who} has request {results[0].request} of claim {record.claim}, whose partition was created without NRI for "
                f"{candidates(record, partition)}; use a separate claim for this container"
            )
        return PartitionLocation(claim_uid=record.claim.uid, name=partition.name, adjustment=Edits())

    def limits(self, holder: Binding, granted: Sequence[GrantedShares], *, inventory: Inventory, ratios: Ratios) -> Limits:
        """The sum of all shares of the partition, also of those that its holder does not use."""
        record, results = granted[0].record, granted[0].results
        partition = assignment_of(record).partition_of(results[0].request)
        if partition is None:
            raise PreconditionFailed(
                f"{holder}: request {results[0].request} of claim {record.claim} has no partition; delete the pod"
            )
        return partition_limits(record, partition, inventory=inventory, ratios=ratios)


def partition_limits(record: ClaimRecord, partition: EagerPartition, *, inventory: Inventory, ratios: Ratios) -> Limits:
    """The content of the limits file of an eager partition.

    Raises:
        PreconditionFailed: as for `container_limits`.
    """
    granted = GrantedShares(record=record, results=partition_results(record, partition))
    return container_limits((granted,), holder=_owner(record, partition), inventory=inventory, ratios=ratios)


def partition_results(record: ClaimRecord, partition: EagerPartition) -> tuple[PreparedVgpu, ...]:
    """The shares that belong to a partition."""
    return tuple(result for result in record.vgpus if ids.main_request(result.request) in partition.requests)


def is_candidate(record: ClaimRecord, partition: EagerPartition, pod_uid: PodUid, container: ContainerName) -> bool:
    """Returns whether this container may hold the partition. `container` is "" if the container did not report its name."""
    return pod_uid == assignment_of(record).pod.uid and container in {"", *(container.name for container in partition.containers)}


def candidates(record: ClaimRecord, partition: EagerPartition | None) -> str:
    """Names the containers that the partition was created for, for an error message."""
    if partition is None:
        return "no container"
    return f"{', '.join(container.name for container in partition.containers)} of pod {assignment_of(record).pod}"


def check_sole_claim(record: ClaimRecord, assignment: PrepareMode, *, others: Collection[ClaimRecord]) -> None:
    """Checks that no container of the eager claim's pods uses another vGPU claim too.

    Raises:
        PreconditionFailed: a container uses two. The message names the container and both claims.
    """
    sharing = [other.claim for other in others if other.vgpus and other.claim.name != record.claim.name]
    shared = {(other.namespace, other.name): other for other in sharing}
    for pod in assignment.pods:
        for container in pod.containers:
            for name in container.claims:
                if (other := shared.get((pod.pod.namespace, name))) is not None:
                    who = f"container {container.name} of pod {pod.pod}"
                    raise PreconditionFailed(shared_partitions.several_claims(record.claim, other, who=who))


def _owner(record: ClaimRecord, partition: EagerPartition) -> LimitsOwner:
    pod = assignment_of(record).pod
    return LimitsOwner(pod=pod, container=partition.sole_container, register_uuid=partition.register_uuid or "")


def _partition(pod: PodRef, component: Component, register_uuid: RegisterUuid | None) -> EagerPartition:
    return EagerPartition(
        name=shared_partitions.component_key(pod.uid, component),
        containers=tuple(EagerContainer(name=container.name, kind=container.kind) for container in component.containers),
        requests=component.requests,
        register_uuid=register_uuid,
    )


def assignment_of(record: ClaimRecord) -> EagerAssignment:
    """The partitions of an eager claim, and their pod. Only for eager claims."""
    if record.eager is None:
        raise ValueError(f"the partitions of claim {record.claim} were not created at Prepare")
    return record.eager
