"""The lines below a table that name the borrowers whose usage exceeds their share."""

from collections.abc import Iterable

from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.amounts import format_gib, format_gib_figure
from vgpu_kubectl.model.cluster import Gpu, GpuHolder

MARK = "+"
LEGEND = markup(t"{MARK} borrows idle memory, up to its MAX: docs/use/borrowing.md")
_MAX_LISTED = 5


def borrowing_notes(gpus: Iterable[Gpu], namespace: str) -> list[str]:
    """Returns a line for each of the largest loans. If `namespace` is set, the pods of other namespaces have no name."""
    loans = [(gpu, holder) for gpu in gpus for holder in gpu.holders if is_borrowing(holder)]
    loans.sort(key=lambda pair: pair[1].borrowed_bytes, reverse=True)
    lines = [_line(gpu, holder, namespace) for gpu, holder in loans[:_MAX_LISTED]]
    if len(loans) > _MAX_LISTED:
        lines.append(markup(t"  {len(loans) - _MAX_LISTED} more shares borrow. `top pods` shows them all."))
    return lines


def is_borrowing(holder: GpuHolder) -> bool:
    """Returns whether the holder uses more than its share, and is no overrun."""
    return bool(holder.borrowed_bytes) and not holder.memory_excess_bytes


def _line(gpu: Gpu, holder: GpuHolder, namespace: str) -> str:
    name = ", ".join(holder.names) if namespace in ("", holder.namespace) else "a pod in another namespace"
    used = format_gib(holder.memory_used_bytes)
    sizes = f"share {format_gib_figure(holder.memory_bytes)}, maximum {format_gib_figure(holder.memory_max_bytes)}"
    return f"{MARK} borrowing: {name} uses {used} on {gpu.node}/{gpu.number} ({sizes})"
