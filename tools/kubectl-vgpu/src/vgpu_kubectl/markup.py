"""Text that carries its commands, code and links as values, so that no printer searches for them. Pure.

Only our own literals are markup. What a template interpolates stays text, whatever characters it has, unless it is `Markup` or
one of its values. An f-string or `str.join` would turn those values into text, so compose with `markup`, `join` or `+`.
"""

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from string.templatelib import Interpolation, Template, convert
from typing import LiteralString, Self

_PROGRAMS = ("kubectl ", "helm ")
_PATH = re.compile(r"(docs/[\w/-]+\.md(?:#[\w-]+)?)")


@dataclass(frozen=True, slots=True)
class Code:
    """What a user types, such as a line of a manifest. It is never wrapped."""

    text: str

    def __str__(self) -> str:
        return f"`{self.text}`"


@dataclass(frozen=True, slots=True)
class Command(Code):
    """A command of kubectl or Helm. It gets the flags that select the user's cluster."""


@dataclass(frozen=True, slots=True)
class Link:
    """A page of the manual, by its path from the repository's root."""

    path: str

    def __str__(self) -> str:
        return self.path


type Piece = str | Code | Link


class Markup(str):
    """A string that knows its pieces. Its characters are the form of `-o json`, with code in backticks."""

    __slots__ = ("pieces",)
    pieces: tuple[Piece, ...]

    def __new__(cls, *parts: Piece) -> Self:
        text = super().__new__(cls, "".join(map(str, parts)))
        text.pieces = tuple(piece for part in parts for piece in pieces_of(part))
        return text

    def __eq__(self, other: object) -> bool:
        """Leaves the decision to another subclass of `str`, as a plain string does."""
        return super().__eq__(other) if type(other) in (str, Markup) else NotImplemented

    __hash__ = str.__hash__

    def __add__(self, other: str) -> Markup:
        return Markup(self, other)

    def __radd__(self, other: str) -> Markup:
        return Markup(other, self)

    def __str__(self) -> str:
        return self  # so that the text of an exception keeps its pieces

    def __format__(self, spec: str) -> str:
        return super().__format__(spec) if spec else self


def markup(source: Template | LiteralString) -> str:
    """Returns the text of a literal or a template string. In its literal parts, backticks enclose code, and a path is a link."""
    stretches: list[list[str | Interpolation[object]]] = [[]]
    template = source if isinstance(source, Template) else Template(source)
    for part in template:
        first, *others = part.split("`") if isinstance(part, str) else [part]
        stretches[-1].append(first)
        stretches += ([other] for other in others)
    return Markup(*(_as_code(parts) if number % 2 else Markup(*_as_prose(parts)) for number, parts in enumerate(stretches)))


def join(separator: str, parts: Iterable[Piece]) -> str:
    """Works like `str.join`, and keeps the pieces."""
    return Markup(*[piece for part in parts for piece in (separator, part)][1:])


def pieces_of(part: Piece) -> tuple[Piece, ...]:
    """Returns the pieces of any text. A plain string is a single one, and an empty string has none."""
    return part.pieces if isinstance(part, Markup) else (part,) if part else ()


def capitalize(text: str) -> str:
    """Returns the text with a capital first letter, unless it starts with code or a link."""
    first, *others = pieces_of(text) or ("",)
    return Markup(first[:1].upper() + first[1:] if isinstance(first, str) else first, *others)


def _as_code(parts: list[str | Interpolation[object]]) -> Code:
    text = "".join(part if isinstance(part, str) else _formatted(part) for part in parts)
    return Command(text) if isinstance(parts[0], str) and parts[0].startswith(_PROGRAMS) else Code(text)


def _as_prose(parts: list[str | Interpolation[object]]) -> Iterator[Piece]:
    for part in parts:
        if isinstance(part, str):
            yield from (Link(text) if number % 2 else text for number, text in enumerate(_PATH.split(part)))
        else:
            yield part.value if isinstance(part.value, Code | Link) else _formatted(part)


def _formatted(part: Interpolation[object]) -> str:
    return format(convert(part.value, part.conversion), part.format_spec)
