"""The room for a share: the free capacity of its own GPU, and the rest of its namespace's budget. Pure.

These are subtractions, not promises. Another pod can take the room first, and the resize then changes nothing.
"""

from bisect import bisect_left
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import NamedTuple

from vgpu_kube.share_size import MIN_MEMORY_BYTES
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.amounts import format_quantity
from vgpu_kubectl.model.cluster import WHOLE_PERCENT, Gpu
from vgpu_kubectl.model.devices.room import NOISE_BYTES
from vgpu_kubectl.model.documents import PublishedGpu
from vgpu_kubectl.model.sizes import RequestedTotals, Size
from vgpu_kubectl.output.lists import listed
from vgpu_state.objects.claim_usage import ClaimReading
from vgpu_state.units import MIB
from vgpu_state.usage import DeviceUsage, NodeUsage


class Loan(NamedTuple):
    """What a container uses above its share. `pod` is "namespace/pod"."""

    pod: str
    container: str
    borrowed_bytes: int


@dataclass(frozen=True, slots=True, kw_only=True)
class GpuRoom:
    """One GPU's capacity for shares. `holders` has the bytes of each holder, by "namespace/pod".

    `free` excludes `foreign_bytes`, which processes outside all shares use. `held_back_bytes` is what the capacity leaves for
    those. Borrowers use `lent_bytes` of `free`, the sum of the `loans`. Unless it `is_exact`, the user sees only some holders
    and loans, and `free` is an upper bound.
    """

    node: str
    gpu: int
    free: Size
    holders: Mapping[str, int]
    foreign_bytes: int = 0
    held_back_bytes: int = 0
    lent_bytes: int = 0
    is_exact: bool = True
    is_oversubscribed: bool = False
    loans: tuple[Loan, ...] = ()

    def __str__(self) -> str:
        return f"GPU {self.gpu} of {self.node}"

    @property
    def borrowers(self) -> list[str]:
        return list(dict.fromkeys(loan.pod for loan in self.loans))

    def for_growth_of(self, pod: str, container: str) -> GpuRoom:
        """Returns the room without the container's own loan, which its larger share replaces."""
        return self.with_loans(tuple(loan for loan in self.loans if (loan.pod, loan.container) != (pod, container)))

    def with_loans(self, loans: tuple[Loan, ...]) -> GpuRoom:
        return self if loans == self.loans else replace(self, loans=loans, lent_bytes=sum(loan.borrowed_bytes for loan in loans))

    @property
    def unlent(self) -> Size:
        """The free capacity that no borrower uses."""
        return Size(max(self.free.memory_bytes - self.lent_bytes, 0), self.free.cores_percent)

    def describe(self, own: str = "") -> list[str]:
        """Returns a clause for the capacity that is left, and others for what holds the rest. It omits the holder `own`.

        It does not call that capacity free, because borrowers and overruns may use it.
        """
        free = f"{'' if self.is_exact else 'at most '}{format_quantity(self.free.memory_bytes)}"
        clauses = [f"{self} has {free} left{'' if self.free.cores_percent else ', but no compute'}"]
        if self.lent_bytes:
            lent = f"{format_quantity(self.lent_bytes)} of that ({listed(self.borrowers)})"
            clauses.append(markup(t"borrowers use {lent}, and a share that needs it stops them"))
        others = [(name, held) for name, held in Counter(self.holders).most_common() if name != own]
        if others:
            clauses.append(f"shares on it: {listed([markup(t'{name} {format_quantity(held)}') for name, held in others])}")
        if self.foreign_bytes:
            clauses.append(f"processes outside all shares use {format_quantity(self.foreign_bytes)} of it")
        return clauses if self.is_exact else [*clauses, "you cannot see what other namespaces hold of it"]


@dataclass(frozen=True, slots=True, kw_only=True)
class Allowance:
    """What a GPU budget has left. An amount is None if it has no limit."""

    free_bytes: int | None = None
    free_percent: int | None = None

    def describe(self) -> str:
        return markup(t"the namespace's GPU budget has {RequestedTotals(self.free_bytes, self.free_percent).describe()} left")


def is_oversubscribed(source: PublishedGpu | ClaimReading | None) -> bool:
    """Returns whether a GPU has more memory for shares than it really has, by its ResourceSlice or by a claim's status."""
    if isinstance(source, ClaimReading):
        return 0 < (source.part.gpu_memory_bytes or 0) < (source.capacity_bytes or source.part.memory_limit_bytes or 0)
    return source is not None and source.memory_ratio > WHOLE_PERCENT


def read_room(gpu: Gpu, source: PublishedGpu | ClaimReading | None, *, is_exact: bool) -> GpuRoom | None:
    """Returns the room of a GPU, or None unless the source has its size. Compute that the user cannot see counts as free."""
    total_bytes, held_back_bytes, free_bytes = gpu.memory_bytes, 0, None
    if isinstance(source, ClaimReading):
        total_bytes = source.capacity_bytes or 0
        free_bytes = source.unreserved_bytes
    elif source:
        held_back_bytes = max(source.unscaled_bytes - total_bytes, 0)
    if total_bytes <= 0:
        return None
    holders: dict[str, int] = {}
    for holder in gpu.holders:
        if holder.memory_bytes and not holder.has_admin_access:
            name = holder.names[0]
            holders[name] = holders.get(name, 0) + holder.memory_bytes
    free_bytes = _least(max(total_bytes - gpu.given_bytes, 0), free_bytes)
    return GpuRoom(
        node=gpu.node,
        gpu=gpu.number,
        free=Size(free_bytes, WHOLE_PERCENT if gpu.is_hidden else gpu.free_percent),
        holders=holders,
        held_back_bytes=held_back_bytes,
        is_exact=is_exact,
        is_oversubscribed=is_oversubscribed(source),
    )


def with_usage(room: GpuRoom, use: NodeUsage) -> GpuRoom:
    """Adds the loans on the GPU, and subtracts what processes outside all shares use, such as a desktop.

    Only the node's monitor shows those. On an oversubscribed GPU, the shares' managed memory would look the same.
    """
    device = f"vgpu-{room.gpu}"
    parts = [part for container in use.containers for part in container.parts if part.device == device]
    room = room.with_loans(read_loans(use, room.gpu))
    used_bytes = next((gpu.memory_used_bytes for gpu in use.gpus if gpu.number == room.gpu), None)
    if used_bytes is None or room.is_oversubscribed or use.unknown or any(part.memory_used_bytes is None for part in parts):
        return room
    foreign_bytes = used_bytes - sum(part.memory_used_bytes or 0 for part in parts)
    if foreign_bytes <= room.held_back_bytes + NOISE_BYTES:
        return room
    free_bytes = max(room.free.memory_bytes + room.held_back_bytes - foreign_bytes, 0)
    return replace(room, free=replace(room.free, memory_bytes=free_bytes), foreign_bytes=foreign_bytes)


def read_loans(use: NodeUsage, gpu: int) -> tuple[Loan, ...]:
    """Returns the current loans on a GPU of the node."""
    return tuple(
        Loan(f"{usage.namespace}/{usage.pod}", usage.container, amount_bytes)
        for usage in use.containers
        for part in usage.parts
        if (amount_bytes := borrowed_bytes(part)) and part.device == f"vgpu-{gpu}"
    )


def borrowed_bytes(part: DeviceUsage) -> int:
    """Returns what a borrower uses above its share."""
    return max((part.memory_used_bytes or 0) - (part.memory_limit_bytes or 0), 0) if part.memory_max_bytes else 0


def plan_growth(held: Size, wanted: Size, *, least_bytes: int, room: GpuRoom | None, budget: Allowance | None) -> Size:
    """Returns the size to request for a share of `held`: `wanted`, or as much of it as is free and not lent.

    Its memory stays as it is if less than `least_bytes` fit. Room that is unknown is no obstacle, because a resize can try it.
    """
    free = room.unlent if room else Size(memory_bytes=wanted.memory_bytes, cores_percent=WHOLE_PERCENT)
    free_bytes = _least(free.memory_bytes, budget.free_bytes if budget else None) // MIB * MIB
    free_percent = _least(free.cores_percent, budget.free_percent if budget else None)
    if free_bytes < MIN_MEMORY_BYTES or not free_percent:  # An extension takes some of both.
        free_bytes = free_percent = 0
    memory_bytes = min(wanted.memory_bytes, held.memory_bytes + free_bytes)
    if memory_bytes < min(least_bytes, wanted.memory_bytes):
        memory_bytes = held.memory_bytes
    return Size(memory_bytes=memory_bytes, cores_percent=min(wanted.cores_percent, held.cores_percent + free_percent))


def portion(free: int, *, among: int, least: int, offered: int = 0) -> int:
    """Returns one replica's part of a free amount, of which others were already `offered` some.

    The parts are equal. If that leaves each with less than the `least` that helps, as many replicas as possible get that.
    """
    return max(min(max(free // among, least), free - offered), 0)


def count_fitting(free: Sequence[Size], size: Size) -> int:
    """Returns how many shares of this size GPUs with these free amounts hold."""
    return sum(min(gpu.memory_bytes // size.memory_bytes, gpu.cores_percent // size.cores_percent) for gpu in free)


def count_fitting_pods(free: Sequence[Size], size: Size, *, gpus: int) -> int:
    """Returns how many pods fit on a node with these free amounts, if each has a share of `gpus` different GPUs."""
    places = [count_fitting([gpu], size) for gpu in free]

    def is_too_many(pods: int) -> bool:
        return sum(min(count, pods) for count in places) < pods * gpus

    return bisect_left(range(1, sum(places) + 1), True, key=is_too_many)


def divide_among(free: Sequence[Size], replicas: int, wanted: Size) -> Size | None:
    """Returns the largest share of at most `wanted` of which GPUs with these free amounts hold one for each replica, if any."""

    def is_too_large(memory_bytes: int, cores_percent: int) -> bool:
        return count_fitting(free, Size(memory_bytes, cores_percent)) < replicas

    if not (cores_percent := bisect_left(range(1, wanted.cores_percent + 1), True, key=partial(is_too_large, MIN_MEMORY_BYTES))):
        return None
    sizes = range(MIN_MEMORY_BYTES, wanted.memory_bytes + MIB, MIB)
    fitting = bisect_left(sizes, True, key=partial(is_too_large, cores_percent=cores_percent))
    return Size(min(sizes[fitting - 1], wanted.memory_bytes), cores_percent)


def _least(*amounts: int | None) -> int:
    return min(amount for amount in amounts if amount is not None)
