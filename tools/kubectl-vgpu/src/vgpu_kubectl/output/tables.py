"""Formats results as tables. Bars consist of different characters, so that they are readable without colours."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass

from rich.console import Console, ConsoleOptions
from rich.console import Group as Stacked
from rich.segment import Segment
from rich.style import Style
from rich.table import Column, Table

from vgpu_kubectl.markup import join
from vgpu_kubectl.model.amounts import UNKNOWN, format_gib, format_gib_figure, format_percent, format_quantity, format_replicas
from vgpu_kubectl.model.cluster import WHOLE_PERCENT, DevicePluginNode, Gpu, GpuHolder
from vgpu_kubectl.model.devices.room import is_memory_oversubscribed
from vgpu_kubectl.model.documents import HELD, is_whole_gpu
from vgpu_kubectl.model.objects import dynamic_mig
from vgpu_kubectl.model.source import Budgets, BudgetState, BudgetUse
from vgpu_kubectl.model.summary import GpuGroup, NamespaceUse, Total, is_compute_oversubscribed
from vgpu_kubectl.output import borrowing, overruns
from vgpu_kubectl.output.commands import wrap
from vgpu_kubectl.output.links import with_urls
from vgpu_kubectl.output.table_layout import TextColumn, lay_out_table
from vgpu_state.units import MIB

_BAR = 6
_USED, _ALLOCATED, _FREE, _UNAVAILABLE = "█", "▒", "·", "×"
_AMOUNTS = ("MEMORY", "USED", "ALLOC", "TOTAL", "COMPUTE", "USED", "ALLOC")
_NUMBERS = ("USED", "PEAK", "ALLOC", "MAX", "TOTAL", "BUDGET", "WAITING", "GPUS", "LARGEST NEW SHARE")
_MAX_PODS = 4
_NO_LIMIT = "-"
_AT_LEAST = "≥"
_OVERSUBSCRIBED = "*"

LEGEND = f"{_USED} used  {_ALLOCATED} allocated but unused  {_FREE} allocatable"
NODE_LEGEND = LEGEND.replace("allocatable", "unallocated")  # a node cannot tell whether a GPU is drained


@dataclass(frozen=True, slots=True)
class PodTable:
    """The table of holders for `top pods`. A terminal omits the claim, which usually repeats the pod's name. A pipe keeps it."""

    gpus: Sequence[Gpu]
    namespace: str = ""

    def __rich_console__(self, console: Console, _: ConsoleOptions) -> Iterator[Table]:
        table = holder_table(self.gpus, self.namespace)
        if console.is_terminal:
            table.columns.pop()
        yield table


@dataclass(frozen=True, slots=True)
class GpuTable:
    """A table of GPUs with their usage, allocation and pods.

    In this and the other tables, `namespace` limits the pods that are named. The totals include all pods.
    """

    gpus: Sequence[Gpu]
    namespace: str = ""

    def __rich_console__(self, _: Console, options: ConsoleOptions) -> Iterator[Table]:
        table = new_table("NODE", "GPU", "MODEL", *_AMOUNTS, "PODS")
        for gpu in self.gpus:
            model = gpu.model.removeprefix("NVIDIA ") or UNKNOWN
            table.add_row(gpu.node, str(gpu.number), model, *_amounts(gpu), _pods_of(gpu, self.namespace))
        yield table


def legend(gpus: Iterable[Gpu], symbols: str = LEGEND) -> str:
    """Explains the bars and marks of these GPUs."""
    shown = list(gpus)
    has_unavailable = any(_unavailable(gpu for gpu in shown if gpu.is_mig or not gpu.has_room))
    bars = f"{symbols}  {_UNAVAILABLE} unallocated but unavailable" if has_unavailable else symbols
    return join("\n", [bars, *_footnotes(shown)])


def dynamic_mig_tables(gpus: Iterable[Gpu]) -> list[Table]:
    """Returns a table with a row for each GPU that creates MIG instances on demand, or no table if there is none."""
    table = new_table("NODE", "GPU", "MIG INSTANCES", "FREE SLICES", "STILL FITS")
    for gpu in sorted(gpus, key=lambda gpu: (gpu.node, gpu.number)):
        if gpu.dynamic_mig:
            table.add_row(gpu.node, str(gpu.number), *dynamic_mig.format_layout(gpu.dynamic_mig, is_schedulable=not gpu.taints))
    return [table] if table.rows else []


def node_table(nodes: Sequence[GpuGroup]) -> Table:
    """Returns a table of nodes, with the total usage and allocation of their GPUs."""
    table = new_table("NODE", *_AMOUNTS, "GPUS")
    for node in nodes:
        table.add_row(node.name, *_amounts(node), node.models)
    return table


def model_table(models: Sequence[GpuGroup]) -> Table:
    """Returns a table of GPU models, with their total allocation. It omits usage, because only some nodes were queried."""
    table = new_table("MODEL", "GPUS", "MEMORY", "ALLOC", "COMPUTE", "ALLOC", "LARGEST NEW SHARE")
    for model in models:
        given, whole, percent = model.given_bytes, model.memory_bytes, model.given_percent  # each is a sum over all GPUs
        lost_memory, lost_compute = _unavailable(model.gpus)
        memory_mark, compute_mark = _marks(model.gpus)
        memory = _bar(0, given, whole, lost_memory), memory_mark + _part(given, whole)
        compute = _bar(0, percent, model.cores_percent, lost_compute), compute_mark + format_percent(percent)
        largest = memory_mark + format_gib(model.largest_allocatable_bytes)
        table.add_row(model.name or UNKNOWN, str(len(model.gpus)), *memory, *compute, largest)
    return table


def device_plugin_table(nodes: Sequence[DevicePluginNode], namespace: str) -> Stacked:
    """Returns a table of nodes for each device plugin resource."""
    tables = {name: new_table("NODE", f"{name} ALLOCATED", "PODS") for name in sorted({node.resource for node in nodes})}
    for node in nodes:
        taken, count = sum(node.pods.values()), node.count + node.unhealthy
        bar = _bar(0, taken, count, 1 - node.free / (count - taken) if count > taken else 0)
        allocated = f"{bar} {taken} of {count or UNKNOWN}" + (f", {node.unhealthy} unhealthy" if node.unhealthy else "")
        tables[node.resource].add_row(node.node, allocated, _pod_names(sorted(node.pods), namespace))
    return Stacked(*tables.values())


def namespace_table(uses: Sequence[NamespaceUse], budgets: Budgets) -> Table:
    """Returns a table of the namespaces' usage, allocation and waiting pods. With a budget, the allocation is its charge."""
    charges = {charge.budget.namespace: charge for charge in budgets.uses}
    shown = [charges[use.namespace].budget for use in uses if use.namespace in charges]
    has_memory = any(budget.memory_bytes is not None for budget in shown)
    has_cores = any(budget.cores_percent is not None for budget in shown)
    has_left = any(budgets.state_of(use.namespace) is not BudgetState.NONE for use in uses)
    memory, compute = ("USED", "ALLOC", *["BUDGET"] * has_memory), ("USED", "ALLOC", *["BUDGET"] * has_cores)
    table = new_table("NAMESPACE", "MEMORY", *memory, "COMPUTE", *compute, "WAITING", *["BUDGET LEFT"] * has_left)
    totals: list[Total] = []
    for use in uses:
        given, cores, most_bytes, most_percent = use.memory_bytes, use.cores_percent, None, None
        if charge := charges.get(use.namespace):
            given, cores = Total(charge.taken.memory_bytes, True), Total(charge.taken.cores_percent, True)
            most_bytes, most_percent = charge.budget.memory_bytes, charge.budget.cores_percent
        bar, _, *sizes = _total_cells(use.memory_used_bytes, given, most_bytes, format_gib)
        used = _total_cell(use.memory_used_bytes, format_gib_figure)
        of_compute = _total_cells(use.compute_used_percent, cores, most_percent, format_percent)
        waiting = Total(use.waiting_pods or 0, use.waiting_pods is not None and not use.unknown_waiting_pods)
        last = _total_cell(waiting, str), *[_budget_left(charge, budgets.state_of(use.namespace))] * has_left
        if budgets.state_of(use.namespace) in (BudgetState.INVALID, BudgetState.FORBIDDEN):
            sizes, of_compute = [sizes[0], UNKNOWN], (*of_compute[:3], UNKNOWN)
        table.add_row(use.namespace, bar, used, *sizes[: 1 + has_memory], *of_compute[: 3 + has_cores], *last)
        totals += [use.memory_used_bytes, given, use.compute_used_percent, cores, waiting]
    if any(total.known and not total.is_complete for total in totals):
        table.caption = f"{_AT_LEAST} omits the pods for which that amount is unknown"
    return table


def holder_table(gpus: Sequence[Gpu], namespace: str) -> Table:
    """Returns a table of the holders of these GPUs, highest usage first. It has the column MAX if any is a borrower."""
    rows = [(gpu, holder) for gpu in gpus for holder in _by_use(gpu.holders) if namespace in ("", holder.namespace)]
    has_borrower = any(holder.memory_max_bytes for _, holder in rows)
    sizes = ("ALLOC", "MAX") if has_borrower else ("ALLOC",)
    table = new_table("NODE", "GPU", "POD", "MEMORY", "USED", "PEAK", *sizes, "COMPUTE", "USED", "ALLOC", "CLAIM")
    for gpu, holder in rows:
        *memory, allocated = _memory_cells(gpu, holder)
        maximum = format_gib(holder.memory_max_bytes) if holder.memory_max_bytes else allocated
        memory += [_allocated(gpu, holder, format_gib_figure), maximum] if has_borrower else [allocated]
        table.add_row(
            gpu.node, str(gpu.number), _abbreviate(holder.names), *memory, *_compute_cells(gpu, holder), _claim_of(holder)
        )
    loans = [borrowing.LEGEND] if any(borrowing.is_borrowing(holder) for _, holder in rows) else []
    table.caption = join("\n", [*_footnotes(gpu for gpu, _ in rows), *loans])
    return table


def new_table(*headers: str) -> Table:
    """Returns an empty table in the style of kubectl."""
    return _PlainTable(*(Column(header, justify="right" if header in _NUMBERS else "left") for header in headers))


class _PlainTable(Table):
    """A table of text. A pipe gets one line for each row, and a terminal the layout that fits it.

    rich would fit it to the terminal by dropping columns and cutting numbers, and take a millisecond for each row.
    """

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> Iterator[Segment]:
        columns = [
            TextColumn(header=str(column.header), cells=list(map(str, column.cells)), is_right_aligned=column.justify == "right")
            for column in self.columns
        ]
        header, *rows = lay_out_table(columns, console.width if console.is_terminal else None)
        yield from (Segment(f"{line}\n", Style(bold=True)) for line in header.split("\n"))
        notes = wrap(with_urls(str(self.caption)), console.width) if self.caption else []
        yield Segment("".join(f"{line}\n" for line in (*rows, *notes)))


def _budget_left(charge: BudgetUse | None, state: BudgetState) -> str:
    """Returns the exact rest of a budget, which the rounded columns can hide, or why there is none."""
    if charge is None:
        return _NO_LIMIT if state is BudgetState.NONE else state
    memory_bytes, cores_percent = charge.left.memory_bytes, charge.left.cores_percent
    amounts = [] if memory_bytes is None else [format_quantity(memory_bytes // MIB * MIB)]
    return ", ".join(amounts if cores_percent is None else [*amounts, format_percent(cores_percent)])


def _total_cells(used: Total, given: Total, most: int | None, show: Callable[[int | None], str]) -> tuple[str, ...]:
    """Returns the bar, usage, allocation and budget. Without a budget, the bar spans the allocation."""
    bar = _bar(used.known, given.known, most or given.known)
    return bar, _total_cell(used, show), _total_cell(given, show), _NO_LIMIT if most is None else show(most)


def _total_cell(total: Total, show: Callable[[int | None], str]) -> str:
    return show(total.known) if total.is_complete else _AT_LEAST + show(total.known) if total.known else UNKNOWN


def _memory_cells(gpu: Gpu, holder: GpuHolder) -> tuple[str, str, str, str]:
    """Returns the bar, usage, peak and allocation. On a hidden GPU, the bar spans what the holder may use."""
    whole = gpu.memory_bytes or holder.memory_max_bytes or holder.memory_bytes
    return (
        _bar(holder.memory_used_bytes, 0 if holder.has_admin_access else holder.memory_bytes, whole),
        _usage_mark([holder]) + format_gib_figure(holder.memory_used_bytes),
        format_gib_figure(holder.memory_peak_bytes),
        _allocated(gpu, holder, format_gib),
    )


def _compute_cells(gpu: Gpu, holder: GpuHolder) -> tuple[str, str, str]:
    """Returns the bar, usage and allocation. On a hidden GPU, the bar spans the allocation."""
    whole = (holder if gpu.is_hidden else gpu).cores_percent
    return (
        _bar(holder.compute_used_percent, 0 if holder.has_admin_access else holder.cores_percent, whole),
        format_percent(holder.compute_used_percent),
        _without_amount(holder) or _marks([gpu])[1] + format_percent(holder.cores_percent or None),
    )


def _without_amount(holder: GpuHolder) -> str:
    return "admin" if holder.has_admin_access else "shared" if holder.replicas else ""


def _allocated(gpu: Gpu, holder: GpuHolder, show: Callable[[int | None], str]) -> str:
    amount = "all" if not holder.memory_bytes and is_whole_gpu(holder.device) else show(holder.memory_bytes or None)
    return _without_amount(holder) or _marks([gpu])[0] + amount


def _claim_of(holder: GpuHolder) -> str:
    if holder.resource:
        return f"{holder.resource} ({format_replicas(holder.replicas)})" if holder.replicas else holder.resource
    if holder.extensions:
        return f"{holder.claim} ({'attached' if holder.claim in holder.extensions else 'resized'})"
    return f"{holder.claim} (admin)" if holder.has_admin_access else holder.claim


def _amounts(of: Gpu | GpuGroup) -> tuple[str, ...]:
    memory, used = format_gib(of.memory_bytes or None), format_gib_figure(of.memory_used_bytes)
    gpus = of.gpus if isinstance(of, GpuGroup) else (of,)
    holders = [holder for gpu in gpus for holder in gpu.holders if not holder.has_admin_access]
    lost_memory, lost_compute = _unavailable(gpus)
    memory_mark, compute_mark = _marks(gpus)
    given = format_gib_figure(of.given_bytes if all(holder.memory_bytes for holder in holders) else None)
    return (
        _bar(of.memory_used_bytes, of.given_bytes, of.memory_bytes, lost_memory),
        _usage_mark(holders) + used,
        *((memory_mark + given, memory) if of.given_bytes > of.memory_bytes else (given, memory_mark + memory)),
        _bar(of.compute_used_percent, of.given_percent, of.cores_percent, lost_compute),
        format_percent(of.compute_used_percent),
        compute_mark + format_percent(of.given_percent if all(holder.cores_percent for holder in holders) else None),
    )


def _marks(gpus: Sequence[Gpu]) -> tuple[str, str]:
    """Returns the prefixes for amounts of memory and compute. As prefixes, they keep the digits of a column aligned."""
    memory, compute = any(map(is_memory_oversubscribed, gpus)), any(map(is_compute_oversubscribed, gpus))
    return _OVERSUBSCRIBED if memory else "", _OVERSUBSCRIBED if compute else ""


def _usage_mark(holders: Sequence[GpuHolder]) -> str:
    if any(holder.memory_excess_bytes for holder in holders):
        return overruns.MARK
    return borrowing.MARK if any(map(borrowing.is_borrowing, holders)) else ""


def _footnotes(gpus: Iterable[Gpu]) -> list[str]:
    """Returns one line for each way in which these GPUs are oversubscribed."""
    facts = set()
    for gpu in gpus:
        if is_memory_oversubscribed(gpu):
            is_scaled = gpu.memory_bytes > gpu.physical_memory_bytes
            amount = f"{format_gib(gpu.memory_bytes)} allocatable" if is_scaled else f"{format_gib(gpu.given_bytes)} allocated"
            facts.add(f"a GPU with {format_gib(gpu.physical_memory_bytes)} has {amount}")
        if gpu.cores_percent > WHOLE_PERCENT:
            facts.add(f"a GPU has {format_percent(gpu.cores_percent)} compute allocatable")
        elif is_compute_oversubscribed(gpu):
            facts.add(f"a GPU has more than {format_percent(WHOLE_PERCENT)} compute allocated")
    return [f"{_OVERSUBSCRIBED} oversubscribed: {fact}" for fact in sorted(facts)]


def _unavailable(gpus: Iterable[Gpu]) -> tuple[float, float]:
    """Returns the fractions of the unallocated memory and compute that no pod can get."""
    shown = [gpu for gpu in gpus if not gpu.is_hidden]
    memory, compute = sum(gpu.free_bytes for gpu in shown), sum(gpu.free_percent for gpu in shown)
    lost_compute = compute - sum(gpu.available_percent for gpu in shown)
    return sum(map(_unavailable_bytes, shown)) / (memory or 1), lost_compute / (compute or 1)


def _unavailable_bytes(gpu: Gpu) -> int:
    """Returns the unallocated memory that no pod can get.

    Small MIG profiles add up to a little less than the largest one. That is ignored while it would not show in the bar.
    """
    lost = gpu.free_bytes - gpu.available_bytes
    return 0 if gpu.has_room and 2 * _BAR * lost < gpu.memory_bytes else lost


def _bar(used: int | None, given: int, whole: int, unavailable: float = 0) -> str:
    """Returns a bar of the usage, followed by the unused allocation. Any amount above 0 gets a character.

    `unavailable` is a fraction of the unallocated rest.
    """
    if not whole:
        return ""
    filled = _bar_length(used or 0, whole)
    taken = min(max(_bar_length(given, whole), filled + (given > (used or 0))), _BAR)
    lost = round((_BAR - taken) * unavailable)
    return _USED * filled + _ALLOCATED * (taken - filled) + _UNAVAILABLE * lost + _FREE * (_BAR - taken - lost)


def _bar_length(part: int, whole: int) -> int:
    return min(max(round(_BAR * part / whole), 1), _BAR) if part else 0


def _part(amount: int, whole: int) -> str:
    return f"{100 * amount // whole} %" if whole else UNKNOWN


def _pods_of(gpu: Gpu, namespace: str) -> str:
    holders = sorted(_by_use(gpu.holders), key=lambda holder: holder.has_admin_access)
    names = _pod_names(
        [f"{name} (admin)" if holder.has_admin_access else name for holder in holders for name in holder.names], namespace
    )
    if gpu.taints == (HELD,):
        return f"{names} ({HELD})" if names else HELD
    return f"{names} unschedulable: {', '.join(gpu.taints)}".strip() if gpu.taints else names


def _pod_names(names: Sequence[str], namespace: str) -> str:
    others = {name for name in names if namespace not in ("", name.partition("/")[0])}
    shown = _abbreviate(name for name in names if name not in others)
    return f"{shown} ({len(others)} in other namespaces)".strip() if others else shown


def _by_use(holders: Iterable[GpuHolder]) -> list[GpuHolder]:
    return sorted(
        holders, key=lambda holder: (holder.memory_used_bytes or 0, holder.memory_bytes, holder.cores_percent), reverse=True
    )


def _abbreviate(names: Iterable[str]) -> str:
    """Returns the first names, and how many more there are."""
    unique = list(dict.fromkeys(names))
    more = f" and {len(unique) - _MAX_PODS} more" if len(unique) > _MAX_PODS else ""
    return ", ".join(unique[:_MAX_PODS]) + more
