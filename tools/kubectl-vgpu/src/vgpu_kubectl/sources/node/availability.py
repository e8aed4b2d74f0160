"""Marks the GPUs of this node that no new pod can get, according to dra-plugin and kubelet. Pure.

DeviceTaintRules and a cordon exist only at the API server, so they are not known here.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from vgpu_kube.documents import Document
from vgpu_kubectl.model.cluster import Cluster, Gpu
from vgpu_kubectl.model.documents import PublishedGpu, is_whole_gpu, read_slices
from vgpu_kubectl.model.objects import dynamic_mig
from vgpu_state import driver


@dataclass(frozen=True, slots=True, kw_only=True)
class DraState:
    """The state of the GPUs in dra-plugin.

    `owners` has the owner of each GPU by UUID. `taints` has those of each published GPU by number, or is None if they are
    unknown. `whole_only` has the numbers of the GPUs that accept no new shares. `offered` has the published capacities, by
    number.
    """

    owners: Mapping[str, str]
    taints: Mapping[int, tuple[str, ...]] | None
    whole_only: frozenset[int] = frozenset()
    offered: Mapping[int, PublishedGpu] = field(default_factory=dict)


def read_dra_state(document: Document) -> DraState:
    """Parses the response of dra-plugin's /debug/state. `published_devices` is null until it has published its ResourceSlices."""
    owners, published = document.get("owners") or {}, document.get("published_devices")
    if published is None:
        return DraState(owners=owners, taints=None)
    capacities, attributes = document.get("published_capacities") or {}, document.get("published_mig_attributes") or {}
    devices = [
        {"name": name, "taints": taints, "capacity": capacities.get(name), "attributes": attributes.get(name)}
        for name, taints in published.items()
    ]
    gpus = read_slices([{"spec": {"driver": driver.NAME, "devices": devices}}])
    return DraState(
        owners=owners,
        taints={number: _taints(gpu) for (_, number), gpu in gpus.items()},
        whole_only=frozenset(number for (_, number), gpu in gpus.items() if gpu.is_whole_only),
        offered={number: gpu for (_, number), gpu in gpus.items()},
    )


def with_unavailable(cluster: Cluster, dra: DraState | None, advertised: Mapping[str, int | None]) -> Cluster:
    """Taints each GPU that neither plugin advertises. The monitor's reason for an unhealthy GPU takes precedence.

    `dra` is None if dra-plugin does not respond. `advertised` has the healthy devices of device plugins, by the GPU's UUID.
    """
    whole_only = dra.whole_only if dra else frozenset()
    gpus = (
        replace(gpu, taints=gpu.taints or _reasons(gpu, dra, advertised.get(gpu.uuid)), is_whole_only=gpu.number in whole_only)
        for gpu in (_with_offered(gpu, dra.offered.get(gpu.number) if dra else None) for gpu in cluster.gpus)
    )
    return replace(cluster, gpus=tuple(gpus))


def _taints(gpu: PublishedGpu) -> tuple[str, ...]:
    return dynamic_mig.common_taints(gpu.migs) if any(device.is_placement for device in gpu.migs) else gpu.taints


def _with_offered(gpu: Gpu, offered: PublishedGpu | None) -> Gpu:
    """Adds the published capacity and MIG layout. The monitor knows only existing instances, and records lack their size."""
    allocated = {holder.device for holder in gpu.holders if not holder.has_admin_access}
    layout = dynamic_mig.lay_out(offered.migs, allocated) if offered else None
    if offered is None or layout is None:
        return _with_oversubscription(gpu, offered)
    sizes, percent, memory = dict(offered.mig_bytes), dict(offered.mig_percent), dynamic_mig.max_memory_bytes(offered.mig_bytes)
    holders = tuple(
        replace(holder, memory_bytes=sizes[holder.device], cores_percent=percent[holder.device])
        if holder.device in percent
        else holder
        for holder in gpu.holders
    )
    return replace(
        gpu,
        dynamic_mig=layout,
        mig_devices=len(layout.instances),
        memory_bytes=memory,
        physical_memory_bytes=memory,
        holders=holders,
    )


def _with_oversubscription(gpu: Gpu, offered: PublishedGpu | None) -> Gpu:
    """Adds the oversubscribed capacity, which only shares can get. The monitor knows only the hardware."""
    is_whole = any(is_whole_gpu(holder.device) and not holder.has_admin_access for holder in gpu.holders)
    if offered is None or is_whole or gpu.mig_devices or not gpu.memory_bytes:
        return gpu
    memory, cores = max(gpu.memory_bytes, offered.memory_bytes), max(gpu.cores_percent, offered.cores_percent)
    return replace(gpu, memory_bytes=memory, cores_percent=cores)


def _reasons(gpu: Gpu, dra: DraState | None, advertised: int | None) -> tuple[str, ...]:
    if dra is None:
        return ("no running plugin advertises it",) if advertised == 0 else ()
    # Source: vgpu_gpus.owners.Owner.
    match dra.owners.get(gpu.uuid):
        case "device-plugin":
            return ("device-plugin does not advertise it as healthy",) if advertised == 0 else ()
        case "another GPU stack":
            return () if advertised else ("excluded by dra-plugin's --gpus",)
        case _:
            return () if dra.taints is None else dra.taints.get(gpu.number, ("dra-plugin does not publish it",))
