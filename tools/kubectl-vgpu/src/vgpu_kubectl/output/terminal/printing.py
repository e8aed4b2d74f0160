"""Prints text for people. Much of it comes from pods and nodes, so it may contain control characters.

A terminal would run these as commands, for example to clear the screen or to write to the clipboard.
"""

import re
import sys
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import accumulate, groupby
from math import ceil

from rich.console import Console, ConsoleOptions, Group, RenderableType
from rich.segment import Segment, SegmentLines, Segments

from vgpu_kubectl.markup import join
from vgpu_kubectl.output.commands import wrap
from vgpu_kubectl.output.links import with_urls

_WIDE = 250
_PROGRESS_COLUMNS = 50
_CONTROL = re.compile(r"[\x00-\x08\x0b-\x1f\x7f-\x9f]")  # all but tab and line feed


def printable(text: str) -> str:
    """Returns the text with a mark in place of each control character."""
    return _CONTROL.sub("\N{REPLACEMENT CHARACTER}", text)


def print_stderr(sentence: str) -> None:
    """Writes a line to stderr."""
    sys.stderr.write(f"{printable(with_urls(sentence))}\n")


def show_progress(text: str) -> None:
    """Replaces the progress line on stderr, if that is a terminal. An empty text erases it."""
    if sys.stderr.isatty():
        sys.stderr.write(f"{text:<{_PROGRESS_COLUMNS}}\r")
        sys.stderr.flush()


def print_all(console: Console, renderables: Iterable[RenderableType]) -> None:
    """Prints each item on its own lines, without trailing spaces. Only the terminal breaks a name, a command or a row."""
    width = console.width if console.is_terminal else None
    items: list[RenderableType] = []
    for is_text, run in groupby(renderables, key=lambda item: isinstance(item, str)):
        if is_text:  # rich is slow for each item, and a large cluster has thousands of sentences
            items.append(_wrapped(join("\n", map(str, run)), width))
        else:
            items += map(_Trimmed, run)
    console.print(*items, soft_wrap=not console.is_terminal, crop=False)


def print_screen(console: Console, renderables: Iterable[RenderableType]) -> None:
    """Replaces the terminal's content with as many whole lines as fit, and the number of the others."""
    items = Group(*(_wrapped(item, console.width) for item in renderables))
    lines = list(Segment.split_lines(console.render(items)))
    ends = list(accumulate(ceil(Segment.get_line_length(line) / console.width) or 1 for line in lines))
    free_rows = console.height - 1  # the cursor takes the last row
    if ends and ends[-1] > free_rows:
        fitting = sum(end < free_rows for end in ends)
        lines[fitting:] = [[Segment(f"({len(lines) - fitting} more without --watch)")]]
    with console:  # a single write does not flicker
        console.clear()
        console.print(SegmentLines(lines, new_lines=True), crop=False)


class Printer(Console):
    """A rich console for stdout that interprets no markup, and replaces control characters."""

    def __init__(self) -> None:
        # A program that reads the output gets whole lines. Names may have brackets, which are no markup.
        width = None if sys.stdout.isatty() else _WIDE
        super().__init__(highlight=False, markup=False, emoji=False, width=width)

    def render(self, renderable: RenderableType, options: ConsoleOptions | None = None) -> Iterator[Segment]:
        for segment in super().render(renderable, options):
            yield segment if segment.control else Segment(printable(segment.text), segment.style)


def _wrapped(item: RenderableType, width: int | None) -> RenderableType:
    if not isinstance(item, str):
        return item
    text = with_urls(item)
    lines = wrap(text, width) if width else text.split("\n")
    return Segments([Segment("".join(f"{line.rstrip()}\n" for line in lines))])


@dataclass(frozen=True, slots=True)
class _Trimmed:
    """A renderable that removes the trailing spaces of another."""

    renderable: RenderableType

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> Iterator[Segment]:
        for line in Segment.split_lines(console.render(self.renderable, options)):
            while line and not line[-1].text.rstrip():
                line.pop()
            yield from line[:-1]
            yield from (Segment(last.text.rstrip(), last.style) for last in line[-1:])
            yield Segment.line()
