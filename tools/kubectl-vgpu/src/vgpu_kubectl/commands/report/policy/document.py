"""The report as `-o json` prints it."""

from dataclasses import dataclass

from vgpu_kubectl.commands.report.policy.charges import Row


@dataclass(frozen=True, slots=True, kw_only=True)
class ReportedGap:
    since: str
    until: str
    hours: float
    nodes: tuple[str, ...]
    reason: str
    message: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Report:
    """A usage report.

    `gap_hours` is the time with any gap. `resolution_seconds` is the longest window in which samples were averaged.
    """

    since: str
    until: str
    by: str
    namespace: str
    resolution_seconds: int
    rows: tuple[Row, ...]
    total: Row
    gap_hours: float
    gaps: tuple[ReportedGap, ...]
    notes: tuple[str, ...]
