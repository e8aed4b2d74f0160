"""The lines below a table that name the shares whose usage exceeds their limit, and the usage outside all shares."""

from collections.abc import Iterable

from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.amounts import format_gib
from vgpu_kubectl.model.cluster import Gpu, GpuHolder
from vgpu_kubectl.model.devices.room import room_of

MARK = "!"
_MAX_LISTED = 5


def overrun_notes(gpus: Iterable[Gpu], namespace: str) -> list[str]:
    """Returns a line for each of the largest overruns. If `namespace` is set, the pods of other namespaces have no name."""
    overruns = [(gpu, holder) for gpu in gpus for holder in gpu.holders if holder.memory_excess_bytes]
    overruns.sort(key=lambda pair: pair[1].memory_excess_bytes, reverse=True)
    lines = [_line(gpu, holder, namespace) for gpu, holder in overruns[:_MAX_LISTED]]
    more = f"{len(overruns) - _MAX_LISTED} more shares exceed their limit. " if len(overruns) > _MAX_LISTED else ""
    return [*lines, markup(t"  {more}Other pods there can run out of GPU memory: docs/operate/overruns.md")] if lines else []


def outside_notes(gpus: Iterable[Gpu]) -> list[str]:
    """Returns a line for each of the GPUs on which processes without an allocation use the most allocatable memory."""
    found = [(gpu, used_bytes) for gpu in gpus if gpu.available_bytes and (used_bytes := room_of(gpu).outside_bytes)]
    found.sort(key=lambda pair: pair[1], reverse=True)
    lines = [
        f"Processes without a visible allocation use {format_gib(used_bytes)} on {gpu.node}/{gpu.number}, which is not free."
        for gpu, used_bytes in found[:_MAX_LISTED]
    ]
    return [*lines, f"  So they do on {len(found) - _MAX_LISTED} more GPUs."] if found[_MAX_LISTED:] else lines


def _line(gpu: Gpu, holder: GpuHolder, namespace: str) -> str:
    name = ", ".join(holder.names) if namespace in ("", holder.namespace) else "a pod in another namespace"
    return f"{MARK} overrun: {name} uses {format_gib(holder.memory_excess_bytes)} more than its limit on {gpu.node}/{gpu.number}"
