"""The nodes with their GPUs, claims and pods, kept up to date by the changes that watches report. It knows no hints. Pure."""

import json
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, field

from vgpu_kube.cluster.kept import Slice
from vgpu_kube.scheduling.capacity import ZERO, read_amounts
from vgpu_kube.scheduling.claims import DeviceUse, read_allocations
from vgpu_kube.scheduling.devices import PoolDevice, decides_fit, pools_of_rules, read_devices
from vgpu_state import driver
from vgpu_webhook.admission import Document
from vgpu_webhook.packing.hints.policy.pods import VOLUMES, Pod
from vgpu_webhook.packing.hints.policy.references import UNLIMITED, References
from vgpu_webhook.packing.hints.policy.rooms import NodeCapacity

Key = tuple[str, str]


@dataclass(slots=True, kw_only=True)
class _Node:
    document: Document | None = None
    slices: dict[Key, str] = field(default_factory=dict)
    devices: Sequence[PoolDevice] | None = None  # parsed on demand
    uses: dict[Key, list[DeviceUse]] = field(default_factory=dict)
    pods: dict[Key, Pod] = field(default_factory=dict)
    last_room: NodeCapacity | None = None


class Inventory:
    """The state of each node. `changed` has the names of those whose free capacity may have changed. The caller removes them."""

    def __init__(self) -> None:
        self._nodes: defaultdict[str, _Node] = defaultdict(_Node)
        self._taint_rules: dict[Key, Document] = {}
        self.changed: set[str] = set()
        self.references = References(self.changed.add)

    def note_node(self, key: Key, _before: Document | None, now: Document | None) -> None:
        self._change(key[1]).document = now

    def note_slice(self, key: Key, before: Slice | None, now: Slice | None) -> None:
        for version in filter(None, (before, now)):
            node = self._change(version.node)
            node.devices = None
            node.slices.pop(key, None)
        if now:
            self._nodes[now.node].slices[key] = now.text

    def note_taint_rule(self, key: Key, before: Document | None, now: Document | None) -> None:
        """Records a DeviceTaintRule, which drains GPUs or holds them for a pod that preempts."""
        self._taint_rules.pop(key, None)
        if now:
            self._taint_rules[key] = now
        for name in pools_of_rules(self._nodes, before, now):
            self._change(name).devices = None

    def note_claim(self, key: Key, before: Document | None, now: Document | None) -> None:
        if old := _our_uses(before):
            self._change(old[0].device.pool).uses.pop(key, None)
        if new := _our_uses(now):
            self._change(new[0].device.pool).uses[key] = new

    def note_pod(self, key: Key, before: Pod | None, now: Pod | None) -> None:
        if before and before.occupied_node:
            self._change(before.occupied_node).pods.pop(key, None)
        if now and now.occupied_node:
            self._change(now.occupied_node).pods[key] = now

    def room(self, name: str) -> NodeCapacity | None:
        """Returns what is free on a node. None if it lacks our GPUs, or the scheduler is preempting pods there."""
        node = self._nodes.get(name) or _Node()
        if node.document is None or not node.slices or any(pod.waiting and pod.waiting.failure for pod in node.pods.values()):
            return None
        if node.devices is None:
            rules = list(self._taint_rules.values())
            node.devices = read_devices(map(json.loads, node.slices.values()), rules).get(name, ())
        allocatable, pods = read_amounts(node.document["allocatable"]), node.pods.values()
        free = {name: amount - sum(pod.requests.get(name, ZERO) for pod in pods) for name, amount in allocatable.items()}
        volume_claims = ((key[0], claim) for key, pod in node.pods.items() for claim in pod.volume_claims)
        uses, last = tuple(use for uses in node.uses.values() for use in uses), node.last_room
        node.last_room = NodeCapacity(
            name=name,
            node=node.document,
            devices=node.devices,
            uses=uses,
            allocatable={**allocatable, VOLUMES: UNLIMITED},
            free={**free, VOLUMES: self.references.attachable(name, volume_claims)},
            repels=tuple(selector for pod in pods for selector in pod.repels),
            known_gpus=last.gpus if last and last.devices is node.devices and last.uses == uses else None,
        )
        return node.last_room

    def has_pods_below(self, name: str, priority: int) -> bool:
        return name in self._nodes and any(pod.node and pod.priority < priority for pod in self._nodes[name].pods.values())

    def release(self, name: str) -> None:
        """Forgets a node of which nothing remains."""
        node = self._nodes.get(name)
        if node and not (node.document or node.slices or node.uses or node.pods):
            del self._nodes[name]

    def _change(self, name: str) -> _Node:
        self.changed.add(name)
        return self._nodes[name]


def _our_uses(claim: Document | None) -> list[DeviceUse]:
    """Returns the claim's allocations of our devices. They are all on one node, after which their pool is named.

    It omits the spreading level, as `read_devices` does. A followed hint then leaves the GPUs in the state that was planned.
    """
    return [
        DeviceUse(device, {name: amount for name, amount in consumed.items() if decides_fit(device.driver, name)})
        for device, consumed in read_allocations(claim or {})
        if device.driver == driver.NAME
    ]
