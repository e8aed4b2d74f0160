"""Bounds for devices that exclude each other through counters, such as the MIG placements of a GPU. Pure.

They let the allocator reject a claim without trying every combination of its small devices.
"""

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from vgpu_kube.scheduling.devices import Pool, PoolDevice


class Demand(NamedTuple):
    """A request for `wanted` of these available devices."""

    wanted: int
    devices: Sequence[PoolDevice]

    @property
    def size(self) -> int:
        """The fewest counters that one of the devices takes entirely. 0 if one is shared, or takes only a part of a counter."""
        return min((len(device.counters) if _is_exclusive(device) else 0 for device in self.devices), default=0)


def cannot_fit(demands: Iterable[Demand]) -> bool:
    """Whether the demands certainly exceed their devices. False does not mean that they fit."""
    devices: set[PoolDevice] = set()
    wanted = counters = 0
    for demand in sorted(demands, key=lambda demand: len(demand.devices)):
        if size := demand.size:
            devices.update(demand.devices)
            wanted, counters = wanted + demand.wanted, counters + demand.wanted * size
            if wanted > _most_disjoint(devices) or counters > len(
                {(device.pool, name) for device in devices for name in device.counters}
            ):
                return True
    return False


def _is_exclusive(device: PoolDevice) -> bool:
    return not device.is_shared and device.counters.items() <= device.pool.counters.items() and all(device.counters.values())


def _most_disjoint(devices: Iterable[PoolDevice]) -> int:
    """An upper bound for how many devices have no counter in common. It is exact for ranges of memory slices."""
    picked: set[tuple[Pool, tuple[str, str]]] = set()  # every device takes one of these counters
    for device in sorted(devices, key=lambda device: max(device.counters)):
        if picked.isdisjoint((device.pool, name) for name in device.counters):
            picked.add((device.pool, max(device.counters)))
    return len(picked)
