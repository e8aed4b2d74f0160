"""Writes the results as tables: what was measured, the target, and whether it is met."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from vgpu_benchmark import samples, targets
from vgpu_benchmark.rounds import EMPTY, FULL, Measured, Size

_SERVICES = {"nri-plugin": 55, "registry": 55, "dra-plugin": 120}  # MiB; those that have to do with claims


@dataclass(frozen=True, slots=True, kw_only=True)
class Row:
    """One line of a table. `target` is empty if there is none. `empty` is empty if the node without claims was not measured."""

    what: str
    counts: str = ""
    target: str = ""
    full: str
    empty: str = ""
    is_met: bool | None = None

    def line(self) -> str:
        verdict = "" if self.is_met is None else targets.verdict(is_met=self.is_met)
        return f"| {self.what} | {self.counts} | {self.target} | {self.full} | {self.empty} | {verdict} |"


def report(measured: Measured, *, size: Size, machine: Mapping[str, Any]) -> str:
    """The tables, as Markdown."""
    rows = _Rows(measured, size)
    about = (
        f"Two nodes with 8 simulated H100 each are measured in turns. One has {size.claims} claims, each with a running "
        "container. The other has none. device-plugin is on a third node, with 16 GPUs. Times are p50 / p99 in ms. "
        f"The machine: {machine['system']}, {machine['cpus']} cores, Python {machine['python']}. "
        f"Other processes used {machine['others_percent']:.0f} % of its CPU time."
    )
    full, empty = f"with {size.claims} claims", "without claims"
    return "\n\n".join(
        (
            about,
            "## The node with claims compared with the node without",
            "A ratio of 1.05 means that the median is 5 % higher on the node with claims.",
            _table(("what", "n", "target", "ratio", "95 % interval", ""), rows.ratios()),
            "## Targets",
            _table(("what", "n", "target", full, empty, ""), rows.with_targets()),
            "## Without a target",
            _table(("what", "n", "", full, empty, ""), rows.others()),
        )
    )


def _table(titles: Sequence[str], rows: Iterable[Row]) -> str:
    head = (f"| {' | '.join(titles)} |", "|---" * len(titles) + "|")
    return "\n".join((*head, *(row.line() for row in rows)))


class _Rows:
    def __init__(self, measured: Measured, size: Size) -> None:
        self._series = measured.series
        self._measured = measured
        self._size = size

    def ratios(self) -> Iterator[Row]:
        yield self._ratio("Prepare, in dra-plugin", limit=1.1)
        for what in (
            "Unprepare, in dra-plugin",
            "EnsurePartition, in dra-plugin",
            "hook of a vGPU container, in nri-plugin",
            "hook of another container, in nri-plugin",
            "registration, seen by the library's client",
            "burst of Prepare, seen by kubelet",
            *(f"CPU time of one pod's life, {service}" for service in _SERVICES),
        ):
            yield self._ratio(what)

    def with_targets(self) -> Iterator[Row]:
        yield self._times("Prepare, in dra-plugin", p99=50)
        yield self._times("burst of Prepare, seen by kubelet", p50=1000, more=f" of {self._size.burst}")
        yield self._times("GetInfo under Prepare load", p50=10)
        yield self._times("registration, seen by the library's client", p50=30)
        yield self._times("hook of another container, in nri-plugin", p50=0.6, p99=2)
        yield self._times("hook of a vGPU container, in nri-plugin", p50=6, p99=15)
        yield self._times("Allocate of 8 GPUs, seen by kubelet", p99=5)
        yield self._times("GetPreferredAllocation of 8 of 16 GPUs, seen by kubelet", p99=50)
        yield self._times("Synchronize, seen by the runtime", p50=200, more=f", {self._size.synchronized} containers of 100 env")
        for service in _SERVICES:
            yield self._times(f"start to ready, {service}", p50=3000)
        yield self._times("start to ready, device-plugin", p50=500)
        for service, limit_mib in (*_SERVICES.items(), ("device-plugin", 55)):
            yield self._memory(service, limit_mib)
        (told,) = self._series["connections and messages to kubelet at rest, device-plugin"][EMPTY]
        yield Row(
            what="connections and messages to kubelet at rest, device-plugin",
            target="0",
            full="",
            empty=f"{told:.0f}",
            is_met=not told,
        )
        writes, watched_min, idle_min = self._measured.api_writes, self._measured.watched_s / 60, self._size.idle_s / 60
        yield Row(
            what=f"writes to the API server by both nodes in {watched_min:.0f} min, the last {idle_min:.0f} at rest",
            target="0",
            full=str(writes),
            is_met=writes == 0,
        )

    def others(self) -> Iterator[Row]:
        for what in (
            "Prepare, seen by kubelet",
            "Unprepare, in dra-plugin",
            "Unprepare, seen by kubelet",
            "EnsurePartition, in dra-plugin",
            "CreateContainer with NRI, seen by the runtime",
            "GetInfo at rest",
            "durable write of 1 KiB",
            *(f"CPU time of one pod's life, {service}" for service in _SERVICES),
        ):
            yield self._times(what)
        for service in (*_SERVICES, "device-plugin"):
            yield self._times(f"CPU at rest, {service}, percent of a core")
        for unit in ("bytes", "inodes"):
            yield self._times(f"disk of a claim with one container, {unit}")

    def _ratio(self, what: str, *, limit: float | None = None) -> Row:
        full, empty = self._series[what][FULL], self._series[what][EMPTY]
        found = samples.ratio(full, empty)
        return Row(
            what=what,
            counts=f"{len(full)} + {len(empty)}",
            target="" if limit is None else f"{limit:g}",
            full=f"{found.value:.2f}",
            empty=f"{found.low:.2f} to {found.high:.2f}",
            is_met=None if limit is None else found.value <= limit,
        )

    def _times(self, what: str, *, p50: float | None = None, p99: float | None = None, more: str = "") -> Row:
        by_node = [self._series[what][where] for where in (FULL, EMPTY)]
        limits = {f"p50 {p50}": (p50, samples.p50), f"p99 {p99}": (p99, samples.p99)}
        over = [value(took) > limit for took in by_node if took for limit, value in limits.values() if limit is not None]
        return Row(
            what=what + more,
            counts=" + ".join(str(len(took)) for took in by_node if took),
            target=", ".join(words for words, (limit, _) in limits.items() if limit is not None),
            full=_percentiles(by_node[0]),
            empty=_percentiles(by_node[1]),
            is_met=not any(over) if over else None,
        )

    def _memory(self, service: str, limit_mib: float) -> Row:
        by_moment = self._series[f"RSS, {service}, MiB"]
        return Row(
            what=f"RSS, {service}, MiB",
            target=f"{limit_mib:g}",
            full=", ".join(f"{rss[0]:.0f} {when}" for when, rss in by_moment.items()),
            is_met=all(rss[0] <= limit_mib for rss in by_moment.values()),
        )


def _percentiles(took: Sequence[float]) -> str:
    if not took:
        return ""
    return " / ".join(f"{value:.0f}" if value >= 100 else f"{value:.3g}" for value in (samples.p50(took), samples.p99(took)))
