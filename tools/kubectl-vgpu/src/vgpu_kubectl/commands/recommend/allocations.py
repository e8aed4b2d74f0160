"""Finds what each running container holds of a GPU, and assesses it by its usage. Pure."""

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.extension import target_of_claim
from vgpu_kube.fields import claim_names
from vgpu_kubectl.advice.fractions import find_fraction
from vgpu_kubectl.advice.peaks import has_init_on_gpu
from vgpu_kubectl.commands.recommend.findings import Need, assess, assess_idleness, assess_whole_gpu
from vgpu_kubectl.extensions.target import Share, Target, containers_of, pod_state, read_targets
from vgpu_kubectl.model import pod_parts
from vgpu_kubectl.model.cluster import WHOLE_PERCENT
from vgpu_kubectl.model.documents import gpu_number
from vgpu_kubectl.model.objects import plugin_resources
from vgpu_kubectl.model.pod_parts import ContainerGpu
from vgpu_kubectl.model.sizes import ZERO, Size, gpu_bytes_of
from vgpu_kubectl.model.use import usage_of
from vgpu_state.usage import DeviceUsage, NodeUsage, PhysicalGpuUsage


class Kind(StrEnum):
    """What a container holds. A replica is a whole GPU or MIG device that other containers can use too."""

    SHARE = "share"
    GPU = "gpu"
    MIG = "mig"
    REPLICA = "replica"


@dataclass(frozen=True, slots=True, kw_only=True)
class PodAllocations:
    """A running pod. `targets` are its containers with only shares. `parts` are the devices of its other containers' claims.

    `shared_claims` are the names of its claims that other pods use too.
    """

    pod: Document
    targets: tuple[Target, ...]
    parts: tuple[ContainerGpu, ...]
    shared_claims: frozenset[str]
    has_plugin_devices: bool


# Not frozen, like `GpuHolder`: a large cluster has one for each share.
@dataclass(slots=True, kw_only=True)
class ObservedAllocation:
    """What a running container holds of one GPU. A whole GPU is a `share` of all its memory and compute.

    `has_run_out`: the container's log ends with an out-of-memory error. None unless the log was read.
    `setting` is a clause with the change to an engine's settings that cures that error, if no size does.
    `node_use` is the usage of a share's node. `node_gpus` are all its GPUs, if the user can read its monitor.
    `last_use` is the usage of a share, or that of its last run if the container has exited.
    """

    target: Target
    share: Share
    use: DeviceUsage | None
    need: Need
    kind: Kind = Kind.SHARE
    gpu_bytes: int | None
    has_run_out: bool | None = None
    setting: str = ""
    node_gpus: tuple[PhysicalGpuUsage, ...] = ()
    last_use: DeviceUsage | None = None
    node_use: NodeUsage | None = None
    is_oversubscribed: bool = False

    @property
    def container_key(self) -> tuple[str, str, str]:
        metadata = self.target.pod["metadata"]
        return metadata["namespace"], metadata["name"], self.target.container


def find_pod_allocations(pods: Iterable[Document], claims: Iterable[Document]) -> Iterator[PodAllocations]:
    """Yields the running pods with GPUs. Each pod is read with only its own objects, so that the time stays linear."""
    pods = [pod for pod in pods if fields.has_claims(pod) or plugin_resources.requested(pod)]
    by_name: defaultdict[str, dict[str | None, Document]] = defaultdict(dict)
    extensions: defaultdict[tuple[str, str], list[Document]] = defaultdict(list)
    for claim in claims:
        namespace = claim["metadata"]["namespace"]
        by_name[namespace][claim["metadata"]["name"]] = claim
        if extended := target_of_claim(claim):
            extensions[namespace, extended.pod.name].append(claim)
    holders = {(pod["metadata"]["namespace"], name): pod for pod in pods if extensions for name in claim_names(pod).values()}
    for pod in (pod for pod in pods if pod_state(pod) == "Running"):
        namespace = pod["metadata"]["namespace"]
        added = extensions.get((namespace, pod["metadata"]["name"]), [])
        companions = [holders[key] for extension in added if (key := (namespace, extension["metadata"]["name"])) in holders]
        holding = _holding(pod, by_name[namespace], added, companions)
        if holding.targets or holding.parts or holding.has_plugin_devices:
            yield holding


def observe(
    holding: PodAllocations,
    node: NodeUsage | None,
    *,
    min_observed_s: float,
    is_oversubscribed: Callable[[Document, int], bool],
) -> Iterator[ObservedAllocation]:
    """Yields the pod's allocations with their needs. `node` is the usage of the pod's node, if known."""
    node_use = node or NodeUsage(node="", gpus=(), containers=())
    uid = holding.pod["metadata"]["uid"]
    running = tuple(usage for usage in node_use.containers if usage.pod_uid == uid)
    node = NodeUsage(node=node_use.node, gpus=node_use.gpus, containers=running, unknown=node_use.unknown)
    for target in holding.targets:
        uses = usage_of([node], holding.pod, target.container)
        last_uses = usage_of([node_use], holding.pod, target.container) if node_use.exited else uses
        for share in target.shares:
            use, last_use = uses.get(device := f"vgpu-{share.gpu}"), last_uses.get(device)
            gpu_bytes = gpu_bytes_of(last_use, node.gpus) if last_use else None
            has_managed_memory = is_oversubscribed(holding.pod, share.gpu)
            need = assess(share, use, min_observed_s=min_observed_s, gpu_bytes=gpu_bytes, is_oversubscribed=has_managed_memory)
            if need.size.memory_bytes > share.limit.memory_bytes and find_fraction(holding.pod, target.container):
                need = replace(need, size=replace(need.size, memory_bytes=share.limit.memory_bytes))  # It would fill any share.
            yield ObservedAllocation(
                target=target,
                share=share,
                use=use,
                need=need.at_least(Size(share.limit.memory_bytes, 0)) if has_init_on_gpu(holding.pod) else need,
                gpu_bytes=gpu_bytes,
                node_gpus=node.gpus,
                last_use=last_use,
                node_use=node_use,
                is_oversubscribed=has_managed_memory,
            )
    if holding.parts or holding.has_plugin_devices:
        yield from _observe_devices(holding, node, min_observed_s)


def _holding(
    pod: Document, claims: Mapping[str | None, Document], added: Sequence[Document], companions: Sequence[Document]
) -> PodAllocations:
    own = {entry: claims[name] for entry, name in claim_names(pod).items() if name in claims}
    targets = {target.container: target for target in read_targets(pod, claims=[*own.values(), *added], pods=companions)}
    has_plugin_devices = bool(plugin_resources.held(pod))
    if len(targets) == len(fields.containers(pod)):  # the usual case, and the rest takes a tenth of the command's time
        return PodAllocations(
            pod=pod, targets=tuple(targets.values()), parts=(), shared_claims=frozenset(), has_plugin_devices=has_plugin_devices
        )
    implicit = claims.get(fields.extended_claim_status(pod).get("resourceClaimName"), {})
    parts = [*pod_parts.parts_of(pod, own), *pod_parts.implicit_parts(pod, implicit)]
    admin = {(claim["metadata"]["name"], result["device"]) for claim in own.values() for result in _admin_results(claim)}
    shared = (claim for claim in own.values() if len(fields.reserved_for(claim)) > 1)
    return PodAllocations(
        pod=pod,
        targets=tuple(targets.values()),
        parts=tuple(part for part in parts if part.container not in targets and (part.claims[0], part.device) not in admin),
        shared_claims=frozenset(claim["metadata"]["name"] for claim in shared),
        has_plugin_devices=has_plugin_devices,
    )


def _admin_results(claim: Document) -> Iterator[Document]:
    return (result for result in pod_parts.allocation_results(claim) if result.get("adminAccess"))


def _observe_devices(holding: PodAllocations, node: NodeUsage, min_observed_s: float) -> Iterator[ObservedAllocation]:
    """Yields the devices of containers that have more than shares. Only a container's single whole GPU can get a size."""
    pod, metadata = holding.pod, holding.pod["metadata"]
    claimed = {(part.container, part.device) for part in holding.parts}
    known = pod_parts.with_use(holding.parts, node, pod=f"{metadata['namespace']}/{metadata['name']}")
    parts = [part for part in known if not part.claims or (part.container, part.device) in claimed]
    parts += list(pod_parts.unreported_parts(pod, parts))
    devices = Counter(part.container for part in parts) + Counter(target.container for target in holding.targets)
    is_init_on_gpu = not devices.keys() <= containers_of(pod).keys()  # It would keep the whole GPU, and its usage is unknown.
    parts = [part for part in parts if part.container in containers_of(pod)]
    users = Counter(part.device for part in parts if part.device)
    for part in parts:
        kind = _kind(part, is_shared=users[part.device] > 1 or not holding.shared_claims.isdisjoint(part.claims))
        gpu_bytes = gpu_bytes_of(part.use, node.gpus) if part.use else None
        share = Share(gpu=_number(part, node), own=_size(part, kind, gpu_bytes))
        has_only_a_gpu = kind is Kind.GPU and devices[part.container] == 1 and not is_init_on_gpu
        assessing = assess_whole_gpu if has_only_a_gpu else assess_idleness
        need = assessing(share.limit, part.use, min_observed_s=min_observed_s)
        target = Target(pod=pod, container=part.container)
        yield ObservedAllocation(target=target, share=share, use=part.use, need=need, kind=kind, gpu_bytes=gpu_bytes)


def _kind(part: ContainerGpu, *, is_shared: bool) -> Kind:
    if part.device.startswith("vgpu-"):
        return Kind.SHARE
    if is_shared or (part.use and part.use.replicas):
        return Kind.REPLICA
    return Kind.MIG if "mig-" in f"{part.device} {part.resource}".lower() else Kind.GPU


def _size(part: ContainerGpu, kind: Kind, gpu_bytes: int | None) -> Size:
    """Returns the amount that is unavailable to other containers. An unknown amount is 0."""
    if kind is Kind.GPU:
        return Size(gpu_bytes or 0, WHOLE_PERCENT)
    if kind is Kind.REPLICA or part.use is None:
        return ZERO
    return Size(part.use.memory_limit_bytes or 0, part.use.compute_limit_percent or 0)


def _number(part: ContainerGpu, node: NodeUsage) -> int:
    """Returns the GPU's minor number, or -1 if the monitor does not know it. A device plugin names its devices by UUID."""
    if (number := gpu_number(part.device)) is not None:
        return number
    return next((gpu.number for gpu in node.gpus if part.use and gpu.uuid == part.use.gpu_uuid), -1)
