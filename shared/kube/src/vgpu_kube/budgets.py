"""The budget of a namespace for GPU memory and compute, and how much of it a claim takes. Pure.

A claim that has its devices takes what it was given. Until then it takes what it asks for, and never less than it can get.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Protocol

from vgpu_kube import share_size
from vgpu_kube.quantity import parse_exactly, parse_quantity
from vgpu_kube.requests.asked import Asked, Kind
from vgpu_state import driver

MEMORY_LABEL = f"{driver.NAME}/gpu-memory-budget"
CORES_LABEL = f"{driver.NAME}/gpu-cores-budget"
_MIB = 1 << 20

Document = Mapping[str, Any]  # Any: JSON


@dataclass(frozen=True, slots=True, kw_only=True)
class Amount:
    """So much of GPUs. 100 percent is the compute of one GPU."""

    memory_bytes: int = 0
    cores_percent: int = 0

    def __add__(self, other: Amount) -> Amount:
        return Amount(memory_bytes=self.memory_bytes + other.memory_bytes, cores_percent=self.cores_percent + other.cores_percent)

    def __sub__(self, other: Amount) -> Amount:
        return self + other.times(-1)

    def times(self, count: int) -> Amount:
        return Amount(memory_bytes=self.memory_bytes * count, cores_percent=self.cores_percent * count)

    def or_more(self, other: Amount) -> Amount:
        """Enough for either of the two."""
        return Amount(
            memory_bytes=max(self.memory_bytes, other.memory_bytes), cores_percent=max(self.cores_percent, other.cores_percent)
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class GpuBudget:
    """What all claims of a namespace may have together. None where there is no limit."""

    namespace: str
    memory_bytes: int | None = None
    cores_percent: int | None = None

    def allows(self, amount: Amount) -> bool:
        return (self.memory_bytes is None or amount.memory_bytes <= self.memory_bytes) and (
            self.cores_percent is None or amount.cores_percent <= self.cores_percent
        )


class GpuSizes(Protocol):
    """What must be known of the GPUs of a cluster to say how much a claim takes."""

    def read_requests(self, spec: Document) -> Iterable[Sequence[Asked]]:
        """The requests in the spec of a claim, each with its alternatives."""

    def largest(self, asked: Asked) -> tuple[Amount, int]:
        """The largest of our devices that a request can get, and how many a node has of those at most."""

    def size(self, pool: str, device: str) -> Amount | None:
        """All of a device. None if it is not known, such as that of a node that is gone."""


def parse_budget(namespace: Document) -> GpuBudget | None:
    """The budget in the labels of a namespace. None if it has none.

    Raises:
        MalformedInput: a label is not of its form. The message names it.
    """
    labels = namespace["metadata"].get("labels") or {}
    memory, cores = labels.get(MEMORY_LABEL), labels.get(CORES_LABEL)
    if memory is None and cores is None:
        return None
    return GpuBudget(
        namespace=namespace["metadata"]["name"],
        memory_bytes=None if memory is None else _memory_budget(memory),
        cores_percent=None if cores is None else parse_quantity(cores, field=f"label {CORES_LABEL}"),
    )


def claim_amount(claim: Document, gpus: GpuSizes) -> Amount:
    """What a claim takes of the budget of its namespace."""
    allocation = (claim.get("status") or {}).get("allocation")
    given = [_given(result, gpus) for result in _results(allocation)] if allocation else [None]
    known = [one for one in given if one is not None]
    if len(known) == len(given):
        return sum(known, Amount())
    requests = gpus.read_requests(claim["spec"])
    return sum((_largest_wish(alternatives, gpus) for alternatives in requests), Amount())


def _memory_budget(text: str) -> int:
    """A budget of 200 bytes was meant as 200Gi, so it is refused."""
    field = f"label {MEMORY_LABEL}"
    if amount := parse_exactly(text, field=field):
        share_size.check_memory(amount, who=field)
    return parse_quantity(text, field=field)


def _results(allocation: Document) -> Iterator[Document]:
    """What the claim was given of our GPUs. Admin access and the hotplug device take nothing from others."""
    for result in (allocation.get("devices") or {}).get("results") or ():
        if result["driver"] == driver.NAME and not result.get("adminAccess") and result["device"] != driver.HOTPLUG_DEVICE:
            yield result


def _given(result: Document, gpus: GpuSizes) -> Amount | None:
    consumed = result.get("consumedCapacity") or {}
    if "memory" in consumed and "cores" in consumed:
        memory, cores = (parse_quantity(str(consumed[name]), field=name) for name in ("memory", "cores"))
        return Amount(memory_bytes=memory, cores_percent=cores)
    return gpus.size(result["pool"], result["device"])


def _largest_wish(alternatives: Iterable[Asked], gpus: GpuSizes) -> Amount:
    """What a request takes if it gets the alternative that takes the most."""
    most = Amount()
    for asked in alternatives:
        if asked.kind not in (Kind.OTHER, Kind.HOTPLUG) and not asked.has_admin_access:
            largest, of_a_node = gpus.largest(asked)
            most = most.or_more(_part(asked, largest).times(asked.count or of_a_node))
    return most


def _part(asked: Asked, whole: Amount) -> Amount:
    """What the request takes of one device. Only a share can be less than the whole device."""
    memory, cores = asked.memory_bytes, asked.cores_percent
    wanted = Amount(
        memory_bytes=whole.memory_bytes if memory is None else -(-memory // _MIB) * _MIB,  # the scheduler rounds up to MiB too
        cores_percent=whole.cores_percent if cores is None else cores,
    )
    return wanted if asked.kind is Kind.SHARE else wanted.or_more(whole)
