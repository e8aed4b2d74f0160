"""The cluster as preemption sees it, kept up to date by the changes that watches report."""

import json
import sys
from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from vgpu_controller.preemption.policy.messages import MessageAge
from vgpu_controller.preemption.policy.objects import Claim, DisruptionBudget, Pod
from vgpu_kube import fields
from vgpu_kube.cluster.kept import Slice, keep_slice
from vgpu_kube.documents import Document
from vgpu_kube.requests.asked import Kind
from vgpu_kube.requests.hardware import Hardware, SliceDevices, read_slice
from vgpu_kube.scheduling import holds
from vgpu_kube.scheduling.capacity import Amounts, read_amounts
from vgpu_kube.scheduling.claims import read_allocations
from vgpu_kube.scheduling.devices import PoolDevice, pools_of_rules, read_devices
from vgpu_kube.scheduling.groups import UNREADABLE, Group
from vgpu_kube.scheduling.volumes import Storage
from vgpu_state import driver

Key = tuple[str, str]
KINDS = (Kind.SHARE, Kind.WHOLE, Kind.HOTPLUG)
"""The devices for which a pod can preempt."""

Placements = Mapping[str, Sequence[str]]
"""The names of MIG devices, by the UUID of their GPU."""

_MAX_FREED = 32
_NO_GROUP = Group(dependency="", is_all_or_nothing=False)


class Published(NamedTuple):
    """A ResourceSlice: its devices for the allocator, their models for classifying requests, and its MIG placements."""

    devices: Slice
    models: SliceDevices
    placements: Placements | None


@dataclass(eq=False, slots=True, kw_only=True)
class Node:
    """A node with the claims on its GPUs, and its bound and nominated pods by UID. `document` is empty if it does not exist."""

    name: str
    document: Document = field(default_factory=dict)
    allocatable: Amounts = field(default_factory=dict)
    slices: dict[Key, str] = field(default_factory=dict)
    placements: dict[Key, Placements] = field(default_factory=dict)
    claims: dict[Key, Claim] = field(default_factory=dict)
    pods: dict[str, Pod] = field(default_factory=dict)
    parsed: Sequence[PoolDevice] | None = None


class Objects[Value]:
    """The objects of one kind. Those without a namespace are in the namespace ""."""

    def __init__(self) -> None:
        self._by_namespace: dict[str, dict[str, Value]] = {}

    def of(self, namespace: str = "") -> dict[str, Value]:
        """Returns the objects of a namespace by name."""
        return self._by_namespace.get(namespace, {})

    def everywhere(self) -> list[Value]:
        """Returns the objects of all namespaces."""
        return [value for objects in self._by_namespace.values() for value in objects.values()]

    def note(self, key: Key, _before: Value | None, now: Value | None) -> None:
        objects = self._by_namespace.setdefault(key[0], {})
        _put(objects, key[1], now)
        if not objects:
            del self._by_namespace[key[0]]


def read_published(document: Document) -> Published:
    """Reduces a ResourceSlice."""
    placements = defaultdict[str, list[str]](list)
    for device in fields.sequence(document, "spec", "devices"):
        if parent := fields.mapping(device, "attributes", "parentUUID").get("string"):
            placements[parent].append(sys.intern(device["name"]))
    return Published(keep_slice(document, KINDS), read_slice(document), dict(placements) or None)


class Inventory:
    """All objects that a decision reads. `pods`, `waiting` and `repelling` are by UID, and `holds` by node.

    `freed` has the last nodes that gained room, which the scheduler may not have tried yet. `node_changes` counts the changes of
    nodes, apart from their holds.
    """

    def __init__(self) -> None:
        self.nodes: dict[str, Node] = {}
        self.holds: dict[str, Document] = {}
        self.freed: dict[str, None] = {}
        self.pods: dict[str, Pod] = {}
        self.waiting: dict[str, Pod] = {}
        self.repelling: dict[str, Pod] = {}  # those with a node and a required anti-affinity
        self.hardware = Hardware()
        self.node_changes = 0
        self.claims = Objects[Claim]()
        self.disruption_budgets = Objects[DisruptionBudget]()
        self.groups = Objects[Group]()
        self.classes = Objects[Document]()
        self.namespaces = Objects[Document]()
        self.volume_claims = Objects[Document]()
        self.volumes = Objects[Document]()
        self.storage_classes = Objects[Document]()
        self.storage_capacities = Objects[Document]()
        self.csi_drivers = Objects[Document]()
        self.csi_nodes = Objects[Document]()
        self._message_ages: dict[str, MessageAge] = {}
        self._taint_rules = Objects[Document]()
        self._priorities = Counter[int]()
        self._reserved: defaultdict[str, int] = defaultdict(int)

    def has_gpu_pods_below(self, priority: int) -> bool:
        return any(count and lower < priority for lower, count in self._priorities.items())

    def has_allocation(self, pod: Pod) -> bool:
        """Returns whether a claim is reserved for the pod. For an unbound pod, the scheduler has then found a node."""
        return pod.uid in self._reserved

    def group_of(self, pod: Pod) -> Group:
        """Returns the pod's PodGroup. A pod without one is like a member of a basic group."""
        return self.groups.of(pod.namespace).get(pod.group, UNREADABLE) if pod.group else _NO_GROUP

    def volume_claims_of(self, pod: Pod) -> list[Document]:
        """Returns those of the pod's PersistentVolumeClaims that exist."""
        claims = self.volume_claims.of(pod.namespace)
        return [claims[name] for name in pod.volume_claims if name in claims]

    def storage(self) -> Storage:
        """Returns the objects that decide where a volume can be used."""
        return Storage(
            volumes=self.volumes.of(),
            classes=self.storage_classes.of(),
            drivers=self.csi_drivers.of(),
            nodes=self.csi_nodes.of(),
            capacities=self.storage_capacities.everywhere(),
        )

    def message_age(self, pod: Pod) -> MessageAge:
        """Returns what is known about the age of a waiting pod's message."""
        return self._message_ages.get(pod.uid) or MessageAge(node_changes=None)

    def devices(self, node: Node) -> Sequence[PoolDevice]:
        if node.parsed is None:
            rules = list(self._taint_rules.of().values())
            node.parsed = read_devices(map(json.loads, node.slices.values()), rules).get(node.name, ())
        return node.parsed

    def note_node(self, key: Key, _before: Document | None, now: Document | None) -> None:
        node = self._node(key[1])
        if _without_hold(node.document) != _without_hold(now or {}):
            self.node_changes += 1
        node.document = now or {}
        node.allocatable = read_amounts(node.document.get("allocatable"))
        _put(self.holds, node.name, holds.hold_taint(node.document))
        self._note_freed(node)

    def note_slice(self, key: Key, before: Published | None, now: Published | None) -> None:
        self.hardware.note(key, before.models if before else None, now.models if now else None)
        for name in {version.devices.node for version in (before, now) if version}:
            node = self._node(name)
            node.parsed = None
            present = now if now and now.devices.node == name else None
            _put(node.slices, key, present.devices.text if present else None)
            _put(node.placements, key, present.placements if present else None)
            self._note_freed(node)

    def note_taint_rule(self, key: Key, before: Document | None, now: Document | None) -> None:
        self._taint_rules.note(key, before, now)
        for name in pools_of_rules(self.nodes, before, now):
            self.nodes[name].parsed = None

    def note_claim(self, key: Key, before: Claim | None, now: Claim | None) -> None:
        self.claims.note(key, before, now)
        self._count_users(now.users if now else (), 1)
        self._count_users(before.users if before else (), -1)
        if name := _node_of(before):
            del self._node(name).claims[key]
            self._note_freed(self._node(name))
        if now and (name := _node_of(now)):
            self._node(name).claims[key] = now

    def note_pod(self, _key: Key, before: Pod | None, now: Pod | None) -> None:
        if before:
            self._index_pod(before, None)
        if now:
            self._index_pod(now, now)
        self._note_message(before, now)
        if before and before.node and not (now and now.node == before.node):
            self._note_freed(self._node(before.node))

    def _note_message(self, before: Pod | None, now: Pod | None) -> None:
        """Records when a message has arrived. That is unknown if the pod already has it when it is first seen."""
        previous = before if before and now and before.uid == now.uid else None
        if before and not (previous and now and now.is_waiting):
            self._message_ages.pop(before.uid, None)
        if now and now.is_waiting and (previous is None or previous.message != now.message):
            self._message_ages[now.uid] = MessageAge(node_changes=self.node_changes if previous else None)

    def _index_pod(self, pod: Pod, entry: Pod | None) -> None:
        """Adds the pod to each index that it belongs in, or removes it if `entry` is None."""
        _put(self.pods, pod.uid, entry)
        if pod.is_waiting:
            _put(self.waiting, pod.uid, entry)
        elif pod.has_claims:
            self._priorities[pod.priority] += 1 if entry else -1
        if pod.node:
            _put(self._node(pod.node).pods, pod.uid, entry)
        if pod.node and pod.anti_affinity:
            _put(self.repelling, pod.uid, entry)

    def _count_users(self, users: Iterable[str], change: int) -> None:
        for uid in users:
            self._reserved[uid] += change
            if not self._reserved[uid]:
                del self._reserved[uid]

    def _node(self, name: str) -> Node:
        return self.nodes.get(name) or self.nodes.setdefault(name, Node(name=name))

    def _note_freed(self, node: Node) -> None:
        """Records that the node may have more room, or forgets it if nothing remains of it."""
        self.freed.pop(node.name, None)
        if not (node.document or node.slices or node.claims or node.pods):
            del self.nodes[node.name]
        elif node.slices:
            self.freed[node.name] = None
        if len(self.freed) > _MAX_FREED:
            del self.freed[next(iter(self.freed))]


def _without_hold(node: Document) -> Document:
    taints = [taint for taint in fields.sequence(node, "spec", "taints") if not holds.is_hold(taint)]
    return {**node, "spec": {**fields.mapping(node, "spec"), "taints": taints}}


def _node_of(claim: Claim | None) -> str:
    """Returns the node on which the claim has our GPUs, or "". A pool has the name of its node."""
    devices = (use.device for use in read_allocations(claim.document if claim else {}))
    return next((device.pool for device in devices if device.driver == driver.NAME), "")


def _put[Key, Value](index: dict[Key, Value], key: Key, value: Value | None) -> None:
    if value is None:
        index.pop(key, None)
    else:
        index[key] = value
