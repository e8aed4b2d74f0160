"""Reads the allocations of this node's GPUs from the claims/ tree alone, which also works while our services are down."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from pathlib import PurePosixPath

from vgpu_kubectl.model.cluster import Cluster, Gpu, GpuHolder, merge_extensions, unsized_percent
from vgpu_kubectl.model.documents import gpu_number, is_whole_gpu
from vgpu_kubectl.model.pod_parts import ContainerGpu, GpuAmount, as_addition, with_additions
from vgpu_kubectl.model.use import total
from vgpu_kubectl.transport.errors import ApiFailed
from vgpu_state import driver
from vgpu_state.claims import Binding, ClaimRecord, HolderState, PreparedResult, PreparedVgpu
from vgpu_state.errors import StorageFailed, VgpuError
from vgpu_state.layout import Layout
from vgpu_state.objects.extensions import ExtensionState
from vgpu_state.reader import ClaimsReader


@dataclass(frozen=True, slots=True, kw_only=True)
class KnownClaim:
    """A claim with the containers that hold its partitions now."""

    record: ClaimRecord
    holders: tuple[Binding, ...]


def read_claims(manager_dir: PurePosixPath) -> tuple[list[KnownClaim], list[str]]:
    """Returns the claims of this node, and a sentence for each that cannot be read.

    Raises:
        ApiFailed: the tree cannot be read at all.
    """
    reader = ClaimsReader(Layout(manager_dir))
    claims, faults = [], []
    try:
        uids = reader.claim_uids()
    except StorageFailed as failure:
        raise ApiFailed(f"{failure}; run it as root on a GPU node") from failure
    for uid in uids:
        try:
            record = reader.record(uid)
            bindings = [reader.binding(uid, partition) for partition in reader.partitions(uid)]
        except VgpuError as fault:
            faults.append(f"Claim {uid} cannot be read: {fault}.")
            continue
        if record is not None:
            holders = tuple(binding for binding in bindings if binding is not None and binding.state is HolderState.CREATED)
            claims.append(KnownClaim(record=record, holders=holders))
    return claims, faults


def cluster_of(claims: Iterable[KnownClaim], gpus: Iterable[Gpu] = ()) -> Cluster:
    """Returns the GPUs that have claims. The tree does not record their size.

    The device `admin` does not have a GPU's number in its name. Its claims are shown on `gpus`, and on those with other claims.
    """
    results = [(claim, result) for claim in claims if not claim.record.is_hotplug for result in claim.record.results]
    numbers = {gpu.uuid: gpu.number for gpu in gpus}
    numbers |= {result.gpu_uuid: gpu_number(result.device) or 0 for _, result in results if result.device != driver.ADMIN_DEVICE}
    by_gpu: defaultdict[tuple[str, int, str], list[GpuHolder]] = defaultdict(list)
    for claim, result in results:
        if result.gpu_uuid in numbers:
            number = gpu_number(result.device)
            place = str(result.pool), numbers[result.gpu_uuid] if number is None else number, str(result.gpu_uuid)
            by_gpu[place].append(_holder(claim, result))
    return Cluster(
        gpus=tuple(
            Gpu(node=node, number=number, uuid=uuid, model="", memory_bytes=0, holders=merge_extensions(holders))
            for (node, number, uuid), holders in sorted(by_gpu.items())
        )
    )


def with_holders(gpus: Iterable[Gpu], known: Cluster) -> Cluster:
    """Returns the GPUs with the claims from `known` added to those of running containers, such as one that waits for its pod."""
    claimed = {gpu.uuid: gpu.holders for gpu in known.gpus}
    joined = []
    for gpu in gpus:
        admins = {claim for holder in claimed.get(gpu.uuid, ()) if holder.has_admin_access for claim in holder.claims}
        monitored = [replace(holder, has_admin_access=holder.claims <= admins) for holder in gpu.holders]
        monitored = [_with_reserved_cores(holder, claimed.get(gpu.uuid, ())) for holder in monitored]
        running = _with_extended(monitored, claimed.get(gpu.uuid, ()))
        shown = {claim for holder in running for claim in holder.claims}
        others = [holder for holder in claimed.get(gpu.uuid, ()) if not holder.claims & shown]
        whole = [replace(holder, memory_bytes=gpu.memory_bytes) if is_whole_gpu(holder.device) else holder for holder in others]
        joined.append(replace(gpu, holders=(*running, *whole)))
    return Cluster(gpus=tuple(joined))


def parts_in(claims: Iterable[KnownClaim], *, pod: str) -> Iterator[ContainerGpu]:
    """Yields the allocations of the containers of a pod ("namespace/name"), including extensions."""
    own: list[ContainerGpu] = []
    added = []
    for claim in claims:
        shares, extension = claim.record.vgpu_by_key(), claim.record.extension
        for binding in claim.holders:
            if str(binding.pod) == pod and not claim.record.is_hotplug:
                own += (_part(claim, binding.container, shares[key]) for key in binding.grants if key in shares)
        if extension and str(extension.target.pod) == pod and extension.state is not ExtensionState.ORPHANED:
            added.append(as_addition(_part(claim, extension.target.container, claim.record.vgpus[0])))
    yield from with_additions(own, added)


def _with_reserved_cores(monitored: GpuHolder, recorded: Iterable[GpuHolder]) -> GpuHolder:
    """Takes the cores of a share without a compute limit from the records: the monitor reports only limits."""
    if monitored.cores_percent:
        return monitored
    own = (holder for holder in recorded if holder.claims & monitored.claims and holder.device == monitored.device)
    return replace(monitored, cores_percent=sum(holder.cores_percent for holder in own))


def _with_extended(monitored: Sequence[GpuHolder], recorded: Iterable[GpuHolder]) -> Sequence[GpuHolder]:
    """Takes the amounts of extended holders from the records: during a shrink, more is allocated than the monitor's limit."""
    for holder in recorded:
        if holder.extensions and (same := [candidate for candidate in monitored if candidate.claims & holder.claims]):
            memory, compute = (
                total(match.memory_used_bytes for match in same),
                total(match.compute_used_percent for match in same),
            )
            maximum = max((match.memory_max_bytes for match in same if match.memory_max_bytes), default=None)
            merged = replace(holder, memory_used_bytes=memory, compute_used_percent=compute, memory_max_bytes=maximum)
            monitored = [*(candidate for candidate in monitored if candidate not in same), merged]
    return monitored


def _part(claim: KnownClaim, container: str, share: PreparedVgpu) -> ContainerGpu:
    return ContainerGpu(
        container=container,
        node=share.pool,
        device=share.device,
        claims=(claim.record.claim.name,),
        requests=(share.request,),
        given=GpuAmount(memory_bytes=share.consumed.memory_bytes, cores_percent=share.consumed.cores_percent),
    )


def _holder(claim: KnownClaim, result: PreparedResult) -> GpuHolder:
    memory, cores, pods = 0, unsized_percent(result.device), [binding.pod.name for binding in claim.holders]
    if isinstance(result, PreparedVgpu):
        memory, cores = result.consumed.memory_bytes, result.consumed.cores_percent
        pods = [binding.pod.name for binding in claim.holders if result.grant.key in binding.grants]
    if extension := claim.record.extension:
        pods = [extension.target.pod.name]
    return GpuHolder(
        namespace=claim.record.claim.namespace,
        claim=claim.record.claim.name,
        pods=tuple(dict.fromkeys(pods)),
        device=result.device,
        memory_bytes=memory,
        cores_percent=cores,
        has_admin_access=not result.occupies,
        extensions=(claim.record.claim.name,) if extension else (),
    )
