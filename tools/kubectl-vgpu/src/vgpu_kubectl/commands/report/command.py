"""`kubectl vgpu report`: reads the period, and sums it up."""

import argparse
import sys
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import asdict, dataclass

from vgpu_kubectl.commands.report import output
from vgpu_kubectl.commands.report.connection import open_prometheus
from vgpu_kubectl.commands.report.holders import UNLABELED, UNLISTED
from vgpu_kubectl.commands.report.policy import charges, gaps, queries
from vgpu_kubectl.commands.report.policy.arguments import LABEL_PREFIX, plan_period
from vgpu_kubectl.commands.report.policy.document import Report, ReportedGap
from vgpu_kubectl.commands.report.policy.spans import HOUR_S, Span, encode_time, format_time, union
from vgpu_kubectl.commands.report.prometheus import Prometheus
from vgpu_kubectl.commands.report.reading import SpanData, read_pieces
from vgpu_kubectl.markup import markup
from vgpu_kubectl.output.arguments.flags import kubectl_flags
from vgpu_kubectl.output.arguments.selection import namespace_filter
from vgpu_kubectl.output.terminal.answer import CommandResult
from vgpu_kubectl.output.terminal.printing import print_stderr
from vgpu_kubectl.transport.errors import ApiFailed

_LABELS_PAGE = markup("docs/operate/monitoring.md#by-pod-label")


@dataclass(frozen=True, slots=True, kw_only=True)
class _ReportAnswer(CommandResult):
    report: Report

    def encode(self, form: str) -> str:
        return output.encode_csv(self.report) if form == "csv" else CommandResult.encode(self, form)


def report(options: argparse.Namespace) -> CommandResult:
    """Builds the report. Raises ApiFailed if Prometheus cannot be read, or lacks the metrics."""
    label = options.by.removeprefix(LABEL_PREFIX) if options.by.startswith(LABEL_PREFIX) else ""
    with open_prometheus(options.prometheus or "", kubectl_flags(options)) as server:
        period = plan_period(options.since, options.until, now_s=server.now_s())
        pieces = list(_with_progress(read_pieces(server, period, label), period))
    _check_metrics(server, period, pieces, label)
    notes = [*_notes(server, pieces, label, namespace_filter(options))]
    if options.until is not None and options.until > period.end:
        notes.append("The period has not ended, so the report ends now.")
    result = _sum_up(options, period, pieces, notes)
    if options.output == "csv":
        for line in output.remarks(result):
            print_stderr(line)
    return _ReportAnswer(document=asdict(result), shown=list(output.render_report(result)), report=result)


def _with_progress(pieces: Iterator[SpanData], period: Span) -> Iterator[SpanData]:
    def show(text: str) -> None:
        if sys.stderr.isatty():
            print(f"{text:<30}", end="\r", file=sys.stderr, flush=True)  # noqa: T201

    try:
        show("Querying Prometheus")
        for piece in pieces:
            show(f"Querying Prometheus: {(piece.span.end - period.start) * 100 // period.length_s} %")
            yield piece
    finally:
        show("")


def _check_metrics(server: Prometheus, period: Span, pieces: Sequence[SpanData], label: str) -> None:
    warned = "".join(f"; Prometheus warned: {warning}" for warning in sorted(server.warnings)[:1])
    if not any(piece.heartbeat for piece in pieces):
        raise ApiFailed(
            f"Prometheus at {server.name} has no vGPU metrics from {format_time(period.start)} to {format_time(period.end)} UTC; "
            "if it does not scrape the monitor, add components/monitor (Helm: components.monitor=true) and "
            f"add components/prometheus (Helm: components.prometheus=true){warned}"
        )
    if label and {name for piece in pieces for _, name in piece.groups} == {UNLISTED}:
        raise ApiFailed(markup(t"Prometheus has no kube_pod_labels for the GPU pods; {_label_remedy(label)}{warned}"))


def _label_remedy(label: str) -> str:
    return markup(t"scrape kube-state-metrics, and add pods=[{label}] to its metric-labels-allowlist; see {_LABELS_PAGE}")


def _notes(server: Prometheus, pieces: Sequence[SpanData], label: str, namespace: str) -> Iterator[str]:
    if server.is_discovered:
        yield (
            f"The data is from the Service {server.name}, which was found by its label. Anyone who can create Services can set "
            "that label, so check the namespace, or pass --prometheus."
        )
    yield from (f"The data may be partial. Prometheus warned: {warning}" for warning in sorted(server.warnings))
    names = {name for piece in pieces for within, name in piece.groups if namespace in ("", within)}
    if label and names and names <= {UNLABELED, UNLISTED}:
        yield markup(t"No GPU pod has the label {label} in kube_pod_labels. If some should, {_label_remedy(label)}.")
    if label and UNLISTED in names:
        yield f"The row {UNLISTED} has the pods that are missing from kube_pod_labels."
    if any(piece.heartbeat not in ("", queries.HEARTBEATS[0]) for piece in pieces):
        yield f"Prometheus lacks {queries.HEARTBEATS[0]}, so some gaps cannot be detected."
    if not namespace and (unheld := sum(piece.unheld_gib_hours for piece in pieces)) >= 0.01:
        yield f"Not in any row: {unheld:.2f} GiB-hours of claims whose containers were not running."


def _sum_up(options: argparse.Namespace, period: Span, pieces: Sequence[SpanData], notes: Sequence[str]) -> Report:
    namespace, groups = namespace_filter(options), defaultdict(list)
    for piece in pieces:
        for (within, name), charge in piece.groups.items():
            if namespace in ("", within):
                groups[name].append(charge)
    rows = [charges.make_row(name, charges.add(group)) for name, group in groups.items()]
    resolution_s = max(piece.window_s for piece in pieces)
    data_gaps = gaps.find_gaps(period, [piece.coverage for piece in pieces], resolution_s=resolution_s)
    return Report(
        since=encode_time(period.start),
        until=encode_time(period.end),
        by=options.by,
        namespace=namespace,
        resolution_seconds=resolution_s,
        rows=tuple(sorted(rows, key=lambda row: (-(row.gpu_hours_allocated or 0), row.name))),
        total=charges.make_row("TOTAL", charges.add(charge for group in groups.values() for charge in group)),
        gap_hours=round(sum(span.length_s for span in union(gap.span for gap in data_gaps)) / HOUR_S, 4),
        gaps=tuple(_stated(gap) for gap in data_gaps),
        notes=tuple(notes),
    )


def _stated(gap: gaps.Gap) -> ReportedGap:
    return ReportedGap(
        since=encode_time(gap.span.start),
        until=encode_time(gap.span.end),
        hours=round(gap.span.length_s / HOUR_S, 4),
        nodes=gap.nodes,
        reason=gap.reason,
        message=gaps.REASONS[gap.reason],
    )
