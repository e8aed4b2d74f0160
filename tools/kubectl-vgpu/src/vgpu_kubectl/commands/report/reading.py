"""Reads a period from Prometheus, in pieces that stay within its limits."""

from collections import defaultdict
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace

from vgpu_kubectl.commands.report import holders
from vgpu_kubectl.commands.report.policy import charges, gaps, queries
from vgpu_kubectl.commands.report.policy.queries import Windows
from vgpu_kubectl.commands.report.policy.spans import DAY_S, HOUR_S, Grid, Span, first_piece, plan_grids, without
from vgpu_kubectl.commands.report.prometheus import Labels, Prometheus, QueryTooLarge
from vgpu_kubectl.markup import markup
from vgpu_kubectl.transport.errors import ApiFailed

_POINTS_PER_QUERY = 4_000_000  # a query holds several copies, and Prometheus allows 50 million by default
_SHORTEST_PIECE_S = 900


@dataclass(frozen=True, slots=True, kw_only=True)
class SpanData:
    """The data of one span. `groups` has the charges by namespace and row. `heartbeat` is "" if no monitor was scraped."""

    span: Span
    window_s: int
    heartbeat: str
    coverage: gaps.Coverage
    groups: Mapping[tuple[str, str], charges.Charge]
    unheld_gib_hours: float


def read_pieces(server: Prometheus, period: Span, label: str) -> Iterator[SpanData]:
    """Yields the pieces in order. `label` is the pod label that names the rows, or "" for the namespace."""
    at, most_s = period.start, DAY_S
    while at < period.end:
        span = first_piece(Span(at, period.end), most_s)
        try:
            piece = _read_piece(server, span, label, period_s=period.length_s)
        except QueryTooLarge as error:
            most_s = span.length_s // 2
            if most_s < _SHORTEST_PIECE_S:
                raise ApiFailed(
                    f"{error}, even for {span.length_s // 60} minutes; "
                    "raise that limit, which in Prometheus is query.max-samples or query.timeout"
                ) from error
        else:
            yield piece
            at = span.end


def _read_piece(server: Prometheus, span: Span, label: str, *, period_s: int) -> SpanData:
    series = _count_series(server, span)
    heartbeat = next((metric for metric in queries.HEARTBEATS if server.query(queries.is_present(metric, span), span.end)), "")
    grids = plan_grids(span, series=series, period_s=period_s)
    candidates = [Windows(grid=grid, heartbeat=heartbeat or queries.HEARTBEATS[0]) for grid in grids]
    windows = next(
        (candidate for candidate in candidates[:-1] if not _is_undersampled(server, candidate, heartbeat)), candidates[-1]
    )
    grid = windows.grid
    if series * span.length_s // grid.window_s > _POINTS_PER_QUERY and span.length_s >= 2 * _SHORTEST_PIECE_S:
        raise QueryTooLarge("a query would load too many samples")
    coverage = _read_coverage(server, windows)
    groups, unheld = _read_charges(server, windows, label) if heartbeat else ({}, 0)
    return SpanData(
        span=span, window_s=grid.window_s, heartbeat=heartbeat, coverage=coverage, groups=groups, unheld_gib_hours=unheld
    )


def _count_series(server: Prometheus, span: Span) -> int:
    counts = server.query(queries.series_count(span), span.end)
    if any(labels.get("exported_namespace") for labels, _ in counts):
        raise ApiFailed(
            markup(
                "Prometheus has replaced the namespace and pod of vGPU metrics with the monitor's own; set honor_labels: true in "
                "the scrape job, and report on the time after that; see docs/operate/monitoring.md#prometheus"
            )
        )
    return int(sum(count for _, count in counts))


def _is_undersampled(server: Prometheus, windows: Windows, heartbeat: str) -> bool:
    """Returns whether the windows are shorter than the scrape interval.

    A short span has too few scrapes to show their interval, so the time before it is included.
    """
    (start, end), window_s = windows.grid
    longer = replace(windows, grid=Grid(Span(min(start, end - HOUR_S // window_s * window_s), end), window_s))
    monitors = _read_runs(server, longer, longer.monitors() if heartbeat else longer.unanswered_targets())
    return gaps.is_undersampled([runs for _, runs in monitors], window_s)


def _read_coverage(server: Prometheus, windows: Windows) -> gaps.Coverage:
    monitors = {labels.get("node", ""): runs for labels, runs in _read_runs(server, windows, windows.monitors())}
    unanswered = {labels["node"]: runs for labels, runs in _read_runs(server, windows, windows.unanswered_targets())}
    failed = _read_runs(server, windows, windows.failed_sources(gaps.SOURCES))
    is_dark = without([windows.grid.span], (span for runs in monitors.values() for span in runs))
    running = _read_runs(server, windows, windows.any_target()) if is_dark else []
    return gaps.Coverage(
        monitors=monitors,
        unanswered=unanswered,
        failed={(labels.get("node", ""), labels["source"]): runs for labels, runs in failed},
        running=[span for _, runs in running for span in runs],
    )


def _read_runs(server: Prometheus, windows: Windows, expression: str) -> list[tuple[Labels, list[Span]]]:
    """Returns the spans in which each series has a value."""
    window_s, shift_s = windows.grid.window_s, windows.shift_s
    runs = []
    for labels, points in holders.read_windows(server, windows, expression):
        ends = {int(at) - shift_s for at, _ in points}
        starts = sorted(end - window_s for end in ends if end - window_s not in ends)
        stops = sorted(end for end in ends if end + window_s not in ends)
        runs.append((labels, [Span(*pair) for pair in zip(starts, stops, strict=True)]))
    return runs


def _read_charges(server: Prometheus, windows: Windows, label: str) -> tuple[dict[tuple[str, str], charges.Charge], float]:
    span, window_s = windows.grid
    sizes = {labels.get("uuid", ""): size for labels, size in server.query(queries.gpu_sizes(span), span.end)}
    given = {labels.get("uuid", ""): total * window_s for labels, total in server.query(*windows.total(windows.given_memory()))}
    charged, unheld = charges.plan_charges(holders.read_holders(server, windows, label), sizes=sizes, given=given)
    groups = defaultdict(list)
    for holder, charge in charged.items():
        groups[holder.namespace, holder.group].append(charge)
    return {key: charges.add(group) for key, group in groups.items()}, unheld
