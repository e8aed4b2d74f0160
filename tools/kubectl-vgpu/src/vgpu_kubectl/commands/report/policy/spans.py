"""Spans of time in Unix seconds, and their division into windows."""

from collections.abc import Iterable
from datetime import UTC, datetime
from typing import NamedTuple

HOUR_S = 3600
DAY_S = 24 * HOUR_S

_WINDOWS_S = (15, 30, 60, 120, 300, 600, 900, 1800, HOUR_S)
_LARGE_CLUSTER_WINDOW_S = 300
_POINTS_PER_PERIOD = 2_000_000  # Prometheus evaluates about this many in a second


class Span(NamedTuple):
    """A span of time that includes `start`, but not `end`."""

    start: int
    end: int

    @property
    def length_s(self) -> int:
        return self.end - self.start


class Grid(NamedTuple):
    """A span that consists of whole windows."""

    span: Span
    window_s: int


def format_time(seconds: int) -> str:
    return datetime.fromtimestamp(seconds, UTC).strftime("%Y-%m-%d %H:%M")


def encode_time(seconds: int) -> str:
    return datetime.fromtimestamp(seconds, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def first_piece(rest: Span, most_s: int) -> Span:
    """Returns the span to read next. A long one has whole hours, so that all window sizes divide it."""
    if rest.length_s <= min(most_s, 2 * HOUR_S):
        return rest
    unit_s = HOUR_S if most_s >= HOUR_S else 60
    kept_s = HOUR_S if rest.length_s % HOUR_S and rest.length_s > 2 * HOUR_S else 0  # a few minutes alone may have no scrape
    return Span(rest.start, rest.start + min(most_s, rest.length_s - kept_s) // unit_s * unit_s)


def plan_grids(span: Span, *, series: int, period_s: int) -> list[Grid]:
    """Returns the grids to try, finest first. With much data they start at longer windows, which Prometheus evaluates faster."""
    least_s = min(series * period_s // _POINTS_PER_PERIOD, _LARGE_CLUSTER_WINDOW_S)
    wanted = (min(window_s, span.length_s) for window_s in _WINDOWS_S if window_s >= least_s)
    sizes = {next(size for size in range(window_s, span.length_s + 1) if span.length_s % size == 0) for window_s in wanted}
    return [Grid(span, size) for size in sorted(sizes)]


def union(spans: Iterable[Span]) -> list[Span]:
    """Merges the spans into ordered spans that do not touch."""
    joined: list[Span] = []
    for span in sorted(spans):
        if joined and span.start <= joined[-1].end:
            joined[-1] = Span(joined[-1].start, max(joined[-1].end, span.end))
        else:
            joined.append(span)
    return joined


def without(spans: Iterable[Span], removed: Iterable[Span]) -> list[Span]:
    holes, left = union(removed), []
    for start, end in union(spans):
        at = start
        for hole in (hole for hole in holes if hole.end > start and hole.start < end):
            left.append(Span(at, hole.start))
            at = hole.end
        left.append(Span(at, end))
    return [span for span in left if span.length_s > 0]
