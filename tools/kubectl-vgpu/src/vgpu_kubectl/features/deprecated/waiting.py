"""Deprecated: which pods wait for a GPU, and why, by size alone. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import cache

from vgpu_kube.documents import Document
from vgpu_kube.fields import allocation, claim_names
from vgpu_kube.requests.asked import Kind, RequestedDevices
from vgpu_kubectl.features.deprecated.shares import classified, explain_classic, explain_requests
from vgpu_kubectl.model.cluster import Cluster
from vgpu_kubectl.model.documents import WHOLE_GPU_RESOURCE, requested_whole_gpus
from vgpu_kubectl.model.events import container_problems, explain_known_messages, latest_warnings
from vgpu_kubectl.model.requests import DeviceClassIndex, parse_requests

_Name = tuple[str, str]
_Requests = tuple[tuple[RequestedDevices, ...], ...]


def explain_waiting(
    pods: Iterable[Document],
    events: Iterable[Document],
    unserved: Mapping[_Name, Document],
    cluster: Cluster,
    classes: DeviceClassIndex,
) -> list[Document]:
    """Returns the pods that wait for a GPU, the oldest first, with their reasons. A pod without one is starting, and is omitted.

    `pods` are those that are pending, and `events` the warnings about pods. Its successor is `explain_pending` of `ui.waiting`.
    """
    warnings: defaultdict[_Name, list[Document]] = defaultdict(list)
    for event in events:
        warnings[event["metadata"]["namespace"], event["involvedObject"]["name"]].append(event)
    lacking = _explainer(cluster, classes)
    holding = {name for gpu in cluster.gpus for holder in gpu.holders for name in holder.names}
    waiting: list[Document] = []
    for pod in sorted(pods, key=_age):
        name, requests = "/".join(_name(pod)), _requests(pod, unserved, classes)
        if requests or requested_whole_gpus(pod) or name in holding:
            classic = None if requests or pod["spec"].get("nodeName") else explain_classic(pod, cluster)
            reported = [
                *container_problems(pod),
                *(f"Kubernetes reports: {warning}" for warning in latest_warnings(warnings[_name(pod)])),
            ]
            reasons = [*lacking(requests), *([classic] if classic else ()), *reported, *explain_known_messages(reported)]
            if reasons:
                waiting.append({"pod": name, "reasons": reasons})
    return waiting


def note_unserved(claims: Iterable[Document], found: dict[_Name, Document]) -> Iterator[Document]:
    """Deprecated: use `record_claims`. Yields the claims unchanged, and records the unallocated ones in `found`."""
    for claim in claims:
        if not allocation(claim):
            found[_name(claim)] = claim
        yield claim


def extended_requests(pod: Document, classes: DeviceClassIndex) -> tuple[tuple[RequestedDevices, ...], ...]:
    """Deprecated: use `extended_claim`. The pod's request for `nvidia.com/gpu`, if a device class serves that resource."""
    count, device_class = requested_whole_gpus(pod), classes.extended.get(WHOLE_GPU_RESOURCE)
    if not count or device_class is None:
        return ()
    kind = classes.kinds[device_class]
    return ((RequestedDevices(request=WHOLE_GPU_RESOURCE, device_class=device_class, kind=kind, count=count, is_distinct=True),),)


def _requests(pod: Document, unserved: Mapping[_Name, Document], classes: DeviceClassIndex) -> _Requests:
    """Returns the pod's unallocated requests for our GPUs."""
    claims = [unserved.get((pod["metadata"]["namespace"], name or "")) for name in claim_names(pod).values()]
    requests = [request for claim in claims if claim for request in parse_requests(claim, classes)]
    if not pod["spec"].get("nodeName"):
        requests += extended_requests(pod, classes)
    return tuple(request for request in requests if any(classified(asked, classes).kind is not Kind.OTHER for asked in request))


def _explainer(cluster: Cluster, classes: DeviceClassIndex) -> Callable[[_Requests], Sequence[str]]:
    """Returns a function that explains what the GPUs lack. Thousands of pods may request the same, so it caches each result."""
    visible = [gpu for gpu in cluster.gpus if gpu.memory_bytes]

    @cache
    def explain(requests: _Requests) -> Sequence[str]:
        return explain_requests(requests, visible, classes) if visible else ()

    return explain


def _age(pod: Document) -> tuple[str, _Name]:
    return pod["metadata"].get("creationTimestamp") or "", _name(pod)


def _name(document: Document) -> _Name:
    return document["metadata"]["namespace"], document["metadata"]["name"]
