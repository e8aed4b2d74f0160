"""Arguments and results of the operations on partitions."""

from dataclasses import dataclass

from vgpu_dra.partitions.policy.create_check import ContainerFacts
from vgpu_state.container_abi import Mount
from vgpu_state.ids import ClaimUid, ContainerName, PartitionName, PodUid, RuntimeId


@dataclass(frozen=True, slots=True, kw_only=True)
class AssignedPartition:
    """A container's partition, and the mounts and environment that the runtime must add to the container.

    `start_hook` is the path in the container of an OCI startContainer hook, or empty.
    """

    claim_uid: ClaimUid
    partition: PartitionName
    mounts: tuple[Mount, ...]
    env: tuple[tuple[str, str], ...]
    is_new: bool
    start_hook: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class ListedContainer:
    """A live vGPU container that the runtime lists at Synchronize. `facts` is None if its grants are malformed.

    `pid` is 0 if the container has not started.
    """

    runtime_id: RuntimeId
    facts: ContainerFacts | None
    pid: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class Registrant:
    """A container that registers, as identified by the kernel. Only the name `container` is self-reported, and "" if unknown."""

    runtime_id: RuntimeId
    pod_uid: PodUid
    pid: int
    container: ContainerName


@dataclass(frozen=True, slots=True, kw_only=True)
class SynchronizeResult:
    """What Synchronize found.

    `unbound` containers run without a binding. `drifted` ones have other limits or mounts than they were given.
    `unchecked` ones cannot be compared, because their GPU is unknown, their claim is quarantined, or the disk failed.
    """

    unbound: tuple[RuntimeId, ...]
    drifted: tuple[RuntimeId, ...]
    released: tuple[RuntimeId, ...]
    unchecked: tuple[RuntimeId, ...] = ()
