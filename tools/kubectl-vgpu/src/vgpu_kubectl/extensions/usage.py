"""A container's GPU memory usage, and what a shrink means for it. Compute is only throttled, so its usage does not matter."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace

from vgpu_kube.quantity import round_up_to_mib
from vgpu_kubectl.extensions.target import Share, Target
from vgpu_kubectl.model.amounts import format_duration, format_quantity
from vgpu_kubectl.model.documents import gpu_number
from vgpu_kubectl.model.sizes import ZERO, Size
from vgpu_kubectl.model.use import usage_of
from vgpu_state.usage import NodeUsage


@dataclass(frozen=True, slots=True, kw_only=True)
class MemoryUse:
    """A container's memory usage on one GPU. It includes virtual memory, as the limit does.

    None means unknown. `age_s` is None for values that come directly from a monitor. Only a borrower has `max_bytes`.
    """

    used_bytes: int | None = None
    peak_bytes: int | None = None
    age_s: int | None = None
    max_bytes: int | None = None

    def forbids(self, share: Share, after: Size) -> bool:
        """Returns whether the change lowers the share below the usage. A borrower's loan does not count: it is no guarantee."""
        return after.memory_bytes < min(share.limit.memory_bytes, self.used_bytes or 0)


UNKNOWN = MemoryUse()
Uses = Mapping[int, MemoryUse]
"""The usage by GPU number."""


def read_memory_uses(target: Target, nodes: Iterable[NodeUsage]) -> Uses:
    """Returns the target's usage by GPU. A container that has exited uses nothing, but still has its peak."""
    nodes, uses = list(nodes), {}
    running = usage_of((replace(node, exited=()) for node in nodes), target.pod, target.container)
    for device, part in usage_of(nodes, target.pod, target.container).items():
        used = None if part.memory_used_bytes is None else part.memory_used_bytes + (part.virtual_memory_used_bytes or 0)
        if (gpu := gpu_number(device)) is not None:
            use = MemoryUse(used_bytes=used, peak_bytes=part.memory_peak_bytes, age_s=part.age_s, max_bytes=part.memory_max_bytes)
            uses[gpu] = use if device in running else replace(use, used_bytes=0)
    return uses


def explain_excess(target: Target, share: Share, use: MemoryUse, after: Size) -> str:
    """Returns why a change that the usage forbids needs --force."""
    remedy = "stop its processes on that GPU" if after == ZERO else "free GPU memory"
    return f"{_excess(target, share, use, after)}; {remedy} first, or add --force: {_consequence(use, after)}"


def shrink_warnings(target: Target, share: Share, use: MemoryUse, after: Size) -> Iterator[str]:
    """Yields the warnings for a change that lowers the memory limit, or ends borrowing, and goes ahead."""
    if share.limit.memory_bytes < (maximum := share.max_memory_bytes or 0) <= after.memory_bytes:
        yield f"this size reaches the maximum of {format_quantity(maximum)}, so {target} no longer borrows"
    if after.memory_bytes >= share.limit.memory_bytes:
        return
    if use.forbids(share, after):
        yield f"{_excess(target, share, use, after)}; {_consequence(use, after)}"
        return
    if use.used_bytes is None:
        yield f"the usage of GPU {share.gpu} is unknown, so it was not checked; if it does not fit, {_consequence(use, after)}"
    if after != ZERO:
        yield from explain_peak(target, use, after)


def explain_peak(target: Target, use: MemoryUse, after: Size) -> Iterator[str]:
    if after.memory_bytes < (peak_bytes := max(use.peak_bytes or 0, use.used_bytes or 0)):
        size = format_quantity(after.memory_bytes)
        outcome = "depends on borrowed memory" if peak_bytes <= (use.max_bytes or 0) else "would run out of memory"
        yield f"the peak of {target} is {_shown(peak_bytes)}, so the same work {outcome} with {size}"


def _excess(target: Target, share: Share, use: MemoryUse, after: Size) -> str:
    details = [f"measured {format_duration(use.age_s)} ago"] if use.age_s else []
    if (use.peak_bytes or 0) > (use.used_bytes or 0):
        details.append(f"peak {_shown(use.peak_bytes)}")
    usage = f"{target} uses {_shown(use.used_bytes)} of GPU {share.gpu}" + (f" ({', '.join(details)})" if details else "")
    return usage if after == ZERO else f"{usage}, more than {format_quantity(after.memory_bytes)}"


def _consequence(use: MemoryUse, after: Size) -> str:
    if use.max_bytes and after != ZERO:
        return "the container keeps the capacity until its usage fits, and can then only borrow the rest"
    until = "its processes leave the GPU" if after == ZERO else "its usage fits"
    return f"the container's allocations fail, and it keeps the capacity until {until}"


def _shown(amount_bytes: int | None) -> str:
    """Formats a usage, rounded up so that it never equals a limit that it exceeds."""
    return format_quantity(round_up_to_mib(amount_bytes or 0))
