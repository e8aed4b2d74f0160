"""A GPU that creates MIG instances on demand: which instances it has, and which still fit. Pure.

Its published placements overlap. They are possibilities, so their sizes are never added up.
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import groupby
from typing import NamedTuple

from vgpu_kube.mig import memory_slices
from vgpu_state import driver

_NONE = "none"
_BLOCKED = driver.MIG_BLOCKED_TAINT.rpartition("/")[2]


class PublishedMig(NamedTuple):
    """A placement or a static MIG device in a ResourceSlice. One that `is_retired` gets no new claims."""

    name: str
    profile: str
    memory_bytes: int
    is_placement: bool
    taints: tuple[str, ...]
    is_retired: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class MigInstance:
    """A MIG instance: an allocated placement, or with `is_static` an instance that an administrator has created."""

    device: str
    profile: str
    memory_bytes: int
    slices: tuple[int, ...]
    is_static: bool
    is_available: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class FittingProfile:
    """A profile with the placements that a new claim can get. They overlap those of other profiles, but not each other."""

    profile: str
    memory_bytes: int
    devices: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class DynamicMig:
    """The layout of a GPU that creates MIG instances on demand.

    `free_slices` are the memory slices without an instance. `taints` exclude some of the GPU's devices, but not all.
    `available_bytes` is the most memory that new claims can get together.
    """

    instances: tuple[MigInstance, ...]
    free_slices: tuple[int, ...]
    fitting_profiles: tuple[FittingProfile, ...]
    available_bytes: int
    taints: tuple[str, ...]


def lay_out(published: Sequence[PublishedMig], allocated: Collection[str]) -> DynamicMig | None:
    """Returns a GPU's layout from its published devices and the names of the allocated ones. None if it has no placement."""
    if not any(device.is_placement for device in published):
        return None
    existing = sorted((device for device in published if not device.is_placement or device.name in allocated), key=_start)
    taken = {number for name in (*allocated, *(device.name for device in existing)) for number in memory_slices(name)}
    static = _slices_of(device for device in published if not device.is_placement)
    # A static instance accounts for the placements that it blocks. Any others are blocked by an instance that is not published.
    unexplained = [
        device for device in published if _BLOCKED not in device.taints or static.isdisjoint(memory_slices(device.name))
    ]
    stuck = _slices_of(unexplained) - _slices_of(device for device in published if _BLOCKED not in device.taints)
    free = _slices_of(published) - taken - stuck
    fitting = [
        device
        for device in published
        if device.is_placement and _is_open(device) and taken.isdisjoint(memory_slices(device.name))
    ]
    taints = {taint for device in unexplained for taint in device.taints}.difference(common_taints(published))
    instances = tuple(_instance(device, allocated) for device in existing)
    profiles = _by_profile(fitting)
    return DynamicMig(
        instances=instances,
        free_slices=tuple(sorted(free)),
        fitting_profiles=profiles,
        available_bytes=_available_bytes(instances, profiles),
        taints=tuple(sorted(taints)),
    )


def with_taints(layout: DynamicMig, taints: Mapping[str, Collection[str]]) -> DynamicMig:
    """Returns the layout with additional taints, which are given by device."""
    instances = tuple(
        replace(instance, is_available=False) if taints.get(instance.device) else instance for instance in layout.instances
    )
    narrowed = (
        replace(profile, devices=tuple(name for name in profile.devices if not taints.get(name)))
        for profile in layout.fitting_profiles
    )
    profiles = tuple(profile for profile in narrowed if profile.devices)
    return replace(
        layout,
        instances=instances,
        fitting_profiles=profiles,
        available_bytes=_available_bytes(instances, profiles),
        taints=tuple(sorted(set(layout.taints).union(*taints.values()))),
    )


def common_taints(published: Sequence[PublishedMig]) -> tuple[str, ...]:
    """Returns the taints of the GPU itself, which all its devices have."""
    return tuple(taint for taint in published[0].taints if all(taint in device.taints for device in published))


def max_memory_bytes(devices: Iterable[tuple[str, int]]) -> int:
    """Returns the most memory that non-overlapping devices can have together. Each device is a name and its memory."""
    best = {0: 0}  # by the end of the last device
    for slices, memory_bytes in sorted(
        ((memory_slices(name), size) for name, size in devices), key=lambda device: device[0].stop
    ):
        before = max(total for stop, total in best.items() if stop <= slices.start)
        best[slices.stop] = max(best.get(slices.stop, 0), before + memory_bytes)
    return max(best.values())


def format_layout(layout: DynamicMig, *, is_schedulable: bool) -> tuple[str, str, str]:
    """Returns the instances, the free memory slices and the profiles that fit, as texts."""
    counts = Counter(f"{instance.profile} (static)" if instance.is_static else instance.profile for instance in layout.instances)
    instances = ", ".join(name if count == 1 else f"{count} × {name}" for name, count in counts.items())
    fits = ", ".join(profile.profile for profile in layout.fitting_profiles if is_schedulable) or _NONE
    tainted = f" (some placements are tainted: {', '.join(layout.taints)})" if layout.taints else ""
    return instances or _NONE, format_slices(layout.free_slices) or _NONE, fits + tainted


def format_slices(slices: Iterable[int]) -> str:
    """Formats slice numbers as ranges, such as "0-3, 6"."""
    runs = ([number for _, number in run] for _, run in groupby(enumerate(sorted(slices)), key=lambda pair: pair[1] - pair[0]))
    return ", ".join(f"{run[0]}-{run[-1]}" if run[1:] else str(run[0]) for run in runs)


def _slices_of(devices: Iterable[PublishedMig]) -> set[int]:
    return {number for device in devices for number in memory_slices(device.name)}


def _start(device: PublishedMig) -> int:
    return memory_slices(device.name).start


def _is_open(device: PublishedMig) -> bool:
    return not (device.taints or device.is_retired)


def _instance(device: PublishedMig, allocated: Collection[str]) -> MigInstance:
    return MigInstance(
        device=device.name,
        profile=device.profile,
        memory_bytes=device.memory_bytes,
        slices=tuple(memory_slices(device.name)),
        is_static=not device.is_placement,
        is_available=_is_open(device) and device.name not in allocated,
    )


def _by_profile(placements: Iterable[PublishedMig]) -> tuple[FittingProfile, ...]:
    by_size: defaultdict[tuple[int, str], list[str]] = defaultdict(list)
    for placement in sorted(placements, key=_start):
        by_size[placement.memory_bytes, placement.profile].append(placement.name)
    return tuple(
        FittingProfile(profile=profile, memory_bytes=size, devices=tuple(names))
        for (size, profile), names in sorted(by_size.items())
    )


def _available_bytes(instances: Iterable[MigInstance], profiles: Iterable[FittingProfile]) -> int:
    static = sum(instance.memory_bytes for instance in instances if instance.is_available)
    return static + max_memory_bytes((name, profile.memory_bytes) for profile in profiles for name in profile.devices)
