"""Deprecated: explains which request the GPUs cannot serve, by size alone. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from difflib import get_close_matches

from vgpu_kube.documents import Document
from vgpu_kube.quantity import format_size
from vgpu_kube.requests.asked import Kind, RequestedDevices
from vgpu_kube.requests.limits import (
    WHOLE_PERCENT,
    RequestCeiling,
    explain_capacities,
    explain_class,
    explain_cores,
    explain_too_large,
)
from vgpu_kubectl.features.deprecated.placement import by_node, fit_together, fits, room
from vgpu_kubectl.model.cluster import Cluster, Gpu, GpuHolder
from vgpu_kubectl.model.documents import WHOLE_GPU_RESOURCE, requested_whole_gpus
from vgpu_kubectl.model.requests import DEFAULT_CLASSES, DeviceClassIndex

_MAX_NAMED = 5


def explain_requests(
    requests: Sequence[Sequence[RequestedDevices]], gpus: Sequence[Gpu], classes: DeviceClassIndex = DEFAULT_CLASSES
) -> list[str]:
    """Returns a message for each request that no GPU can serve now, or one if each could be served alone. Empty if all fit."""
    requests = [[classified(asked, classes) for asked in request] for request in requests]
    sentences = [sentence for alternatives in requests for sentence in _explain_one(alternatives, gpus, classes)]
    checked = [request for request in requests if all(asked.kind in (Kind.SHARE, Kind.WHOLE) for asked in request)]
    usable = by_node(gpu for gpu in gpus if not gpu.taints and not gpu.mig_devices)
    if sentences or len(checked) < 2 or any(fit_together(checked, of_node) for of_node in usable.values()):
        return sentences
    wishes = "; ".join(f"{request[0].request}: {_times(request[0])}{request[0].words}" for request in checked)
    return [
        f"each request fits alone, but no node has room for all of them at once ({wishes}); request less, or split "
        "them across pods"
    ]


def explain_words(requests: Sequence[Sequence[RequestedDevices]], classes: DeviceClassIndex = DEFAULT_CLASSES) -> list[str]:
    """Explains what is wrong with the requests on any cluster, for a user who may not see the GPUs."""
    asked = [classified(alternative, classes) for request in requests for alternative in request]
    return [sentence for alternative in asked for sentence in (*_misspelt(alternative, classes), *explain_cores(alternative))]


def explain_classic(pod: Document, cluster: Cluster) -> str | None:
    """Returns why no node has as many `nvidia.com/gpu` as the pod requests. None if one has, or if it requests none."""
    count = requested_whole_gpus(pod)
    most = max(
        (node for node in cluster.classic if node.resource == WHOLE_GPU_RESOURCE), key=lambda node: node.free, default=None
    )
    if not count or (most is not None and most.free >= count):
        return None
    request = f"it requests {count} {WHOLE_GPU_RESOURCE}"
    if most is None:
        return f"{request}, but no node advertises any; check that device-plugin runs on the GPU nodes"
    users = ", ".join(sorted(most.pods)[:_MAX_NAMED])
    taken = f"; the others are allocated to {users}" if users else ""
    return f"{request}, but the most that a node has free is {most.free} of {most.count}, on {most.node}{taken}"


def classified(asked: RequestedDevices, classes: DeviceClassIndex) -> RequestedDevices:
    """Returns the request with its class's kind if its selectors do not decide that, as without the CEL library."""
    return replace(asked, kind=classes.kinds.get(asked.device_class, Kind.OTHER)) if asked.kind is Kind.UNKNOWN else asked


def _explain_one(alternatives: Sequence[RequestedDevices], gpus: Sequence[Gpu], classes: DeviceClassIndex) -> list[str]:
    """Returns why none of the alternatives can be served. Empty if one can."""
    reasons = []
    for asked in alternatives:
        sentences = list(_explain(asked, gpus, classes))
        if not sentences:
            return []
        reasons += sentences
    return reasons


def _explain(asked: RequestedDevices, gpus: Sequence[Gpu], classes: DeviceClassIndex) -> Iterator[str]:
    who = f"request {asked.request}"
    if wrong := list(_misspelt(asked, classes)):
        yield from wrong
    elif asked.kind is Kind.MIG:
        yield from _explain_mig(gpus, who)
    elif asked.kind in (Kind.SHARE, Kind.WHOLE):
        undivided = [gpu for gpu in gpus if not gpu.mig_devices]
        if undivided:
            yield from _explain_never(asked, undivided) or _explain_now(asked, undivided, who)
        else:
            yield f"{who} needs {asked.words}, but no node publishes any: run `kubectl vgpu doctor`"


def _misspelt(asked: RequestedDevices, classes: DeviceClassIndex) -> Iterator[str]:
    if classes.is_complete:
        yield from explain_class(asked, classes.kinds)
    elif asked.device_class not in classes.kinds and get_close_matches(asked.device_class, classes.kinds):
        usual = ", ".join(sorted(classes.kinds))
        yield f"request {asked.request} names the device class {asked.device_class}; the usual ones are {usual}"
    yield from explain_capacities(asked)


def _explain_mig(gpus: Sequence[Gpu], who: str) -> Iterator[str]:
    offered = sum(gpu.mig_devices for gpu in gpus)
    taken = sum(len(gpu.holders) for gpu in gpus if gpu.mig_devices)
    if not offered:
        yield f"{who} needs a MIG device, but no node publishes any; create some with nvidia-smi or NVIDIA's MIG manager"
    elif taken >= offered:
        yield f"{who} needs a MIG device, but all {offered} are in use"


def _explain_never(asked: RequestedDevices, gpus: Sequence[Gpu]) -> list[str]:
    """Returns why no GPU of this cluster can ever serve the request."""
    largest = max(gpus, key=lambda gpu: gpu.memory_bytes)
    most = RequestCeiling(
        memory_bytes=largest.memory_bytes,
        place=f"{largest.node}, GPU {largest.number}",
        cores_percent=max(min(gpu.cores_percent, WHOLE_PERCENT) for gpu in gpus),
        gpus_of_a_node=max(len(of_node) for of_node in by_node(gpus).values()),
    )
    return list(explain_too_large(asked, most))


def _explain_now(asked: RequestedDevices, gpus: Sequence[Gpu], who: str) -> list[str]:
    """Returns why no GPU can serve the request at the moment."""
    usable = [gpu for gpu in gpus if not gpu.taints]
    nodes = by_node(usable)
    rooms = [room(asked, of_node) - (asked.count or len(of_node)) for of_node in nodes.values()]
    if max(rooms, default=-1) >= 0:
        return []
    sentences = []
    if not usable:
        sentences.append(f"{who} needs {asked.words}, but no GPU is schedulable")
    elif not asked.count:
        sentences.append(f"{who} needs all GPUs of a node (allocationMode: All), but each node has one that is in use")
    elif asked.count > 1:
        most = max(room(asked, of_node) for of_node in nodes.values())
        sentences.append(f"{who} needs {_times(asked)}{asked.words} on one node, but at most {most} are free there")
    else:
        freest = max(usable, key=lambda gpu: (gpu.free_bytes, gpu.free_percent))
        sentences.append(
            f"{who} needs {asked.words}; the least allocated GPU has {format_size(freest.free_bytes)} and "
            f"{freest.free_percent} % left ({freest.node}, GPU {freest.number}){_cheapest_way(asked, usable)}"
        )
    if tainted := [f"{gpu.node}, GPU {gpu.number} ({', '.join(gpu.taints)})" for gpu in gpus if gpu.taints]:
        sentences.append(f"these GPUs are unschedulable: {'; '.join(tainted[:_MAX_NAMED])}")
    return sentences


def _times(asked: RequestedDevices) -> str:
    return f"{asked.count} times " if asked.count > 1 else ""


def _cheapest_way(asked: RequestedDevices, gpus: Sequence[Gpu]) -> str:
    """Names the pods that would have to be deleted, on the GPU where they are the fewest."""
    ways = [(gpu, _blocking_holders(asked, gpu)) for gpu in gpus if fits(asked, replace(gpu, holders=()))]
    if not ways:
        return ""
    gpu, holders = min(ways, key=lambda way: len(way[1]))
    names = [name for holder in holders for name in holder.names]
    return f"; it would fit on {gpu.node}, GPU {gpu.number}, without {', '.join(names[:_MAX_NAMED])}" if names else ""


def _blocking_holders(asked: RequestedDevices, gpu: Gpu) -> list[GpuHolder]:
    """Returns a minimal set of holders without which the request fits. It removes the largest first."""
    gone: list[GpuHolder] = []
    for holder in sorted(gpu.holders, key=lambda holder: (holder.memory_bytes, holder.cores_percent), reverse=True):
        if fits(asked, _without(gpu, gone)):
            break
        gone.append(holder)
    return [holder for holder in gone if not fits(asked, _without(gpu, [rest for rest in gone if rest is not holder]))]


def _without(gpu: Gpu, gone: Sequence[GpuHolder]) -> Gpu:
    return replace(gpu, holders=tuple(holder for holder in gpu.holders if holder not in gone))
