"""Prints text for people. Much of it comes from pods and nodes, so it could have control characters.

A terminal takes these as commands, for example to clear the screen or to write into the clipboard.
"""

from __future__ import annotations

import re
import sys
from collections.abc import Iterator

from rich.console import Console, ConsoleOptions, RenderableType
from rich.segment import Segment

_WIDE = 250
_CONTROL = re.compile(r"[\x00-\x08\x0b-\x1f\x7f-\x9f]")  # all but tab and line feed


def printable(text: str) -> str:
    """The text with a mark in place of each control character."""
    return _CONTROL.sub("\N{REPLACEMENT CHARACTER}", text)


def tell(sentence: str) -> None:
    """Writes a line to stderr."""
    sys.stderr.write(f"{printable(sentence)}\n")


class Printer(Console):
    """rich's console for stdout, which prints all text as it is, but for control characters."""

    def __init__(self) -> None:
        # A program that reads the output gets whole lines. Names may have brackets, which are no markup.
        width = None if sys.stdout.isatty() else _WIDE
        super().__init__(highlight=False, markup=False, emoji=False, width=width)

    def render(self, renderable: RenderableType, options: ConsoleOptions | None = None) -> Iterator[Segment]:
        for segment in super().render(renderable, options):
            yield segment if segment.control else segment._replace(text=printable(segment.text))
