"""Which MIG placement a request gets. Pure.

A placement is a MIG instance that dra-plugin would create. Placements overlap, so their number and their sum mean nothing.
"""

from collections.abc import Collection
from functools import lru_cache

from vgpu_kube.cel import matching
from vgpu_kube.mig import compute_percent
from vgpu_kube.requests.hardware import DeviceModel

STATIC_ONLY = "device.attributes['manager.nvidia.com'].uuid != ''"
"""The selector that excludes all placements."""


@lru_cache(maxsize=256)
def select(devices: frozenset[DeviceModel], selectors: tuple[str, ...]) -> frozenset[DeviceModel]:
    """The devices that may match."""
    for selector in selectors:  # one by one, because the class excludes most devices without CEL
        devices = frozenset(device for device in devices if device.may_match((selector,)))
    return devices


def first_choices(devices: Collection[DeviceModel], selectors: tuple[str, ...], least_bytes: int) -> set[DeviceModel]:
    """The `devices` of one node, without the placements that are too small or that the scheduler passes over for a smaller one.

    dra-plugin publishes the placements of a GPU by ascending size, and the scheduler takes the first that fits.
    """
    adequate = [device for device in devices if not device.is_placement or device.memory_bytes >= least_bytes]
    smallest: dict[int, tuple[int, int]] = {}
    for device in adequate:
        if device.is_placement and matching.matches(selectors, device.known):
            smallest[device.number] = min(rank(device), smallest.get(device.number, rank(device)))
    return {device for device in adequate if not device.is_placement or rank(device) <= smallest.get(device.number, rank(device))}


def rank(device: DeviceModel) -> tuple[int, int]:
    """The order in which the scheduler tries the placements of a GPU."""
    return device.memory_bytes, compute_percent(profile_of(device), model_of(device))


def profile_of(device: DeviceModel) -> str:
    return str(device.attributes.get("profile"))


def model_of(device: DeviceModel) -> str:
    return str(device.attributes.get("productName", "an unknown GPU model"))
