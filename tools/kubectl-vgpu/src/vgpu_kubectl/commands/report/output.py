"""A report as a table for people, and as CSV for spreadsheets."""

import csv
import io
import re
from collections.abc import Iterator
from dataclasses import asdict

from rich.console import RenderableType

from vgpu_kubectl.commands.report.holders import UNLABELED, UNLISTED
from vgpu_kubectl.commands.report.policy.arguments import LABEL_PREFIX
from vgpu_kubectl.commands.report.policy.charges import AMOUNTS, Row
from vgpu_kubectl.commands.report.policy.document import Report, ReportedGap
from vgpu_kubectl.model.amounts import UNKNOWN
from vgpu_kubectl.output import tables
from vgpu_kubectl.output.terminal.printing import printable

_HEADERS = ("GPU-H ALLOC", "GPU-H USED", "GIB-H ALLOC", "GIB-H USED", "GPU-H DOMINANT")
# A new column goes last, because spreadsheets refer to columns by position.
_CSV_COLUMNS = ("name", *AMOUNTS[:4], "incomplete", "since", "until", "gap_hours", "notes", *AMOUNTS[4:])
_MAX_GAPS = 10
_MAX_NODES = 3
# A spreadsheet reads these as a formula, a number, a truth value or a date.
_MONTH = r"jan(uary)?|feb(ruary)?|mar(ch)?|apr(il)?|may|june?|july?|aug(ust)?|sep(t|tember)?|oct(ober)?|(nov|dec)(ember)?"
_NOT_TEXT = re.compile(rf"[^a-z].*|true|false|({_MONTH})[-./ ]*\d[-./ \d]*", re.IGNORECASE)


def render_report(report: Report) -> Iterator[RenderableType]:
    where = f" in namespace {report.namespace}" if report.namespace else ""
    yield f"GPU-hours and GiB-hours{where} from {_minute(report.since)} to {_minute(report.until)} UTC\n"
    if report.rows:
        table = tables.new_table(report.by.removeprefix(LABEL_PREFIX).upper(), *_HEADERS)
        for column in table.columns[1:]:
            column.justify = "right"
        for row in (*report.rows, report.total):
            table.add_row(_line(row.name), *(_cell(row, name) for name in AMOUNTS))
        yield table
    else:
        yield "No container held a GPU in the recorded time."
    if any(row.incomplete for row in report.rows):
        yield f"{UNKNOWN} unknown  + at least: some containers lack this value, such as the utilization of a MIG device"
    yield ""
    yield from remarks(report) or ["The data has no gaps."]


def remarks(report: Report) -> list[str]:
    """Returns the lines about gaps, and the notes."""
    if not report.gaps:
        return list(report.notes)
    more = len(report.gaps) - _MAX_GAPS
    longest = sorted(report.gaps, key=lambda gap: -gap.hours)[:_MAX_GAPS]
    return [
        f"Gaps affect {report.gap_hours:.2f} hours. What is missing there is not counted:",
        *(f"  {_gap(gap)}" for gap in sorted(longest, key=lambda gap: gap.since)),
        *([f"  and {more} more; -o json lists all"] if more > 0 else []),
        *report.notes,
    ]


def encode_csv(report: Report) -> str:
    """Encodes one line per row. Each has the period and the remarks, so that they survive sorting and filtering."""
    text = io.StringIO()
    writer = csv.writer(text, quoting=csv.QUOTE_NONNUMERIC, lineterminator="\n")
    writer.writerow(_CSV_COLUMNS)
    notes = " ".join(_line(remark.strip()) + ("" if remark.endswith((".", ":")) else ".") for remark in remarks(report))
    common = {"since": report.since, "until": report.until, "gap_hours": report.gap_hours, "notes": _without_separators(notes)}
    for row in report.rows:
        cells = asdict(row) | {"name": _as_text(row.name), "incomplete": " ".join(row.incomplete)} | common
        writer.writerow([cells[name] for name in _CSV_COLUMNS])
    return text.getvalue()


def _as_text(name: str) -> str:
    plain = _without_separators(_line(name))
    return f"'{plain}" if name not in (UNLABELED, UNLISTED) and _NOT_TEXT.fullmatch(plain) else plain


def _without_separators(text: str) -> str:
    """Replaces semicolons. In some locales, a spreadsheet starts a new cell at one, even within quotes."""
    return text.replace(";", ",")


def _line(text: str) -> str:
    return printable(re.sub(r"[\t\n]", "\0", text))


def _cell(row: Row, name: str) -> str:
    hours = getattr(row, name)
    if hours is None:
        return UNKNOWN
    if name in row.incomplete:
        return f"{hours:.2f}+"
    return "<0.01" if 0 < hours < 0.005 else f"{hours:.2f}"


def _gap(gap: ReportedGap) -> str:
    more = len(gap.nodes) - _MAX_NODES
    nodes = ", ".join(gap.nodes[:_MAX_NODES]) + (f" and {more} more" if more > 0 else "")
    return _line(f"{_minute(gap.since)} to {_minute(gap.until)}, {nodes or 'all nodes'}: {gap.message}")


def _minute(time: str) -> str:
    return time.replace("T", " ").removesuffix("Z").removesuffix(":00")
