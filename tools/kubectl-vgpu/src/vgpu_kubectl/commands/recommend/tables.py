"""Formats the recommendations as tables: by pod, or for all namespaces by workload, with the totals. Pure."""

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from rich.table import Table

from vgpu_kubectl.commands.recommend.allocations import Kind
from vgpu_kubectl.commands.recommend.findings import SizeIssue
from vgpu_kubectl.commands.recommend.plan import Recommendation, Workload, is_only_stop
from vgpu_kubectl.model.amounts import format_duration, format_gib, format_percent, format_quantity
from vgpu_kubectl.model.sizes import ZERO, Size
from vgpu_kubectl.output.tables import new_table
from vgpu_state.units import GIB

Advised = tuple[Workload, Sequence[Recommendation]]

_DEVICES = {Kind.GPU: "whole GPU", Kind.MIG: "MIG device", Kind.REPLICA: "shared device"}
_NONE = "-"


class Row(NamedTuple):
    """The recommendations that share a row, and what they free together."""

    name: str
    members: Sequence[Recommendation]
    frees: Size


def pod_rows(advised: Sequence[Advised]) -> list[Row]:
    """Returns a row for each recommendation. Its name includes the container and the GPU only for a pod with several."""
    counts = Counter(held.target.name for workload, _ in advised for held in workload.allocations)
    found = (advice for _, of_workload in advised for advice in of_workload)
    rows = (
        Row(advice.pod + (f" ({advice.container}, GPU {advice.gpu})" if counts[advice.pod] > 1 else ""), [advice], advice.frees)
        for advice in found
    )
    return sorted(rows, key=lambda row: (-row.frees.memory_bytes, row.members[0].pod))


def workload_rows(advised: Sequence[Advised]) -> list[Row]:
    """Returns a row for each workload, or for each of its containers if several have GPUs. The largest gain comes first."""

    def rows() -> Iterator[Row]:
        for workload, found in advised:
            for container in dict.fromkeys(advice.container for advice in found):
                members = [advice for advice in found if advice.container == container]
                name = f"{members[0].namespace}/{members[0].controller or f'pod/{members[0].pod}'}"
                has_others = any(held.target.container != container for held in workload.allocations)
                yield Row(f"{name} ({container})" if has_others else name, members, freed_by(members))

    return sorted(rows(), key=lambda row: (-row.frees.memory_bytes, -row.frees.cores_percent, row.name))


def pod_table(rows: Sequence[Row]) -> Table:
    return _table([{"POD": row.name, **_cells(row)} for row in rows])


def workload_table(rows: Sequence[Row]) -> Table:
    return _table(
        [{"WORKLOAD": row.name, "PODS": str(len({advice.pod for advice in row.members})), **_cells(row)} for row in rows]
    )


def namespace_table(advised: Sequence[Advised]) -> Table:
    """Returns the totals of each namespace: its workloads with advice, all that it holds, and what the advice frees."""
    groups: defaultdict[str, list[Advised]] = defaultdict(list)
    for workload, found in advised:
        groups[workload.namespace].append((workload, found))
    frees = {name: freed_by([advice for _, found in group for advice in found]) for name, group in groups.items()}
    table = new_table("NAMESPACE", "WORKLOADS", "REQUEST", "FREES")
    for name in sorted(groups, key=lambda name: (-frees[name].memory_bytes, -frees[name].cores_percent, name)):
        count = f"{sum(bool(found) for _, found in groups[name])} of {len(groups[name])}"
        request = sum((held.share.limit for workload, _ in groups[name] for held in workload.allocations), ZERO)
        table.add_row(name, count, format_total(request), format_total(frees[name]))
    return table


def freed_by(found: Sequence[Recommendation]) -> Size:
    return sum((advice.frees for advice in found), ZERO)


def format_total(size: Size) -> str:
    """Formats a sum. It rounds the memory down to whole GiB, because a GPU's total is not a round number."""
    return _size(Size(size.memory_bytes // GIB * GIB or size.memory_bytes, size.cores_percent))


def _table(rows: Sequence[dict[str, str]]) -> Table:
    headers = [header for header in rows[0] if header != "IDLE" or any(row[header] != _NONE for row in rows)]
    table = new_table(*headers)
    for row in rows:
        table.add_row(*(row[header] for header in headers))
    return table


def _cells(row: Row) -> dict[str, str]:
    """Returns the cells by header. The sizes are those of the replica that needs the most, and only FREES is a sum."""
    advice = max(row.members, key=lambda advice: (advice.suggested.memory_bytes, advice.memory_peak_bytes or 0))
    suggested = "stop" if is_only_stop(advice.findings, advice.actions) else _size(advice.suggested)
    if advice.suggested == advice.request and advice.kind in _DEVICES and not advice.actions:
        suggested = _NONE
    return {
        "FINDING": ", ".join(dict.fromkeys(finding for member in row.members for finding in _findings(member))),
        "REQUEST": _DEVICES.get(advice.kind) or _size(advice.request),
        "PEAK": f"{format_gib(advice.memory_peak_bytes)}, {format_percent(advice.compute_peak_percent)}",
        "IDLE": format_duration(advice.idle_s) if advice.idle_s else _NONE,
        "SUGGESTED": suggested,
        "FREES": format_total(row.frees),
    }


def _findings(advice: Recommendation) -> list[str]:
    """Words the findings. A whole GPU is always too large in both memory and compute, so that is abbreviated."""
    if advice.kind is Kind.GPU and advice.suggested != advice.request:
        return ["idle", "too large"] if SizeIssue.IDLE in advice.findings else ["too large"]
    names = {SizeIssue.MEMORY_TOO_TIGHT: "out of memory"} if advice.is_out_of_memory else {}
    return [names.get(finding, finding) for finding in advice.findings]


def _size(size: Size) -> str:
    amounts = [format_quantity(size.memory_bytes)] if size.memory_bytes else []
    return ", ".join([*amounts, format_percent(size.cores_percent)] if size.cores_percent else amounts) or _NONE
