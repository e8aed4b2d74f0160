"""Finds the times for which Prometheus lacks data, and why."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import chain, pairwise
from typing import NamedTuple

from vgpu_kubectl.commands.report.policy.spans import Span, union, without

SOURCES = {
    "claims": "shares and other claims are missing",
    "pod_resources": "whole GPUs and MIG devices are missing",
    "nvml": "usage is missing",
    "containers": "usage may be missing",
}
"""The monitor's sources that a report needs, with the effect of a failure."""

REASONS = {
    "before_first_sample": "Prometheus has no data yet; check its retention",
    "no_data": "Prometheus has no data; it was probably down",
    "no_monitor": "Prometheus scraped no monitor; there may have been no GPU node",
    "monitor_down": "the monitor was down or unreachable",
    "node_absent": "the node was not scraped; it may not have existed",
    **{f"source_{name}": f"the monitor's source {name} was down; {effect}" for name, effect in SOURCES.items()},
}

_LONGEST_SCRAPE_INTERVAL_S = 300
_RECURRENT = 3


class Gap(NamedTuple):
    """A time without data. `reason` is a key of `REASONS`. Without `nodes`, it concerns the whole cluster."""

    span: Span
    reason: str
    nodes: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class Coverage:
    """The times for which Prometheus has data.

    By node, `monitors` is when its monitor was scraped, `unanswered` when it was not although the node had targets, and `failed`
    when each source failed.

    `running` is when Prometheus scraped anything. It is read only where no monitor was scraped.
    """

    monitors: dict[str, list[Span]] = field(default_factory=dict)
    unanswered: dict[str, list[Span]] = field(default_factory=dict)
    failed: dict[tuple[str, str], list[Span]] = field(default_factory=dict)
    running: list[Span] = field(default_factory=list)


def is_undersampled(monitors: Sequence[Sequence[Span]], window_s: int) -> bool:
    """Returns whether windows are empty only because they are shorter than the time between two scrapes."""
    nodes = [runs for runs in monitors if len(runs) >= _RECURRENT]
    for runs in nodes:
        holes = [after.start - before.end for before, after in pairwise(runs)]
        if sum(hole <= _LONGEST_SCRAPE_INTERVAL_S for hole in holes) >= _RECURRENT:
            return True
    return bool(nodes) and all(run.length_s <= 2 * window_s for runs in monitors for run in runs)


def find_gaps(period: Span, pieces: Sequence[Coverage], *, resolution_s: int) -> list[Gap]:
    """Returns the gaps in order. A node without targets before its first sample or after its last did not exist then."""
    monitors, unanswered = _joined(piece.monitors for piece in pieces), _joined(piece.unanswered for piece in pieces)
    dark = without([period], chain(*monitors.values(), *unanswered.values()))
    edges = {edge for span in dark for edge in span}
    nodes: dict[tuple[Span, str], list[str]] = {}
    for node in sorted(monitors.keys() | unanswered.keys()):
        for span, reason in _of_node(monitors.get(node, []), unanswered.get(node, []), dark):
            if span.length_s > resolution_s or not edges & set(span):  # scrapes do not stop or resume at the same moment
                nodes.setdefault((span, reason), []).append(node)
    for node, source in sorted({key for piece in pieces for key in piece.failed}):
        for span in union(span for piece in pieces for span in piece.failed.get((node, source), ())):
            nodes.setdefault((span, f"source_{source}"), []).append(node)
    of_nodes = (Gap(span, reason, tuple(names)) for (span, reason), names in nodes.items())
    return sorted([*_of_cluster(period, dark, [span for piece in pieces for span in piece.running]), *of_nodes])


def _joined(pieces: Iterable[Mapping[str, list[Span]]]) -> dict[str, list[Span]]:
    by_node: dict[str, list[Span]] = {}
    for piece in pieces:
        for node, spans in piece.items():
            by_node.setdefault(node, []).extend(spans)
    return {node: union(spans) for node, spans in by_node.items()}


def _of_node(scraped: list[Span], unanswered: list[Span], dark: list[Span]) -> Iterator[tuple[Span, str]]:
    yield from ((span, "monitor_down") for span in unanswered)
    lifetime = [Span(scraped[0].start, scraped[-1].end)] if scraped else []
    yield from ((span, "node_absent") for span in without(lifetime, [*scraped, *unanswered, *dark]))


def _of_cluster(period: Span, dark: list[Span], running: list[Span]) -> Iterator[Gap]:
    """Yields the gaps of the whole cluster.

    Other targets have other scrape intervals, so a short time in which only they were scraped means nothing.
    """
    silent = without(dark, running)
    idle = [span for span in without(dark, silent) if span.length_s > 2 * _LONGEST_SCRAPE_INTERVAL_S or span in dark]
    yield from (Gap(span, "no_monitor", ()) for span in idle)
    yield from (Gap(span, "before_first_sample" if span.start == period.start else "no_data", ()) for span in without(dark, idle))
