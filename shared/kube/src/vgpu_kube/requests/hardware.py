"""The GPUs that the cluster has, or had since this process began: what is possible at all, whatever is free today. Pure.

A cluster with 40000 GPUs has few different ones. So equal devices are one object here, without what only one GPU has.
"""

from __future__ import annotations

import json
import sys
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from functools import lru_cache

from vgpu_kube.cel import matching, syntax
from vgpu_kube.mig import is_placement
from vgpu_kube.quantity import parse_quantity
from vgpu_kube.requests.asked import Kind, Object
from vgpu_state import driver

_OF_ONE_GPU = ("uuid", "parentUUID", "resource.kubernetes.io/pciBusID", "resource.kubernetes.io/pcieRoot")
_SHORT_NAMES = tuple(name.rpartition("/")[2] for name in _OF_ONE_GPU)
_NO_UUID = ("uuid", {"string": ""})
_MOST_KEPT = 1 << 14


@dataclass(frozen=True, eq=False, slots=True, kw_only=True)
class DeviceModel:
    """A device by which nodes offer a GPU or a part of it. `number` is the N of /dev/nvidiaN.

    `attributes` and `known`, which selectors look at, lack what only one GPU has, such as its UUID. A MIG placement
    has no UUID, and keeps the empty attribute. `counters` are the names of the GPU's counters that the device consumes.
    """

    name: str
    kind: Kind
    memory_bytes: int
    cores_percent: int
    attributes: Mapping[str, object]
    known: matching.CelDevice
    has_counters: bool = False
    is_placement: bool = False
    counters: frozenset[str] = frozenset()

    @property
    def number(self) -> int:
        return int(self.name.split("-")[1])

    def may_match(self, expressions: Iterable[str]) -> bool:
        """Whether one of the equal devices may match all these CEL selectors."""
        return matching.matches((one for one in expressions if not _tests_presence(one)), self.known) is not False


Node = frozenset[DeviceModel]
"""All devices of a node. Most nodes of a cluster are equal."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SliceDevices:
    """The devices of a ResourceSlice. `own` are the attributes that only one GPU has, with their values and devices."""

    node: str
    devices: tuple[DeviceModel, ...]
    own: tuple[tuple[str, str, frozenset[DeviceModel]], ...]
    has_admin: bool = False


def read_slice(document: Object) -> SliceDevices:
    """What the slice offers. Its taints do not matter: a GPU that is ill today may be well tomorrow."""
    spec = document["spec"]
    listed = spec.get("devices") or ()
    devices = [device for device in listed if device["name"] not in driver.NOT_GPUS]
    found = tuple(_device(_text(device)) for device in devices)
    own: defaultdict[tuple[str, str], frozenset[DeviceModel]] = defaultdict(frozenset)
    for device, attributes in zip(found, (one.get("attributes") or {} for one in devices), strict=True):
        for name in (one for one in _OF_ONE_GPU if attributes.get(one, {}).get("string")):
            key = name, sys.intern(attributes[name]["string"])  # nodes of one model have the same PCI addresses
            own[key] = _union(own[key], frozenset((device,)))
    return SliceDevices(
        node=sys.intern(spec.get("nodeName", "")),
        devices=found,
        own=tuple((*key, some) for key, some in own.items()),
        has_admin=any(device["name"] == driver.ADMIN_DEVICE for device in listed),
    )


class Hardware:
    """All kinds of nodes. It is told of each slice that came, changed or went.

    A GPU that a node no longer offers still counts: it may be lost today, or its node may be away.
    """

    def __init__(self) -> None:
        self._nodes: defaultdict[str, dict[str, DeviceModel]] = defaultdict(dict)
        self._slices: Counter[str] = Counter()
        self._past: dict[Node, str] = {}
        self._kinds: dict[Node, str] = {}
        self._devices: frozenset[DeviceModel] = frozenset()
        self.placements: dict[str, Counter[DeviceModel]] = {}
        self._dynamic: frozenset[Node] = frozenset()
        self._has_changed = False
        self.own: defaultdict[str, dict[str, frozenset[DeviceModel]]] = defaultdict(dict)
        """The attributes that only one GPU has, with the devices that have each value."""

    @property
    def nodes(self) -> Mapping[Node, str]:
        """The different nodes, each with the name of one of them."""
        self._sum_up()
        return self._kinds

    @property
    def devices(self) -> frozenset[DeviceModel]:
        """The different devices of all nodes."""
        self._sum_up()
        return self._devices

    @property
    def dynamic_nodes(self) -> frozenset[Node]:
        """The different nodes that publish MIG placements, or did before they were removed: an autoscaler may restore them."""
        self._sum_up()
        return self._dynamic

    def device(self, node: str, name: str) -> DeviceModel | None:
        """A device that a node offers now. None if it does not."""
        return self._nodes[node].get(name) if node in self._nodes else None

    def devices_of(self, node: str) -> Collection[DeviceModel]:
        """The devices of a node that is there now."""
        return self._nodes.get(node, {}).values()

    def pinned(self, selectors: Iterable[str]) -> frozenset[DeviceModel]:
        """The devices that remain if the selectors require known UUIDs or PCI addresses. Otherwise all."""
        found = self.devices
        for domain, name, values in (one for selector in selectors for one in syntax.required_values(matching.tree_of(selector))):
            known = self._own_values(domain, name)
            if all(value in known for value in values):
                found &= frozenset().union(*(known[str(value)] for value in values))
        return found

    def ignores_part_of(self, selectors: Iterable[str]) -> bool:
        """Whether the selectors have a condition on a UUID or PCI address that `pinned` does not apply."""
        conditions = (one for selector in selectors for one in syntax.conditions(matching.tree_of(selector)))
        return any(_names_own_attribute(one) and not self._pins(one) for one in conditions)

    def note(self, _key: object, before: SliceDevices | None, now: SliceDevices | None) -> None:
        """Takes up a change of a slice. None stands for a slice that is not there."""
        self._has_changed = True
        self._count_placements(now, 1)
        self._count_placements(before, -1)
        if now is not None:
            self._slices[now.node] += before is None
            self._nodes[now.node] |= {device.name: device for device in now.devices}
            for name, value, devices in now.own:
                self.own[name][value] = _union(self.own[name].get(value, frozenset()), devices)
        elif before is not None:
            self._slices[before.node] -= 1
            if not self._slices[before.node]:
                del self._slices[before.node]
                self._past[frozenset(self._nodes.pop(before.node).values())] = before.node

    def _count_placements(self, devices: SliceDevices | None, sign: int) -> None:
        if devices is None or not (change := {one: sign for one in devices.devices if one.is_placement}):
            return
        if counts := self.placements.pop(devices.node, Counter()) + Counter(change):
            self.placements[devices.node] = counts

    def _pins(self, condition: syntax.Expr) -> bool:
        required = syntax.required_values(condition)
        return any(all(value in self._own_values(domain, name) for value in values) for domain, name, values in required)

    def _own_values(self, domain: str, name: str) -> Mapping[str, frozenset[DeviceModel]]:
        return self.own.get(name if domain == driver.NAME else f"{domain}/{name}", {})

    def _sum_up(self) -> None:
        """Thousands of slices may come at once, so this is done when somebody asks."""
        if self._has_changed:
            self._kinds = self._past | {frozenset(devices.values()): name for name, devices in self._nodes.items()}
            self._devices = frozenset().union(*self._kinds)
            removed = (node for node, name in self._past.items() if name not in self._nodes)
            self._dynamic = frozenset(node for node in removed if any(one.is_placement for one in node)).union(
                frozenset(placements).union(one for one in self.devices_of(name) if not one.is_placement)
                for name, placements in self.placements.items()
            )
            self._has_changed = False


@lru_cache(maxsize=1024)
def _tests_presence(selector: str) -> bool:
    """Whether the selector may be like `has(….uuid)`, which is false for what is known here, and true for each GPU."""
    tree = matching.tree_of(selector)
    may_test = any(one.form == "loop" or one.calls("has", "@in", "_?._", "_[?_]") for one in tree.walk())
    return may_test and _names_own_attribute(tree)


def _names_own_attribute(tree: syntax.Expr) -> bool:
    return any(one.form == "constant" and one.value in _SHORT_NAMES for one in tree.walk())


@lru_cache(maxsize=_MOST_KEPT)  # so that equal GPUs share one set
def _union(one: frozenset[DeviceModel], other: frozenset[DeviceModel]) -> frozenset[DeviceModel]:
    return one | other


def _text(device: Object) -> str:
    """The device without what only one GPU has: the same text for all equal devices."""
    typed = device.get("attributes") or {}
    attributes = {name: value for name, value in typed.items() if name not in _OF_ONE_GPU or (name, value) == _NO_UUID}
    capacity = {name: one["value"] for name, one in (device.get("capacity") or {}).items()}
    is_shared = device.get("allowMultipleAllocations", False)
    counters = [sorted(one.get("counters") or ()) for one in device.get("consumesCounters") or ()]
    return json.dumps([device["name"], attributes, capacity, is_shared, counters], sort_keys=True)


@lru_cache(maxsize=_MOST_KEPT)
def _device(text: str) -> DeviceModel:
    name, typed, capacity, is_shared, counters = json.loads(text)
    attributes = {attribute: next(iter(value.values())) for attribute, value in typed.items()}
    kind = attributes.get("type")
    sizes = {key: {"value": value} for key, value in capacity.items()}
    return DeviceModel(
        name=name,
        kind=Kind(kind) if kind in list(Kind) else Kind.OTHER,
        memory_bytes=parse_quantity(capacity.get("memory", "0"), field="memory"),
        cores_percent=parse_quantity(capacity.get("cores", "100"), field="cores"),
        attributes=attributes,
        known=matching.read_device(driver.NAME, {"attributes": typed, "capacity": sizes, "allowMultipleAllocations": is_shared}),
        has_counters=bool(counters),
        is_placement=is_placement(typed),
        counters=frozenset().union(*counters),
    )
