"""Reads the devices that the scheduler considers on each node from ResourceSlices and DeviceTaintRules. Pure.

Source: k8s.io/dynamic-resource-allocation, structured/internal/incubating/pools_incubating.go and resourceslice/tracker.
"""

import json
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from decimal import Decimal
from functools import lru_cache
from typing import NamedTuple

from vgpu_kube import fields
from vgpu_kube.cel import matching
from vgpu_kube.documents import Document
from vgpu_kube.requests import exhaustion, spreading
from vgpu_kube.scheduling.capacity import Capacity, amount, read_capacity
from vgpu_kube.scheduling.nodes import untolerated
from vgpu_state import driver

Counters = Mapping[tuple[str, str], Decimal]
"""Amounts by counter set and counter."""


class DeviceId(NamedTuple):
    driver: str
    pool: str
    device: str


@dataclass(eq=False, slots=True, kw_only=True)
class Pool:
    """One generation of a pool. The scheduler ignores it while slices are missing."""

    missing_slices: int
    devices: list[PoolDevice] = field(default_factory=list)
    counters: dict[tuple[str, str], Decimal] = field(default_factory=dict)


@dataclass(eq=False, slots=True, kw_only=True)
class PoolDevice:
    """A published device. `node` is empty if its slice is not bound to one node. It consumes `counters` while it is in use."""

    id: DeviceId
    node: str
    pool: Pool = field(repr=False)
    is_shared: bool
    capacities: Mapping[str, Capacity]
    counters: Counters
    taints: tuple[Document, ...]
    known: matching.CelDevice
    is_exhausted: bool

    def blocking_taints(self, tolerations: Sequence[Document]) -> list[Document]:
        """Returns the taints because of which a request cannot get the device. No toleration opens an exhausted one."""
        return untolerated(self.taints, () if self.is_exhausted else tolerations)

    def overlaps(self, other: PoolDevice) -> bool:
        """Whether allocating one can make the other unavailable."""
        return self is other or (self.pool is other.pool and not self.counters.keys().isdisjoint(other.counters))


def decides_fit(driver_name: str, capacity: str) -> bool:
    """Whether the capacity can keep a request from fitting. Our spreading levels only decide which GPU a share gets."""
    return (driver_name, capacity) != (driver.NAME, spreading.CAPACITY)


class PublishedDevice(NamedTuple):
    """What a `PoolDevice` has from its own slice."""

    id: DeviceId
    is_shared: bool
    capacities: Mapping[str, Capacity]
    counters: Counters
    taints: tuple[Document, ...]
    known: matching.CelDevice
    is_exhausted: bool


class PublishedSlice(NamedTuple):
    """A ResourceSlice. `pool` is the driver and the name of its pool, whose generation has `slices` of them."""

    pool: tuple[str, str]
    generation: int
    slices: int
    node: str
    devices: tuple[PublishedDevice, ...]
    counters: Counters


def read_devices(slices: Iterable[Document], taint_rules: Sequence[Document] = ()) -> dict[str, list[PoolDevice]]:
    """The devices of each pool's newest generation, by node."""
    return join_devices(map(read_published, slices), taint_rules)


def read_published(resource_slice: Document) -> PublishedSlice:
    """Reads a ResourceSlice for `join_devices`, so that a caller can keep the result while other objects change."""
    spec = resource_slice["spec"]
    return PublishedSlice(
        pool=(spec["driver"], spec["pool"]["name"]),
        generation=spec["pool"].get("generation", 0),
        slices=spec["pool"]["resourceSliceCount"],
        node=spec.get("nodeName", ""),
        devices=tuple([_published_device(spec, document) for document in spec.get("devices") or ()]),
        counters=_counters(json.dumps(spec.get("sharedCounters")), "name"),
    )


def join_devices(slices: Iterable[PublishedSlice], taint_rules: Sequence[Document]) -> dict[str, list[PoolDevice]]:
    """Works like `read_devices` for slices that are parsed already."""
    pools: defaultdict[tuple[str, str], dict[int, Pool]] = defaultdict(dict)
    for published in slices:
        pool = pools[published.pool].setdefault(published.generation, Pool(missing_slices=published.slices))
        pool.missing_slices -= 1
        pool.devices += [_device(device, published.node, pool, taint_rules) for device in published.devices]
        pool.counters.update(published.counters)
    by_node: defaultdict[str, list[PoolDevice]] = defaultdict(list)
    for generations in pools.values():
        for device in generations[max(generations)].devices:
            by_node[device.node].append(device)
    return dict(sorted(by_node.items()))


def _published_device(spec: Document, document: Document) -> PublishedDevice:
    return PublishedDevice(
        id=DeviceId(spec["driver"], spec["pool"]["name"], document["name"]),
        is_shared=bool(document.get("allowMultipleAllocations")),
        capacities=_capacities(spec["driver"], json.dumps(document.get("capacity"))),
        counters=_counters(json.dumps(document.get("consumesCounters")), "counterSet"),
        taints=tuple(document.get("taints") or ()),
        known=matching.read_device(spec["driver"], document),
        is_exhausted=spec["driver"] == driver.NAME and exhaustion.is_exhausted(document),
    )


def _device(device: PublishedDevice, node: str, pool: Pool, taint_rules: Sequence[Document]) -> PoolDevice:
    ruled = [rule["spec"]["taint"] for rule in taint_rules if selects_device(rule["spec"].get("deviceSelector"), device.id)]
    return PoolDevice(
        id=device.id,
        node=node,
        pool=pool,
        is_shared=device.is_shared,
        capacities=device.capacities,
        counters=device.counters,
        taints=(*device.taints, *ruled),
        known=device.known,
        is_exhausted=device.is_exhausted,
    )


def selects_device(selector: Document | None, name: DeviceId) -> bool:
    """Whether the deviceSelector of a DeviceTaintRule matches. None matches nothing."""
    return selector is not None and all(selector.get(key, value) == value for key, value in name._asdict().items())


def pools_of_rules(pools: Iterable[str], *rules: Document | None) -> list[str]:
    """Returns those of the pools in which these DeviceTaintRules can select a device."""
    named = {fields.mapping(rule, "spec", "deviceSelector").get("pool") for rule in rules if rule}
    return [pool for pool in pools if None in named or pool in named]


@lru_cache(maxsize=1024)  # equal devices share these values, which saves most of the memory in a large cluster
def _capacities(driver_name: str, text: str) -> Mapping[str, Capacity]:
    capacities = json.loads(text) or {}
    return {name: read_capacity(capacity) for name, capacity in capacities.items() if decides_fit(driver_name, name)}


@lru_cache(maxsize=1024)
def _counters(text: str, set_key: str) -> Counters:
    sets = json.loads(text) or ()
    return {
        (counter_set[set_key], name): amount(value["value"])
        for counter_set in sets
        for name, value in counter_set["counters"].items()
    }
