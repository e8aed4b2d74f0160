"""Adds the usage that the monitors report to the cluster's allocations, or builds the GPUs from usage alone. Pure."""

from collections import defaultdict
from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace

from vgpu_kube.documents import Document
from vgpu_kubectl.model.cluster import WHOLE_PERCENT, Cluster, Gpu, GpuHolder
from vgpu_state.objects.overruns import is_overrun
from vgpu_state.usage import ContainerUsage, DeviceUsage, NodeUsage, PhysicalGpuUsage, is_at_memory_limit

_Parts = dict[tuple[str, str, str], list[tuple[str, DeviceUsage]]]  # each with its pod, by namespace, claim and device


def with_use(cluster: Cluster, uses: Iterable[NodeUsage]) -> Cluster:
    """Returns the cluster with the usage of these nodes.

    It adds the GPUs of device plugins, because only the monitors know them individually. Their pods are included only if the
    cluster lists them, because a monitor reports all pods, and the user may not be allowed to see all.
    """
    by_node = {use.node: use for use in uses}
    seen: defaultdict[str, set[str]] = defaultdict(set)
    for row in cluster.classic:
        seen[row.node].update(row.pods)
    gpus = {(gpu.node, gpu.number): _used(gpu, by_node[gpu.node]) if gpu.node in by_node else gpu for gpu in cluster.gpus}
    for monitored in (gpu for node in seen.keys() & by_node.keys() for gpu in gpus_of(by_node[node])):
        place = monitored.node, monitored.number
        gpu = gpus.get(place) or replace(monitored, holders=(), taints=monitored.taints or _unadvertised(monitored, by_node))
        visible = [holder for holder in monitored.holders if not holder.claim and seen[gpu.node].issuperset(holder.names)]
        gpus[place] = replace(gpu, holders=(*gpu.holders, *visible))
    return replace(cluster, gpus=tuple(gpus[place] for place in sorted(gpus)))


def gpus_of(use: NodeUsage) -> tuple[Gpu, ...]:
    """Returns a node's GPUs with their holders, from the monitor's data alone."""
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
    """Returns the sum, or None if any amount is unknown."""
    values = list(amounts)
    return None if None in values else sum(value or 0 for value in values)


def excess_bytes(part: DeviceUsage) -> int:
    """Returns by how much a share's memory on the GPU exceeds its limit, which for a borrower is its maximum.

    It is 0 within the tolerance, or if unknown.
    """
    used_bytes = part.memory_used_bytes
    limit_bytes = part.memory_max_bytes or part.memory_limit_bytes
    if not part.device.startswith("vgpu-") or not limit_bytes or used_bytes is None:
        return 0
    return used_bytes - limit_bytes if is_overrun(used_bytes=used_bytes, limit_bytes=limit_bytes) else 0


def usage_of(nodes: Iterable[NodeUsage], pod: Document, container: str) -> dict[str, DeviceUsage]:
    """Returns the container's usage by device: that of its current run, or else of its last."""
    key = pod["metadata"].get("uid"), container
    runs = (usage for node in nodes for usage in (*node.exited, *node.containers) if (usage.pod_uid, usage.container) == key)
    return {part.device: part for usage in runs for part in usage.parts}


def _unadvertised(gpu: Gpu, by_node: dict[str, NodeUsage]) -> tuple[str, ...]:
    """Returns a taint if the device plugin's configuration excludes the GPU. The monitor also lists those."""
    counts = {monitored.uuid: monitored.advertised_devices for monitored in by_node[gpu.node].gpus}
    return ("no device plugin advertises it",) if counts[gpu.uuid] == 0 else ()


def _lost(gpu: PhysicalGpuUsage, use: NodeUsage) -> tuple[str, ...]:
    """Returns a taint if the GPU has disappeared. The monitor keeps listing it, without any reading."""
    readings = {gpu.memory_used_bytes, gpu.compute_used_percent, gpu.temperature_celsius, gpu.power_watts}
    return ("NVML no longer reports it",) if readings == {None} and not use.unknown else ()


def _used(gpu: Gpu, use: NodeUsage) -> Gpu:
    """Returns the GPU with its usage, in total and by holder.

    Without its ResourceSlice or its monitor, only the holders have usage.
    """
    monitored = next((candidate for candidate in use.gpus if candidate.uuid.lower() == gpu.uuid.lower()), None)
    running, exited = _parts(use.containers, gpu), _parts(use.exited, gpu)
    is_complete = monitored is not None and not use.unknown
    gpu = replace(gpu, holders=tuple(_holder_used(holder, running, exited, is_complete=is_complete) for holder in gpu.holders))
    if monitored is None:
        return gpu
    return replace(
        gpu,
        physical_memory_bytes=gpu.memory_bytes if gpu.dynamic_mig else monitored.mig_memory_bytes or monitored.memory_bytes,
        memory_used_bytes=monitored.memory_used_bytes,
        compute_used_percent=monitored.compute_used_percent,
    )


def _parts(containers: Iterable[ContainerUsage], gpu: Gpu) -> _Parts:
    parts: defaultdict[tuple[str, str, str], list[tuple[str, DeviceUsage]]] = defaultdict(list)
    for container in containers:
        for part in container.parts:
            if gpu.uuid.lower() in ("", part.gpu_uuid.lower()):
                for claim in (*part.claim.split(","), *part.extensions):
                    parts[container.namespace, claim, part.device].append((container.pod, part))
    return parts


def _holder_used(holder: GpuHolder, running: _Parts, exited: _Parts, *, is_complete: bool) -> GpuHolder:
    """Returns the holder with its usage. While none of its containers runs, it has the peak of those that exited."""
    current, earlier = _of_holder(holder, running), [entry for entry in _of_holder(holder, exited) if entry[0] in holder.pods]
    parts = [part for _, part in current]
    ages_s = [part.age_s for _, part in (*current, *earlier) if part.age_s is not None]
    if not (parts or ages_s or is_complete):
        return holder
    if ages_s and not {pod for pod, _ in (*current, *earlier)}.issuperset(holder.pods):  # a sum without some pods would mislead
        return holder
    if "-mig-" in holder.device:
        holder = replace(
            holder,
            memory_bytes=holder.memory_bytes or next((part.memory_limit_bytes for part in parts), 0) or 0,
            cores_percent=next((part.compute_limit_percent for part in parts), 0) or holder.cores_percent,
        )
    holder = replace(_with_parts(holder, parts), age_s=max(ages_s, default=None))
    if parts:
        return holder
    peaks = [part.memory_peak_bytes for _, part in earlier if part.memory_peak_bytes is not None]
    maximums = [part.memory_max_bytes for _, part in earlier if part.memory_max_bytes]
    return replace(holder, memory_peak_bytes=max(peaks, default=None), memory_max_bytes=max(maximums, default=None))


def _of_holder(holder: GpuHolder, parts: _Parts) -> list[tuple[str, DeviceUsage]]:
    # By identity: a part can have several of the claims, and the parts of two containers can be equal.
    return list({id(entry[1]): entry for claim in holder.claims for entry in parts.get((*claim, holder.device), ())}.values())


def _with_parts(holder: GpuHolder, parts: Collection[DeviceUsage]) -> GpuHolder:
    """Returns the holder with the total usage of these parts. Without any, the usage is 0 and there is no history."""
    idle = [part.idle_s for part in parts if part.idle_s is not None]
    has_borrower = any(part.memory_max_bytes for part in parts)
    return replace(
        holder,
        memory_used_bytes=total(part.memory_used_bytes for part in parts),
        compute_used_percent=total(part.compute_used_percent for part in parts),
        memory_peak_bytes=total(part.memory_peak_bytes for part in parts) if parts else None,
        memory_excess_bytes=sum(map(excess_bytes, parts)),
        memory_max_bytes=total(part.memory_max_bytes or part.memory_limit_bytes for part in parts) if has_borrower else None,
        is_at_memory_limit=any(part.memory_limit_bytes and is_at_memory_limit(part) for part in parts),
        idle_s=min(idle) if idle and len(idle) == len(parts) else None,
    )


def _holders(use: NodeUsage, gpu: PhysicalGpuUsage) -> tuple[GpuHolder, ...]:
    """Returns the holders of this GPU. Containers with the same claim, or without one in the same pod, are one holder."""
    groups: defaultdict[tuple[str, str, str], list[tuple[str, DeviceUsage]]] = defaultdict(list)
    for container in use.containers:
        for part in container.parts:
            if part.gpu_uuid.lower() == gpu.uuid.lower():
                groups[container.namespace, part.claim or f"/{container.pod}", part.device].append((container.pod, part))
    return tuple(_holder(key, named, gpu) for key, named in groups.items())


def _holder(key: tuple[str, str, str], named: Sequence[tuple[str, DeviceUsage]], gpu: PhysicalGpuUsage) -> GpuHolder:
    namespace, claim, device = key
    parts = [part for _, part in named]
    sized = parts if device.startswith("vgpu-") else parts[:1]  # containers on the same MIG device all report its size
    memory = total(part.memory_limit_bytes for part in sized)
    cores = total(part.compute_limit_percent for part in sized)
    unlimited_percent = 0 if device.startswith("vgpu-") else WHOLE_PERCENT  # only the claim has the cores of an unthrottled share
    holder = GpuHolder(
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
