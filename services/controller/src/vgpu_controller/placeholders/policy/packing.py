"""Packs waiting pods into GPUs, and builds the placeholders that request those GPUs and the pods' CPU and memory. Pure."""

import hashlib
import json
from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from functools import lru_cache

from vgpu_controller.placeholders.policy.assumed import assume_claims, assume_gpus, count_most_gpus
from vgpu_controller.placeholders.policy.demand import Demand, Need, PendingPod
from vgpu_controller.placeholders.policy.fitting import Devices, gpu_of
from vgpu_kube.budgets import Amount
from vgpu_kube.documents import Document
from vgpu_kube.pods.placeholders import PLACEHOLDER
from vgpu_kube.pods.short_form import GPU
from vgpu_kube.scheduling.allocator import Undecided, Usage
from vgpu_kube.scheduling.claims import DeviceUse
from vgpu_kube.scheduling.nodes import REQUIRED
from vgpu_state import driver

_GROUP_LABEL = f"{driver.NAME}/placeholder-group"


@dataclass(slots=True, kw_only=True)
class Host:
    """GPUs that must be on one node, with the room that `pods` leave on each."""

    free: list[Amount]
    pods: list[PendingPod] = field(default_factory=list)


@dataclass(slots=True, kw_only=True)
class _Bin:
    """A host while it is filled."""

    devices: Devices
    uses: list[DeviceUse]
    pods: list[PendingPod] = field(default_factory=list)


def pack(demands: Iterable[Demand], gpu: Amount) -> list[Host]:
    """Puts each pod on the first GPUs that have room, as the scheduler will. Each pod must fit on idle GPUs."""
    bins: list[_Bin] = []
    first_to_try: dict[tuple[Need, ...], int] = {}  # a host that was too full for equal needs still is
    for demand in demands:
        for position in range(first_to_try.get(demand.needs, 0), len(bins)):
            if (uses := _allocate(demand.needs, bins[position].devices, bins[position].uses)) is not None:
                bins[position].uses += uses
                break
        else:
            position = len(bins)
            bins.append(_open_bin(demand.needs, gpu))
        bins[position].pods.append(demand.pod)
        first_to_try[demand.needs] = position
    return [Host(free=_list_free(filled), pods=filled.pods) for filled in bins]


@lru_cache(maxsize=1024)
def count_gpus(needs: tuple[Need, ...], gpu: Amount) -> int:
    """Returns how many GPUs a pod's placeholder requests at least."""
    return len(_list_free(_open_bin(needs, gpu)))


def plan_placeholders(hosts: Iterable[Host], placement: Document) -> Iterator[Document]:
    """Yields the placeholders for the pods of each host.

    The first requests the host's GPUs, and the CPU and memory of its smallest pod. Each further pod that requests CPU or memory
    gets one of its own, because the sum could be larger than any instance type. Those have an affinity to a placeholder with
    GPUs, or the autoscaler would count them on a node without room.
    """
    group = {_GROUP_LABEL: _digest(placement)}
    term = {"labelSelector": {"matchLabels": group}, "topologyKey": "kubernetes.io/hostname"}
    beside_gpus = {**placement["affinity"], "podAffinity": {REQUIRED: [term]}}
    for host in hosts:
        smallest, *others = sorted(host.pods, key=lambda pod: (pod.cpus, pod.memory_bytes))
        gpus = {GPU: str(len(host.free))}
        yield {"labels": group, "spec": placement, "resources": {"requests": _requests(smallest) | gpus, "limits": gpus}}
        for requests in filter(None, map(_requests, others)):
            yield {"labels": {}, "spec": {**placement, "affinity": beside_gpus}, "resources": {"requests": requests}}


def name_placeholders(placeholders: Iterable[Document]) -> dict[str, Document]:
    """Names placeholders by their content, and numbers equal ones. When a queue of equal pods moves, only the last change."""
    seen: Counter[str] = Counter()
    named = {}
    for placeholder in placeholders:
        seen[digest := _digest(placeholder)] += 1
        named[f"{PLACEHOLDER}-{digest}-{seen[digest]}"] = placeholder
    return named


def _allocate(needs: tuple[Need, ...], devices: Devices, uses: Iterable[DeviceUse]) -> list[DeviceUse] | None:
    try:
        return assume_claims(needs).allocate(devices, uses)
    except Undecided:
        return None


def _open_bin(needs: tuple[Need, ...], gpu: Amount) -> _Bin:
    """Returns the GPUs that the pod takes of an idle node. If that cannot be predicted, it gets a whole GPU for each device."""
    devices = assume_gpus(gpu, count_most_gpus(needs))
    uses = _allocate(needs, devices, ()) or [DeviceUse(device.id, {}) for device in devices if not device.is_shared]
    names = {use.device for use in uses}
    gpus = {gpu_of(device) for device in devices if device.id in names}
    return _Bin(devices=tuple(device for device in devices if gpu_of(device) in gpus), uses=uses)


def _list_free(filled: _Bin) -> list[Amount]:
    usage = Usage(filled.uses)
    shares = (device for device in filled.devices if device.is_shared)
    return [
        Amount(memory_bytes=usage.available(device, "memory"), cores_percent=usage.available(device, "cores"))
        for device in shares
    ]


def _requests(pod: PendingPod) -> dict[str, str]:
    return {name: f"{amount.normalize():f}" for name, amount in (("cpu", pod.cpus), ("memory", pod.memory_bytes)) if amount}


def _digest(document: Document) -> str:
    return hashlib.blake2b(json.dumps(document, sort_keys=True).encode(), digest_size=8).hexdigest()
