"""Lays out a table's text so that each number stands under its header, also in a narrow terminal. It cuts nothing. Pure.

A table that is too wide is narrowed by these steps, until it fits:

1. A list or a sentence in the last column wraps, or moves below its row.
2. A table of pods or namespaces loses its bars, whose headers move above those of the usage.
3. The node becomes a line above its GPUs, and the GPU a line above its pods.
4. Descriptions, such as the model, move below their row.
5. A long name in the first column gets a line of its own, as in `df`.
6. The last columns move below their row. No table needs that at 80 columns.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cached_property

from rich.cells import cell_len

from vgpu_kubectl.output.commands import wrap

_GAP = "  "
_LISTS = ("PODS", "NODES", "GPUS", "CLAIM", "SOURCE", "STILL FITS")
_DESCRIPTIONS = ("MIG INSTANCES", "MODEL", "FINDING")  # in the order in which they move
_BARS = ("MEMORY", "COMPUTE")
_MIN_WRAPPED_WIDTH = 30


@dataclass(frozen=True, kw_only=True)
class TextColumn:
    """A column's header, and its cell in each row. `group` stands above the header."""

    header: str
    cells: Sequence[str]
    is_right_aligned: bool = False
    group: str = ""

    @cached_property
    def width(self) -> int:
        return max(map(cell_len, (self.group, self.header, *self.cells)))


def lay_out_table(columns: Sequence[TextColumn], width: int | None) -> list[str]:
    """Returns the header and the lines of the rows. Without a `width`, as for a pipe, each row is one line."""
    layout = _Layout(columns=tuple(columns))
    if width is None or layout.width <= width:
        return list(_lines(layout, layout.width))
    layout = _without_list(layout, width)
    for step in (_without_bars, _with_titles, *[_without_description] * len(_DESCRIPTIONS)):
        if layout.width > width and not _can_wrap(layout, width):
            layout = step(layout)
    while layout.width - layout.columns[0].width + cell_len(layout.columns[0].header) > width:
        if len(layout.columns) == 1 or _can_wrap(layout, width):
            break
        layout = _move_below(layout, layout.columns[-1])
    return list(_lines(layout, width))


@dataclass(frozen=True, slots=True, kw_only=True)
class _Layout:
    """The columns that remain in the rows, and those `below` them. `titles` has a line for each row, or is empty."""

    columns: tuple[TextColumn, ...]
    below: tuple[TextColumn, ...] = ()
    titles: Sequence[str] = ()

    @property
    def headers(self) -> list[str]:
        return [column.header for column in self.columns]

    @property
    def width(self) -> int:
        return sum(column.width + len(_GAP) for column in self.columns) - len(_GAP)


def _can_wrap(layout: _Layout, width: int) -> bool:
    """Returns whether the last column is a list or a sentence, and the others leave it enough room."""
    last = layout.columns[-1]
    room = width - (layout.width - last.width)
    words = (word for cell in last.cells for word in cell.split())
    return last.header in _LISTS and room >= _MIN_WRAPPED_WIDTH and all(cell_len(word) <= room for word in words)


def _without_list(layout: _Layout, width: int) -> _Layout:
    last = layout.columns[-1]
    return _move_below(layout, last) if last.header in _LISTS and not _can_wrap(layout, width) else layout


def _without_bars(layout: _Layout) -> _Layout:
    """Gives the place and the header of each bar to the usage beside it. Tables of GPUs keep the bars of their legend."""
    if not set(_BARS) <= set(layout.headers) or {"POD", "NAMESPACE"}.isdisjoint(layout.headers):
        return layout
    columns = list(layout.columns)
    for index in sorted(map(layout.headers.index, _BARS), reverse=True):
        bar = columns.pop(index)
        columns[index] = replace(columns[index], group=bar.header)
    return replace(layout, columns=tuple(columns))


def _with_titles(layout: _Layout) -> _Layout:
    if layout.headers[:2] != ["NODE", "GPU"]:
        return layout
    nodes, gpus, *_ = layout.columns
    if "POD" not in layout.headers:
        return replace(layout, columns=layout.columns[1:], titles=[f"{node}:" for node in nodes.cells])
    titles = [f"{node}, GPU {gpu}:" for node, gpu in zip(nodes.cells, gpus.cells, strict=True)]
    return replace(layout, columns=layout.columns[2:], titles=titles)


def _without_description(layout: _Layout) -> _Layout:
    column = next((column for header in _DESCRIPTIONS for column in layout.columns[1:] if column.header == header), None)
    return _move_below(layout, column) if column else layout


def _move_below(layout: _Layout, moved: TextColumn) -> _Layout:
    columns = tuple(column for column in layout.columns if column is not moved)
    return replace(layout, columns=columns, below=(moved, *layout.below))


def _lines(layout: _Layout, width: int) -> Iterator[str]:
    widths = [column.width for column in layout.columns]
    is_wrapped = layout.width > width and _can_wrap(layout, width)
    if layout.width > width:
        narrowed = -1 if is_wrapped else 0
        widths[narrowed] = max(widths[narrowed] - (layout.width - width), cell_len(layout.headers[narrowed]))
    headers = [column.group for column in layout.columns], layout.headers
    yield "\n".join(_join(line, layout.columns, widths) for line in headers if any(line))
    for row, (name, *cells) in enumerate(zip(*(column.cells for column in layout.columns), strict=True)):
        if layout.titles and (row == 0 or layout.titles[row] != layout.titles[row - 1]):
            yield layout.titles[row]
        if is_long := cell_len(name) > widths[0]:
            yield from wrap(name, width)
        continued: list[str] = []
        if is_wrapped:
            cells[-1], *continued = wrap(cells[-1], widths[-1])
        yield _join(["" if is_long else name, *cells], layout.columns, widths)
        yield from (" " * (width - widths[-1]) + line for line in continued)
        yield from _lines_below(layout.below, row, width)


def _join(cells: Sequence[str], columns: Sequence[TextColumn], widths: Sequence[int]) -> str:
    padded = (
        (str.rjust if column.is_right_aligned else str.ljust)(cell, len(cell) + width - cell_len(cell))
        for cell, column, width in zip(cells, columns, widths, strict=True)
    )
    return _GAP.join(padded).rstrip()


def _lines_below(columns: Sequence[TextColumn], row: int, width: int) -> Iterator[str]:
    """Yields the row's moved cells with their headers, on one line if they fit. It omits empty cells."""
    facts = [
        f"{_GAP}{f'{column.group} {column.header}'.lstrip()}: {column.cells[row]}"
        for column in columns
        if column.cells[row] not in ("", "-")
    ]
    if facts and cell_len("".join(facts)) <= width:
        facts = ["".join(facts)]
    for fact in facts:
        first, *continued = wrap(fact, width - len(_GAP)) if cell_len(fact) > width else [fact]
        yield from (first, *(_GAP + line for line in continued))
