"""Formats the findings of `doctor` in two columns. A table would break the commands in its cells."""

import sys
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from rich.console import Console, ConsoleOptions
from rich.segment import Segment
from rich.style import Style

from vgpu_kubectl.commands.doctor.finding import Finding
from vgpu_kubectl.markup import markup
from vgpu_kubectl.output.commands import wrap
from vgpu_kubectl.output.links import with_urls

_INDENT = len("wrong  ")


@dataclass(frozen=True, slots=True)
class FindingList:
    """Each finding after its verdict, and its remedy below. Only in a terminal are the lines wrapped."""

    findings: Sequence[Finding]

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> Iterator[Segment]:
        width = options.max_width - _INDENT if console.is_terminal else sys.maxsize
        yield Segment(f"{'':{_INDENT}}FINDING\n", Style(bold=True))
        for finding in self.findings:
            text = markup(t"{finding.said}\n→ {finding.advice}") if finding.advice else finding.said
            for number, line in enumerate(wrap(with_urls(text), width)):
                yield Segment(f"{'' if number else finding.verdict:{_INDENT}}{line}\n")
