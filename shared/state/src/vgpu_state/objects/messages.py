"""Messages that a service reports as text, and that `kubectl vgpu` lays out from their clauses."""

from dataclasses import dataclass
from string.templatelib import Interpolation, Template
from typing import Self


@dataclass(frozen=True, slots=True)
class AddComponent:
    """The advice to install a component, after the words in `lead`."""

    name: str
    lead: str = ""


type Clause = str | Template | AddComponent
"""A template's literal parts may have code in backticks, and paths of the manual. What it interpolates is only text."""


class Message(str):
    """A string that knows its clauses. It takes over those of a part that is a message, and omits empty parts."""

    __slots__ = ("clauses",)
    clauses: tuple[Clause, ...]

    def __new__(cls, *parts: Clause) -> Self:
        clauses = tuple(clause for part in parts if part for clause in (part.clauses if isinstance(part, Message) else (part,)))
        message = super().__new__(cls, "; ".join(map(_as_text, clauses)))
        message.clauses = clauses
        return message

    def __str__(self) -> str:
        return self  # so that the text of an exception keeps its clauses


def _as_text(clause: Clause) -> str:
    match clause:
        case AddComponent(name, lead):
            return f"{lead}add components/{name} (Helm: components.{name}=true)"
        case Template():
            return "".join(format(part.value, part.format_spec) if isinstance(part, Interpolation) else part for part in clause)
    return clause
