"""Packs waiting pods into GPUs, and builds the placeholders that request those GPUs and the pods' CPU and memory. Pure."""

from __future__ import annotations

import hashlib
import json
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field

from vgpu_controller.placeholders.policy.demand import Demand, Need, PendingPod, is_within
from vgpu_kube.budgets import Amount
from vgpu_kube.documents import Document
from vgpu_kube.pods.placeholders import PLACEHOLDER
from vgpu_kube.pods.short_form import GPU
from vgpu_state import driver

_GROUP_LABEL = f"{driver.NAME}/placeholder-group"


@dataclass(slots=True, kw_only=True)
class Host:
    """GPUs that must be on one node, with the room that `pods` leave on each."""

    free: list[Amount]
    pods: list[PendingPod] = field(default_factory=list)


def pack(demands: Iterable[Demand], gpu: Amount) -> list[Host]:
    """Puts each pod on the first GPUs that have room, as the scheduler will. Each pod must fit on idle GPUs."""
    hosts: list[Host] = []
    first_to_try: dict[tuple[Need, ...], int] = {}  # a host that was too full for equal needs still is
    for demand in demands:
        for position in range(first_to_try.get(demand.needs, 0), len(hosts)):
            if (free := _take(hosts[position].free, demand.needs, gpu)) is not None:
                break
        else:
            position, most = len(hosts), sum(need.asked.count or 1 for need in demand.needs)
            free = [room for room in _take([gpu] * most, demand.needs, gpu) or () if room != gpu]
            hosts.append(Host(free=[]))
        hosts[position].free, first_to_try[demand.needs] = free, position
        hosts[position].pods.append(demand.pod)
    return hosts


def plan_placeholders(hosts: Iterable[Host], placement: Document) -> Iterator[Document]:
    """Yields each host's placeholder with the GPUs, followed by one for each further pod that requests CPU or memory.

    One placeholder with the sum could be larger than any instance type, and would then get no node at all. So the smallest pod's
    has the GPUs. The others require a node with such a placeholder, or the autoscaler would count them on a node without room.
    """
    group = {_GROUP_LABEL: _digest(placement)}
    term = {"labelSelector": {"matchLabels": group}, "topologyKey": "kubernetes.io/hostname"}
    beside_gpus = {**placement["affinity"], "podAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}}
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


def _take(free: Sequence[Amount], needs: Iterable[Need], gpu: Amount) -> list[Amount] | None:
    """Returns the room that the needs leave on these GPUs, or None if they do not fit. A request gets each GPU at most once."""
    left, placed = list(free), list[tuple[Need, set[int]]]()
    for need in needs:
        amount, own = need.amount_of(gpu), set[int]()
        taken = {place for other, places in placed if other.distinct & need.distinct for place in places}
        for _ in range(need.asked.count or 1):
            roomy = (place for place, room in enumerate(left) if is_within(amount, room))
            if (position := next((place for place in roomy if place not in own and place not in taken), None)) is None:
                return None
            left[position] -= amount
            own.add(position)
        placed.append((need, own))
    return left


def _requests(pod: PendingPod) -> dict[str, str]:
    return {name: f"{amount.normalize():f}" for name, amount in (("cpu", pod.cpus), ("memory", pod.memory_bytes)) if amount}


def _digest(document: Document) -> str:
    return hashlib.blake2b(json.dumps(document, sort_keys=True).encode(), digest_size=8).hexdigest()
