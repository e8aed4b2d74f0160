"""Computes each container's memory limit on each GPU from the claims' records, and attributes the GPU's processes. Pure.

The limits do not come from the limits files: a shrink lowers those before the container has freed its memory.
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from vgpu_daemon.kernel.cgroup import ContainerCgroup
from vgpu_dra.partitions.policy import eager
from vgpu_dra.partitions.policy.assigner import GrantedShares
from vgpu_dra.partitions.policy.limits import slot_on
from vgpu_dra.partitions.policy.maximum import Maximum, maximum_on
from vgpu_dra.settings import Ratios
from vgpu_gpus.inventory import Gpu
from vgpu_gpus.use import GpuMemory
from vgpu_state.claims import Binding, ClaimRecord, ClaimState, PodRef
from vgpu_state.ids import ClaimUid, GpuUuid, PartitionName, PodUid, RuntimeId
from vgpu_state.objects import overruns
from vgpu_state.objects.extensions import ExtensionState, Target

SMALL_TOLERANCE_BYTES = 64 << 20
"""Replaces the tolerance of overruns in reports, once the excess within that tolerance leaves shares without memory."""

_Bindings = Mapping[tuple[ClaimUid, PartitionName], Binding]
_Processes = list[int | None]  # the memory of each process; None if NVML omits it


@dataclass(frozen=True, slots=True, kw_only=True)
class Sample:
    """One GPU's memory usage. `containers` has only the processes that are known to run in a container, by PID."""

    gpu: Gpu
    memory: GpuMemory
    containers: Mapping[int, ContainerCgroup]


@dataclass(frozen=True, slots=True, kw_only=True)
class ShareUsage:
    """A container's shares of one GPU, and its usage there.

    `binding` is None for the containers of an eager claim's pod that have not registered, which count as one. `container` is ""
    if the name is unknown. `resident_bytes` is the part of `share_bytes` that may be on the GPU; the rest is oversubscribed.
    `used_bytes` is None if NVML omits the memory of a process.
    """

    pod: PodRef
    container: str
    binding: Binding | None
    share_bytes: int
    resident_bytes: int
    used_bytes: int | None
    maximum: Maximum = field(default_factory=Maximum)

    @property
    def identity(self) -> RuntimeId | PodUid:
        """Identifies the container between polls. A restarted container has another identity."""
        return self.pod.uid if self.binding is None else self.binding.runtime_id

    @property
    def allowed_bytes(self) -> int:
        """The usage that is no overrun. A borrower may be above its current limit, which can fall at any time."""
        return max(self.resident_bytes, self.maximum.usable_bytes)

    @property
    def excess_bytes(self) -> int:
        return max((self.used_bytes or 0) - self.allowed_bytes, 0)

    def log_keys(self, gpu_uuid: GpuUuid) -> dict[str, str | None]:
        return {
            "namespace": self.pod.namespace,
            "pod": self.pod.name,
            "pod_uid": self.pod.uid,
            "container": self.container,
            "container_id": None if self.binding is None else self.binding.runtime_id,
            "device": gpu_uuid,
        }

    def exceeds(self, limit_bytes: int) -> bool:
        """Returns whether the usage is known to exceed this limit by more than the tolerance."""
        return self.used_bytes is not None and overruns.is_overrun(used_bytes=self.used_bytes, limit_bytes=limit_bytes)


@dataclass(frozen=True, slots=True, kw_only=True)
class GpuUsage:
    """The shares of one GPU, also those of containers that have exited.

    `unallocated_bytes` is the physical memory that belongs to no share. `is_certain`: all limits are known, and NVML's figures
    are complete and consistent. `outside_bytes` is the memory of the processes that have no share, or 0 if that is uncertain.
    `unattributed_bytes` is the GPU's usage minus that of its processes. It is negative if NVML counts shared memory twice.
    """

    gpu: Gpu
    shares: tuple[ShareUsage, ...]
    unallocated_bytes: int
    is_certain: bool
    outside_bytes: int = 0
    unattributed_bytes: int = 0

    @property
    def spare_bytes(self) -> int:
        """The memory that overruns can take before a share lacks it."""
        return max(self.unallocated_bytes - self.outside_bytes, 0)

    @property
    def tolerance_bytes(self) -> int:
        """By how much a container may exceed its limit without being reported."""
        tolerated_bytes = sum(share.excess_bytes for share in self.shares if not share.exceeds(share.allowed_bytes))
        return SMALL_TOLERANCE_BYTES if self.is_certain and tolerated_bytes > self.spare_bytes else overruns.TOLERANCE_BYTES

    def overrunning(self) -> list[ShareUsage]:
        """Returns the shares that exceed their allowed usage by more than the tolerance."""
        tolerance_bytes = self.tolerance_bytes
        return [share for share in self.shares if share.excess_bytes > tolerance_bytes]


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeClaims:
    """A copy of the ledger. A quarantined claim has no record, so its shares are unknown."""

    records: Collection[ClaimRecord]
    bindings: _Bindings
    ratios: Ratios
    has_quarantined: bool
    lends_memory: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class _Partition:
    pod: PodRef
    container: str
    binding: Binding | None
    granted: Sequence[GrantedShares]
    is_eager: bool


_Limited = tuple[_Partition, tuple[int, int], Maximum]  # with the results of `_limits` and `_maximum`


def shared_gpus(records: Iterable[ClaimRecord]) -> set[GpuUuid]:
    """Returns the GPUs that have a share."""
    return {share.gpu_uuid for record in records for share in record.vgpus if share.occupies}


class NodeLimits:
    """The limits of all containers under one state of the claims. It computes each GPU's once, for any number of polls."""

    def __init__(self, claims: NodeClaims) -> None:
        self.claims = claims
        self._partitions: defaultdict[GpuUuid, list[_Partition]] = defaultdict(list)
        for partition in (*_lazy_partitions(claims), *_eager_partitions(claims)):
            for gpu_uuid in {share.gpu_uuid for granted in partition.granted for share in granted.shares}:
                self._partitions[gpu_uuid].append(partition)
        self._by_gpu: dict[Gpu, tuple[list[_Limited], int]] = {}

    def measure(self, sample: Sample) -> GpuUsage:
        """Returns the usage of the sampled GPU."""
        gpu, claims = sample.gpu, self.claims
        if gpu not in self._by_gpu:
            limited = [
                (partition, _limits(gpu, partition.granted, claims.ratios), _maximum(gpu, partition.granted, claims))
                for partition in self._partitions[gpu.uuid]
            ]
            self._by_gpu[gpu] = limited, _unallocated_bytes(gpu, claims)
        limited, unallocated_bytes = self._by_gpu[gpu]
        shares = tuple(_share_usages(sample, limited, claims))
        is_certain = _is_consistent(sample) and not claims.has_quarantined
        of_processes = sum(used or 0 for used in sample.memory.bytes_by_pid.values())
        return GpuUsage(
            gpu=gpu,
            shares=shares,
            unallocated_bytes=unallocated_bytes,
            is_certain=is_certain,
            outside_bytes=of_processes - sum(share.used_bytes or 0 for share in shares) if is_certain else 0,
            unattributed_bytes=0 if sample.memory.used_bytes is None else sample.memory.used_bytes - of_processes,
        )


def outside_bytes_by_pod(sample: Sample, usage: GpuUsage) -> Counter[PodUid]:
    """Returns the memory of each pod's containers that have no share of the GPU."""
    by_pod: Counter[PodUid] = Counter()
    for pid, place in sample.containers.items():
        by_pod[place.pod_uid] += sample.memory.bytes_by_pid[pid] or 0
    for share in usage.shares:
        by_pod[share.pod.uid] -= share.used_bytes or 0
    return +by_pod


def _lazy_partitions(claims: NodeClaims) -> Iterator[_Partition]:
    """Omits a container if one of its claims has no record. An extension counts in every state, until it is unprepared."""
    by_key = {
        share.grant.key: GrantedShares(record=record, results=(share,))
        for record in claims.records
        if record.eager is None
        for share in record.vgpus
    }
    extensions: defaultdict[Target, list[GrantedShares]] = defaultdict(list)
    for record in claims.records:
        if record.extension is not None:
            extensions[record.extension.target].append(GrantedShares(record=record, results=record.vgpus))
    for binding in claims.bindings.values():
        if binding.home is None and all(key in by_key for key in binding.grants):
            added = extensions.get(Target(pod=binding.pod, container=binding.container), ())
            granted = (*(by_key[key] for key in binding.grants), *added)
            yield _Partition(pod=binding.pod, container=binding.container, binding=binding, granted=granted, is_eager=False)


def _eager_partitions(claims: NodeClaims) -> Iterator[_Partition]:
    for record in claims.records:
        for partition in record.eager_partitions:
            yield _Partition(
                pod=eager.assignment_of(record).pod,
                container=partition.sole_container,
                binding=claims.bindings.get((record.claim.uid, partition.name)),
                granted=(GrantedShares(record=record, results=eager.partition_results(record, partition)),),
                is_eager=True,
            )


def _share_usages(sample: Sample, partitions: Iterable[_Limited], claims: NodeClaims) -> Iterator[ShareUsage]:
    processes: defaultdict[tuple[PodUid, RuntimeId | None], _Processes] = defaultdict(list)
    for pid, place in sample.containers.items():
        processes[place.pod_uid, place.container_id].append(sample.memory.bytes_by_pid[pid])
    # An eager partition's binding can name a container that has exited: its successor is recorded only if it registers.
    unregistered: defaultdict[PodRef, list[_Partition]] = defaultdict(list)
    for partition, (share_bytes, resident_bytes), maximum in partitions:
        binding = partition.binding
        own = [] if binding is None else processes.pop((binding.pod.uid, binding.runtime_id), [])
        if binding is not None and (own or not partition.is_eager):
            yield ShareUsage(
                pod=binding.pod,
                container=binding.container,
                binding=binding,
                share_bytes=share_bytes,
                resident_bytes=resident_bytes,
                used_bytes=_total(own),
                maximum=maximum,
            )
        else:
            unregistered[partition.pod].append(partition)
    for pod, pod_partitions in unregistered.items():
        of_pod = [granted for part in pod_partitions for granted in part.granted]
        share_bytes, resident_bytes = _limits(sample.gpu, of_pod, claims.ratios)
        yield ShareUsage(
            pod=pod,
            container=pod_partitions[0].container if len(pod_partitions) == 1 else "",
            binding=None,
            share_bytes=share_bytes,
            resident_bytes=resident_bytes,
            used_bytes=_total([used for (pod_uid, _), own in processes.items() if pod_uid == pod.uid for used in own]),
            maximum=_maximum(sample.gpu, of_pod, claims),
        )


def _limits(gpu: Gpu, granted: Iterable[GrantedShares], ratios: Ratios) -> tuple[int, int]:
    """Returns the sum of the shares on this GPU, and its resident part."""
    slot = slot_on(gpu, granted, ratios=ratios)
    return (0, 0) if slot is None else (slot.memory_bytes, slot.real_memory_bytes)


def _maximum(gpu: Gpu, granted: Iterable[GrantedShares], claims: NodeClaims) -> Maximum:
    return maximum_on(gpu.uuid, granted, ratios=claims.ratios, lends_memory=claims.lends_memory)


def _unallocated_bytes(gpu: Gpu, claims: NodeClaims) -> int:
    in_force = (
        GrantedShares(record=record, results=record.vgpus)
        for record in claims.records
        if record.state is ClaimState.PREPARED
        and not record.is_stale
        and (record.extension is None or record.extension.state is ExtensionState.ACTIVE)
    )
    return max(gpu.allocatable_bytes - _limits(gpu, in_force, claims.ratios)[1], 0)


def _is_consistent(sample: Sample) -> bool:
    """Returns whether NVML's figures are complete, and the processes' memory does not exceed the GPU's total usage.

    It can exceed that if NVML counts shared memory, as from CUDA IPC, once for each process.
    """
    total, used = _total(list(sample.memory.bytes_by_pid.values())), sample.memory.used_bytes
    return sample.gpu.memory_bytes > 0 and total is not None and used is not None and total <= used


def _total(processes: _Processes) -> int | None:
    return None if None in processes else sum(used or 0 for used in processes)
