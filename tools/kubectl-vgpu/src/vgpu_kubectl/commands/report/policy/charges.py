"""Turns what containers held and used into GPU-hours and GiB-hours.

Allocated GPU-hours are a share's cores / 100, or without a compute limit its fraction of the GPU's memory. A whole GPU counts as
1, a MIG device as its fraction of the compute, and admin access as nothing. Containers that hold one device at the same time
divide it equally. Used GiB-hours exclude virtual memory.

A share counts while its container runs. A whole GPU, a MIG device or a share without NRI counts while kubelet lists it for a
container, even one that never starts.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from typing import NamedTuple

from vgpu_kubectl.commands.report.policy.spans import HOUR_S
from vgpu_state.units import GIB

AMOUNTS = ("gpu_hours_allocated", "gpu_hours_used", "gib_hours_allocated", "gib_hours_used", "gpu_hours_dominant")

_TOLERANCE = 0.005  # a new container's usage is unknown for one poll


class ContainerDevice(NamedTuple):
    """A container on a device, with the labels of its metrics. `group` is the name of its row."""

    uuid: str
    device: str
    claim: str
    namespace: str
    pod: str
    container: str
    group: str


@dataclass(frozen=True, slots=True, kw_only=True)
class UsageIntegrals:
    """A holder's limits and usage as integrals over time, in byte-seconds and percent-seconds. None means no sample.

    `owned_s` is the holder's part of the time of a whole GPU or MIG device, which it divides with simultaneous holders.
    `admin_s` is its time with admin access. `memory_excess_s` is the integral of how far its fraction of the GPU's memory
    exceeds its fraction of the compute.
    """

    held_s: float = 0
    owned_s: float | None = None
    admin_s: float = 0
    memory_limit: float | None = None
    compute_limit: float | None = None
    memory_excess_s: float = 0
    memory_used: float = 0
    compute_used: float = 0
    memory_known_s: float = 0
    compute_known_s: float = 0


@dataclass(frozen=True, slots=True)
class MeasuredHours:
    """Hours that were measured during `known_s` of the `held_s` for which containers held a device."""

    hours: float = 0
    known_s: float = 0
    held_s: float = 0

    def __add__(self, other: MeasuredHours) -> MeasuredHours:
        return MeasuredHours(self.hours + other.hours, self.known_s + other.known_s, self.held_s + other.held_s)


Charge = Mapping[str, MeasuredHours]
"""Amounts by the names in `AMOUNTS`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Row:
    """One row of the report. None means unknown.

    `incomplete` names the amounts that are unknown, or known for only a part of the containers' time.
    """

    name: str
    gpu_hours_allocated: float | None
    gpu_hours_used: float | None
    gib_hours_allocated: float | None
    gib_hours_used: float | None
    gpu_hours_dominant: float | None
    incomplete: tuple[str, ...]


def plan_charges(
    readings: Mapping[ContainerDevice, UsageIntegrals], *, sizes: Mapping[str, float], given: Mapping[str, float]
) -> tuple[dict[ContainerDevice, Charge], float]:
    """Returns each holder's charge, and the allocated GiB-hours that no container held.

    By UUID, `sizes` has the GPUs' bytes, and `given` their allocated byte-seconds.
    """
    by_gpu: defaultdict[str, dict[ContainerDevice, Charge]] = defaultdict(dict)
    for holder, reading in readings.items():
        by_gpu[holder.uuid][holder] = _charge(holder, reading, sizes.get(holder.uuid, 0))
    unheld = 0.0
    for uuid, byte_seconds in given.items():
        allocated = byte_seconds / GIB / HOUR_S
        by_gpu[uuid] = _within_allocation(by_gpu[uuid], allocated, readings)
        unheld += max(allocated - _gib_hours(by_gpu[uuid].values()), 0)
    return {holder: charge for charges in by_gpu.values() for holder, charge in charges.items()}, unheld


def add(charges: Iterable[Charge]) -> Charge:
    listed = list(charges)
    return {name: sum((charge[name] for charge in listed), MeasuredHours()) for name in AMOUNTS}


def make_row(name: str, charge: Charge) -> Row:
    hours = {
        key: None if amount.held_s and not amount.known_s else round(float(amount.hours), 4) for key, amount in charge.items()
    }
    incomplete = tuple(key for key, amount in charge.items() if amount.known_s < amount.held_s * (1 - _TOLERANCE))
    return Row(name=name, incomplete=incomplete, **hours)


def _charge(holder: ContainerDevice, reading: UsageIntegrals, size_bytes: float) -> Charge:
    def allocated(seconds: float | None) -> MeasuredHours:
        return (
            MeasuredHours(0, 0, reading.held_s)
            if seconds is None
            else MeasuredHours(seconds / HOUR_S, reading.held_s, reading.held_s)
        )

    gpu_s, byte_s = _allocation(holder, reading, size_bytes)
    return {
        "gpu_hours_allocated": allocated(gpu_s),
        "gpu_hours_used": MeasuredHours(reading.compute_used / 100 / HOUR_S, reading.compute_known_s, reading.held_s),
        "gib_hours_allocated": allocated(None if byte_s is None else byte_s / GIB),
        "gib_hours_used": MeasuredHours(reading.memory_used / GIB / HOUR_S, reading.memory_known_s, reading.held_s),
        "gpu_hours_dominant": allocated(_dominant_s(reading, gpu_s, size_bytes)),
    }


def _allocation(holder: ContainerDevice, reading: UsageIntegrals, size_bytes: float) -> tuple[float | None, float | None]:
    """Returns GPU-seconds and byte-seconds. A GPU with unified memory has no size, and NVML can hide that of a MIG device."""
    if reading.admin_s:
        return 0, 0
    if reading.memory_limit is None:
        if reading.owned_s is None or "mig-" in holder.device.lower():
            return None, None
        return reading.owned_s, reading.owned_s * size_bytes if size_bytes else None
    part = _owned_part(reading)
    byte_s = reading.memory_limit * part
    if reading.compute_limit is not None:
        return reading.compute_limit / 100 * part, byte_s
    return min(byte_s / size_bytes, reading.held_s) if size_bytes else None, byte_s


def _dominant_s(reading: UsageIntegrals, gpu_s: float | None, size_bytes: float) -> float | None:
    """Returns GPU-seconds by the larger of the memory and compute fractions. Oversubscribed memory counts as one GPU at most."""
    if gpu_s is None or reading.admin_s or reading.memory_limit is None or reading.compute_limit is None:
        return gpu_s
    return min(gpu_s + reading.memory_excess_s * _owned_part(reading), reading.held_s) if size_bytes else None


def _owned_part(reading: UsageIntegrals) -> float:
    return reading.owned_s / reading.held_s if reading.owned_s and reading.held_s else 1


def _within_allocation(
    charges: dict[ContainerDevice, Charge], allocated: float, readings: Mapping[ContainerDevice, UsageIntegrals]
) -> dict[ContainerDevice, Charge]:
    """Reduces the charges on a GPU to its `allocated` GiB-hours, for holders that can be listed without an allocation.

    Scrapes can list the holder of a whole GPU for a little longer than its allocation. Without NRI, each container of a claim is
    listed with all of the claim's shares.
    """
    whole = {holder for holder in charges if holder.claim and readings[holder].memory_limit is None}
    excess = _gib_hours(charges.values()) - allocated
    if excess <= allocated * 1e-6:
        return charges
    on_claim = Counter((holder.namespace, holder.claim) for holder in charges if holder.claim)
    doubtful = [holder for holder in charges if holder in whole or on_claim[holder.namespace, holder.claim] > 1]
    kept = 1 - excess / max(_gib_hours(charges[holder] for holder in doubtful), excess)
    return charges | {holder: _scaled(charges[holder], kept) for holder in doubtful}


def _scaled(charge: Charge, factor: float) -> Charge:
    return {
        name: amount if name.endswith("used") else replace(amount, hours=amount.hours * factor) for name, amount in charge.items()
    }


def _gib_hours(charges: Iterable[Charge]) -> float:
    return sum(charge["gib_hours_allocated"].hours for charge in charges)
