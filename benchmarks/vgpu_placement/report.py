"""The results of a run, and their table with the targets. Pure."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from statistics import fmean

from vgpu_placement.scenarios import BURST, REPLICAS, Replay, Throughput
from vgpu_placement.trace import Size

NODES = 32
LARGE_NODES = 1000
"""The targets are for clusters of these sizes."""

_ALLOCATED_PERCENT = 95
_ROOM_PERCENT = 90
_REPLICA_NODES = 2
_SPEEDUP = 4
_OTHER_SIZE = "no target at this size"

_Row = tuple[str, str, str, str, str]


@dataclass(slots=True, kw_only=True)
class Measured:
    """What was measured with one setting of packing. A scenario that did not run leaves its default."""

    sequential: list[Replay] = field(default_factory=list)
    burst: list[Replay] = field(default_factory=list)
    replica_nodes: int | None = None
    throughput: Throughput | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Results:
    """A run. `off` and `on` are the settings of packing; `trace` is a name to show; `node` is that of the replays."""

    trace: str
    kubernetes: str
    machine_cpus: int
    node: Size
    nodes: int
    large_nodes: int
    off: Measured = field(default_factory=Measured)
    on: Measured = field(default_factory=Measured)


def report(results: Results) -> str:
    """The conditions of the run, and its table."""
    text = f"Kubernetes {results.kubernetes} on {results.machine_cpus} CPUs."
    if replays := results.on.sequential or results.on.burst:
        node = f"8 GPUs, {results.node.cpu_milli / 1000:g} CPUs and {results.node.memory_mib / 1024:g} GiB"
        text += f" Trace: {results.trace}. Seeds: {len(replays)}. Nodes: {results.nodes}, each with {node}."
    return f"{text}\n\n{table(results)}"


def table(results: Results) -> str:
    """A Markdown table. A figure of several seeds is their mean, with the lowest and the highest."""
    header = ("", "packing off", "packing on", "target", "result")
    rows = [header, *_replay_rows(results), *_replica_rows(results), *_throughput_rows(results)]
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    lines = [[cell.ljust(width) for cell, width in zip(row, widths, strict=True)] for row in rows]
    lines.insert(1, ["-" * width for width in widths])
    return "".join(f"| {' | '.join(line)} |\n" for line in lines)


def _replay_rows(results: Results) -> Iterator[_Row]:
    for how, off, on in (
        ("one pod at a time", results.off.sequential, results.on.sequential),
        (f"{BURST} pods at once", results.off.burst, results.on.burst),
    ):
        if not on:
            continue
        for what, name, target in (
            ("GPUs allocated at 100 % demand", "allocated_percent", _ALLOCATED_PERCENT),
            ("room for an 8-GPU pod until", "room_until_percent", _ROOM_PERCENT),
        ):
            without, packed = ([getattr(one, name) for one in replays] for replays in (off, on))
            verdict = _verdict(target - round(fmean(packed), 1), "points") if results.nodes == NODES else _OTHER_SIZE
            yield f"{what}, {how}", _percent(without), _percent(packed), f"{target} %", verdict


def _replica_rows(results: Results) -> Iterator[_Row]:
    off, on = results.off.replica_nodes, results.on.replica_nodes
    if off is not None and on is not None:
        verdict = _verdict(on - _REPLICA_NODES, "nodes") if results.nodes == NODES else _OTHER_SIZE
        yield f"nodes for {REPLICAS} replicas of a 30 % share", str(off), str(on), str(_REPLICA_NODES), verdict


def _throughput_rows(results: Results) -> Iterator[_Row]:
    off, on = results.off.throughput, results.on.throughput
    if off is None or on is None:
        return
    speedup = round(on.pods_per_s / off.pods_per_s, 1)
    verdict = _verdict(_SPEEDUP - speedup, "×") if results.large_nodes == LARGE_NODES else _OTHER_SIZE
    what = f"pods a second on {results.large_nodes} half-full nodes (on: shares only)"
    yield what, f"{off.pods_per_s:.1f}", f"{on.pods_per_s:.1f} ({speedup} ×)", f"{_SPEEDUP} ×", verdict
    off_ms, on_ms = off.scheduler_cpu_ms_per_pod, on.scheduler_cpu_ms_per_pod
    yield "scheduler CPU per pod there", f"{off_ms:.0f} ms", f"{on_ms:.0f} ms ({off_ms / on_ms:.1f} × less)", "", ""


def _percent(values: Sequence[float]) -> str:
    return f"{fmean(values):.1f} %" + (f" ({min(values):.1f} to {max(values):.1f})" if len(values) > 1 else "")


def _verdict(shortfall: float, unit: str) -> str:
    return f"MISSED by {shortfall:.3g} {unit}" if shortfall > 0 else "met"
