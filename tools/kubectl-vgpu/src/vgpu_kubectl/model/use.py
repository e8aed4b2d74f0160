"""What the monitors say is used, beside what was given: joined with what Kubernetes knows, or alone. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace

from vgpu_kubectl.model.cluster import WHOLE_PERCENT, Cluster, Gpu, Holder
from vgpu_state.objects.overruns import is_overrun
from vgpu_state.usage import ContainerUse, GpuUse, NodeUse, PartUse

_Parts = dict[tuple[str, str, str], list[tuple[str, PartUse]]]  # each with its pod, by namespace, claim and device


def with_use(cluster: Cluster, uses: Iterable[NodeUse]) -> Cluster:
    """The cluster with what is used on these nodes.

    The GPUs of device plugins are added, since only the monitors know them one by one. Their pods have a name only
    if the cluster has it, because a monitor tells of all pods, and the user may not see all.
    """
    by_node = {use.node: use for use in uses}
    seen: defaultdict[str, set[str]] = defaultdict(set)
    for row in cluster.classic:
        seen[row.node].update(row.pods)
    gpus = {(gpu.node, gpu.number): _used(gpu, by_node[gpu.node]) if gpu.node in by_node else gpu for gpu in cluster.gpus}
    for monitored in (gpu for node in seen.keys() & by_node.keys() for gpu in gpus_of(by_node[node])):
        place = monitored.node, monitored.number
        gpu = gpus.get(place) or replace(monitored, holders=(), taints=monitored.taints or _unadvertised(monitored, by_node))
        visible = [one for one in monitored.holders if not one.claim and seen[gpu.node].issuperset(one.names)]
        gpus[place] = replace(gpu, holders=(*gpu.holders, *visible))
    return replace(cluster, gpus=tuple(gpus[place] for place in sorted(gpus)))


def gpus_of(use: NodeUse) -> tuple[Gpu, ...]:
    """A node's GPUs with their users, by the monitor's word alone."""
    return tuple(
        Gpu(
            node=use.node,
            number=gpu.number,
            uuid=gpu.uuid,
            model=gpu.model,
            memory_bytes=gpu.mig_memory_bytes or gpu.memory_bytes,
            physical_memory_bytes=gpu.mig_memory_bytes or gpu.memory_bytes,
            mig_devices=gpu.mig_devices,
            holders=_holders(use, gpu),
            taints=gpu.faults or _lost(gpu, use),
            memory_used_bytes=gpu.memory_used_bytes,
            compute_used_percent=gpu.compute_used_percent,
        )
        for gpu in use.gpus
    )


def total(amounts: Iterable[int | None]) -> int | None:
    """The sum. None if a part of it is not known."""
    found = list(amounts)
    return None if None in found else sum(one or 0 for one in found)


def excess_bytes(part: PartUse) -> int:
    """Returns by how much a share's memory on the GPU exceeds its limit. It is 0 within the tolerance, or if unknown."""
    if not part.device.startswith("vgpu-") or not part.memory_limit_bytes or part.memory_used_bytes is None:
        return 0
    used_bytes = part.memory_used_bytes - (part.virtual_memory_used_bytes or 0)
    return used_bytes - part.memory_limit_bytes if is_overrun(used_bytes=used_bytes, limit_bytes=part.memory_limit_bytes) else 0


def _unadvertised(gpu: Gpu, by_node: dict[str, NodeUse]) -> tuple[str, ...]:
    """The monitor also lists the GPUs that the device plugin's configuration excludes."""
    counts = {one.uuid: one.advertised_devices for one in by_node[gpu.node].gpus}
    return ("no device plugin advertises it",) if counts[gpu.uuid] == 0 else ()


def _lost(gpu: GpuUse, use: NodeUse) -> tuple[str, ...]:
    """The monitor keeps listing a GPU that has disappeared, without any reading."""
    readings = {gpu.memory_used_bytes, gpu.compute_used_percent, gpu.temperature_celsius, gpu.power_watts}
    return ("NVML no longer reports it",) if readings == {None} and not use.unknown else ()


def _used(gpu: Gpu, use: NodeUse) -> Gpu:
    """The GPU with its usage, in total and by holder. Without its ResourceSlice or its monitor, only the holders have usage."""
    found = next((one for one in use.gpus if one.uuid.lower() == gpu.uuid.lower()), None)
    running, exited = _parts(use.containers, gpu), _parts(use.exited, gpu)
    is_complete = found is not None and not use.unknown
    gpu = replace(gpu, holders=tuple(_holder_used(one, running, exited, is_complete=is_complete) for one in gpu.holders))
    if found is None:
        return gpu
    return replace(
        gpu,
        physical_memory_bytes=gpu.memory_bytes if gpu.dynamic_mig else found.mig_memory_bytes or found.memory_bytes,
        memory_used_bytes=found.memory_used_bytes,
        compute_used_percent=found.compute_used_percent,
    )


def _parts(containers: Iterable[ContainerUse], gpu: Gpu) -> _Parts:
    found: defaultdict[tuple[str, str, str], list[tuple[str, PartUse]]] = defaultdict(list)
    for container in containers:
        for part in container.parts:
            if gpu.uuid.lower() in ("", part.gpu_uuid.lower()):
                for claim in (*part.claim.split(","), *part.extensions):
                    found[container.namespace, claim, part.device].append((container.pod, part))
    return found


def _holder_used(holder: Holder, running: _Parts, exited: _Parts, *, is_complete: bool) -> Holder:
    """While none of its containers runs, a holder has the peak of those that exited."""
    mine, earlier = _of_holder(holder, running), [one for one in _of_holder(holder, exited) if one[0] in holder.pods]
    parts = [part for _, part in mine]
    ages_s = [part.age_s for _, part in (*mine, *earlier) if part.age_s is not None]
    if not (parts or ages_s or is_complete):
        return holder
    if ages_s and not {pod for pod, _ in (*mine, *earlier)}.issuperset(holder.pods):  # a sum without some pods would mislead
        return holder
    if "-mig-" in holder.device:
        holder = replace(
            holder,
            memory_bytes=holder.memory_bytes or next((part.memory_limit_bytes for part in parts), 0) or 0,
            cores_percent=next((part.compute_limit_percent for part in parts), 0) or holder.cores_percent,
        )
    holder = replace(_with_parts(holder, parts), age_s=max(ages_s, default=None))
    peaks = [part.memory_peak_bytes for _, part in earlier if part.memory_peak_bytes is not None]
    return holder if parts else replace(holder, memory_peak_bytes=max(peaks, default=None))


def _of_holder(holder: Holder, parts: _Parts) -> list[tuple[str, PartUse]]:
    # By identity: a part can have several of the claims, and the parts of two containers can be equal.
    return list({id(one[1]): one for claim in holder.claims for one in parts.get((*claim, holder.device), ())}.values())


def _with_parts(holder: Holder, parts: Collection[PartUse]) -> Holder:
    """Without a running container, the usage is 0 and there is no history."""
    idle = [part.idle_s for part in parts if part.idle_s is not None]
    return replace(
        holder,
        memory_used_bytes=total(part.memory_used_bytes for part in parts),
        compute_used_percent=total(part.compute_used_percent for part in parts),
        memory_peak_bytes=total(part.memory_peak_bytes for part in parts) if parts else None,
        memory_excess_bytes=sum(map(excess_bytes, parts)),
        idle_s=min(idle) if idle and len(idle) == len(parts) else None,
    )


def _holders(use: NodeUse, gpu: GpuUse) -> tuple[Holder, ...]:
    """Who has a part of this GPU. Containers with the same claim, or without one in the same pod, are one holder."""
    found: defaultdict[tuple[str, str, str], list[tuple[str, PartUse]]] = defaultdict(list)
    for container in use.containers:
        for part in container.parts:
            if part.gpu_uuid.lower() == gpu.uuid.lower():
                found[container.namespace, part.claim or f"/{container.pod}", part.device].append((container.pod, part))
    return tuple(_holder(key, named, gpu) for key, named in found.items())


def _holder(key: tuple[str, str, str], named: Sequence[tuple[str, PartUse]], gpu: GpuUse) -> Holder:
    namespace, claim, device = key
    parts = [part for _, part in named]
    sized = parts if device.startswith("vgpu-") else parts[:1]  # containers on the same MIG device all report its size
    memory = total(part.memory_limit_bytes for part in sized)
    cores = total(part.compute_limit_percent for part in sized)
    unlimited_percent = 0 if device.startswith("vgpu-") else WHOLE_PERCENT  # only the claim has the cores of an unthrottled share
    holder = Holder(
        namespace=namespace,
        claim="" if claim.startswith("/") else claim,
        pods=tuple(dict.fromkeys(pod for pod, _ in named)),
        device=device,
        memory_bytes=gpu.memory_bytes if memory is None else memory,
        cores_percent=unlimited_percent if cores is None else cores,
        extensions=tuple(name for part in parts for name in part.extensions),
        resource=parts[0].resource,
        replicas=sum(part.replicas for part in parts),
    )
    return _with_parts(holder, parts)
