"""Follows the nodes of the last half hour: whether the scheduler is still filling them, and what fits there. Pure."""

import json
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from decimal import Decimal

from vgpu_controller.placeholders.policy.demand import Demand, PendingPod
from vgpu_controller.placeholders.policy.fitting import Devices, PodClaims, describe_idle, read_idle
from vgpu_controller.placeholders.policy.zone_rules import Neighbor
from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.scheduling.allocator import Undecided
from vgpu_kube.scheduling.capacity import ZERO, amount
from vgpu_kube.scheduling.claims import DeviceUse, read_allocations
from vgpu_kube.scheduling.devices import read_devices
from vgpu_state import driver

_NEW = timedelta(minutes=30)


@dataclass(slots=True, kw_only=True)
class NodeHistory:
    """What is known of a new node. `state` is what the scheduler waits for there, and `changed` is when that last changed.

    `uses` are allocated there now. `pods` have waited, and now have a claim there. `is_used`: it has had a claim.
    `idle` are the devices of its `slices`, as any node of its type would have them.
    """

    state: object
    changed: datetime
    uses: list[DeviceUse] = field(default_factory=list)
    pods: set[PendingPod] = field(default_factory=set)
    is_used: bool = False
    slices: tuple[str, ...] = ()
    idle: Devices | None = None


class NewNodes:
    """The histories of the new nodes, by name."""

    def __init__(self) -> None:
        self.histories: dict[str, NodeHistory] = {}
        self._users: dict[tuple[str, str], PendingPod] = {}  # by the namespace and name of a claim

    def note_states(self, states: Mapping[str, object], now: datetime) -> None:
        """Takes note of the state of each node that is new, and forgets all others."""
        self.histories = {name: self.histories.get(name) or NodeHistory(state=states[name], changed=now) for name in states}
        for name, history in self.histories.items():
            if history.state != states[name]:
                history.state, history.changed = states[name], now

    def note_slices(self, slices: Mapping[str, Sequence[str]]) -> None:
        for name, history in self.histories.items():
            if (texts := tuple(slices.get(name, ()))) != history.slices:
                gpus = describe_idle(texts)
                history.slices, history.idle = texts, read_idle(gpus) if gpus else None

    def note_claims(self, claims: Iterable[Document], waiting: Iterable[PendingPod]) -> None:
        """Takes note of what is allocated on the new nodes. Bound pods are not watched, so it remembers them from their wait."""
        users = {(pod.namespace, name): pod for pod in waiting for name in pod.claims}
        known = self._users | users
        self._users = users
        if not self.histories:
            return
        uses, pods = defaultdict[str, list[DeviceUse]](list), defaultdict[str, dict[str, PendingPod]](dict)
        for claim in claims:
            key = claim["metadata"]["namespace"], claim["metadata"]["name"]
            for use in read_allocations(claim):
                if use.device.driver == driver.NAME and use.device.pool in self.histories:
                    uses[use.device.pool].append(use)
                    if key in known:
                        pods[use.device.pool][known[key].uid] = self._users[key] = known[key]
        for name, history in self.histories.items():
            history.uses, history.pods = uses[name], set(pods[name].values())
            history.is_used |= bool(history.uses)

    def list_neighbors(self, namespace: str, *, find_bound: Callable[[str], Iterable[Neighbor] | None]) -> Iterable[Neighbor]:
        """Returns the namespace's bound pods, and those that are about to be: their claims are allocated on a new node."""
        allocated = {
            pod.uid: Neighbor(uid=pod.uid, labels=pod.labels, node=name)
            for name, history in self.histories.items()
            for pod in history.pods
            if pod.namespace == namespace
        }
        return (allocated | {neighbor.uid: neighbor for neighbor in find_bound(namespace) or ()}).values()


class Room:
    """What is free on a node that the scheduler is still filling. It may overestimate the CPU and memory."""

    def __init__(self, node: Document, history: NodeHistory) -> None:
        allocatable = fields.mapping(node, "status", "allocatable")
        self.node = node
        self.cpus: Decimal = amount(allocatable.get("cpu", 0)) - sum((pod.cpus for pod in history.pods), ZERO)
        self._memory_bytes = amount(allocatable.get("memory", 0)) - sum((pod.memory_bytes for pod in history.pods), ZERO)
        self._devices = read_devices(map(json.loads, history.slices)).get(node["metadata"]["name"])
        self._uses = list(history.uses)
        self._too_large: set[PodClaims] = set()

    @property
    def is_taken(self) -> bool:
        """Whether a pod has a GPU there, or has been given one."""
        return bool(self._uses)

    def take(self, demand: Demand) -> bool:
        """Subtracts the pod's requests from what is free if they fit, and returns whether they may fit.

        If that cannot be known, as before the node has published its GPUs, it subtracts nothing and returns True.
        """
        pod, claims = demand.pod, demand.claims
        if self._devices is None:
            return True
        if claims in self._too_large or pod.cpus > self.cpus or pod.memory_bytes > self._memory_bytes:
            return False
        try:
            uses = claims.allocate(self._devices, self._uses)
        except Undecided:
            return True
        if uses is None:
            self._too_large.add(claims)
            return False
        self._uses += uses
        self.cpus -= pod.cpus
        self._memory_bytes -= pod.memory_bytes
        return True


def is_new(node: Document, now: datetime) -> bool:
    return now - read_created(node) < _NEW


def read_created(node: Document) -> datetime:
    return datetime.fromisoformat(node["metadata"]["creationTimestamp"])
