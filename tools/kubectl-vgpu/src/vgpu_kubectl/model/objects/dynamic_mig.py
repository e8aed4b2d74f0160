"""A GPU that creates MIG instances on demand: which instances it has, and which still fit. Pure.

Its published placements overlap. They are possibilities, so their sizes are never added up.
"""

from __future__ import annotations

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
    """An allocated placement, or an instance that an administrator made, which `is_static`."""

    device: str
    profile: str
    memory_bytes: int
    slices: tuple[int, ...]
    is_static: bool
    is_available: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class FittingProfile:
    """A profile with its placements that a new claim can get. They do not overlap each other, but those of other profiles."""

    profile: str
    memory_bytes: int
    devices: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class DynamicMig:
    """`free_slices` are the memory slices without an instance. `taints` close some of the GPU's devices, but not all.

    `available_bytes` is the most memory that new claims can get together.
    """

    instances: tuple[MigInstance, ...]
    free_slices: tuple[int, ...]
    fitting_profiles: tuple[FittingProfile, ...]
    available_bytes: int
    taints: tuple[str, ...]


def lay_out(published: Sequence[PublishedMig], allocated: Collection[str]) -> DynamicMig | None:
    """One GPU by its devices and the names of those in use. None if it has no placement."""
    if not any(one.is_placement for one in published):
        return None
    existing = sorted((one for one in published if not one.is_placement or one.name in allocated), key=_start)
    taken = {number for name in (*allocated, *(one.name for one in existing)) for number in memory_slices(name)}
    static = _slices_of(one for one in published if not one.is_placement)
    # A static instance accounts for the placements that it blocks. Any others are blocked by an instance that is not published.
    unexplained = [one for one in published if _BLOCKED not in one.taints or static.isdisjoint(memory_slices(one.name))]
    stuck = _slices_of(unexplained) - _slices_of(one for one in published if _BLOCKED not in one.taints)
    free = _slices_of(published) - taken - stuck
    fitting = [one for one in published if one.is_placement and _is_open(one) and taken.isdisjoint(memory_slices(one.name))]
    taints = {taint for one in unexplained for taint in one.taints}.difference(common_taints(published))
    instances = tuple(_instance(one, allocated) for one in existing)
    profiles = _by_profile(fitting)
    return DynamicMig(
        instances=instances,
        free_slices=tuple(sorted(free)),
        fitting_profiles=profiles,
        available_bytes=_available_bytes(instances, profiles),
        taints=tuple(sorted(taints)),
    )


def with_taints(layout: DynamicMig, taints: Mapping[str, Collection[str]]) -> DynamicMig:
    """The same with further taints, by device."""
    instances = tuple(replace(one, is_available=False) if taints.get(one.device) else one for one in layout.instances)
    narrowed = (
        replace(one, devices=tuple(name for name in one.devices if not taints.get(name))) for one in layout.fitting_profiles
    )
    profiles = tuple(one for one in narrowed if one.devices)
    return replace(
        layout,
        instances=instances,
        fitting_profiles=profiles,
        available_bytes=_available_bytes(instances, profiles),
        taints=tuple(sorted(set(layout.taints).union(*taints.values()))),
    )


def common_taints(published: Sequence[PublishedMig]) -> tuple[str, ...]:
    """The taints of the GPU itself, which all its devices have."""
    return tuple(taint for taint in published[0].taints if all(taint in one.taints for one in published))


def most_bytes(devices: Iterable[tuple[str, int]]) -> int:
    """The most memory that some of these devices, each with its name and memory, can have side by side."""
    best = {0: 0}  # by the end of the last device
    for slices, memory_bytes in sorted(((memory_slices(name), size) for name, size in devices), key=lambda one: one[0].stop):
        before = max(total for stop, total in best.items() if stop <= slices.start)
        best[slices.stop] = max(best.get(slices.stop, 0), before + memory_bytes)
    return max(best.values())


def shown(layout: DynamicMig, *, is_schedulable: bool) -> tuple[str, str, str]:
    """The instances, the free memory slices and the profiles that fit, as texts."""
    counts = Counter(f"{one.profile} (static)" if one.is_static else one.profile for one in layout.instances)
    instances = ", ".join(name if count == 1 else f"{count} × {name}" for name, count in counts.items())
    fits = ", ".join(one.profile for one in layout.fitting_profiles if is_schedulable) or _NONE
    tainted = f" (some placements are tainted: {', '.join(layout.taints)})" if layout.taints else ""
    return instances or _NONE, shown_slices(layout.free_slices) or _NONE, fits + tainted


def shown_slices(slices: Iterable[int]) -> str:
    """Such as "0-3, 6"."""
    runs = ([number for _, number in run] for _, run in groupby(enumerate(sorted(slices)), key=lambda one: one[1] - one[0]))
    return ", ".join(f"{run[0]}-{run[-1]}" if run[1:] else str(run[0]) for run in runs)


def _slices_of(devices: Iterable[PublishedMig]) -> set[int]:
    return {number for one in devices for number in memory_slices(one.name)}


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
    found: defaultdict[tuple[int, str], list[str]] = defaultdict(list)
    for one in sorted(placements, key=_start):
        found[one.memory_bytes, one.profile].append(one.name)
    return tuple(
        FittingProfile(profile=profile, memory_bytes=size, devices=tuple(names))
        for (size, profile), names in sorted(found.items())
    )


def _available_bytes(instances: Iterable[MigInstance], profiles: Iterable[FittingProfile]) -> int:
    static = sum(one.memory_bytes for one in instances if one.is_available)
    return static + most_bytes((name, one.memory_bytes) for one in profiles for name in one.devices)
