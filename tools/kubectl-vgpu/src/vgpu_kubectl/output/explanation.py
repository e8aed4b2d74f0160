"""An explanation whose clauses and commands stay values until `prose` lays them out. Pure."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple, Self


class Step(NamedTuple):
    """A clause, followed by the commands that do what it says."""

    text: str
    commands: tuple[str, ...]

    def __str__(self) -> str:
        return f"{self.text}: {' and '.join(f'`{command}`' for command in self.commands)}"


class Explanation(str):
    """The clauses of one reason. As a string it is their form in `-o json`, so it can stand in any list of reasons."""

    __slots__ = ("clauses",)
    clauses: tuple[str | Step, ...]

    def __new__(cls, *parts: str | Step) -> Self:
        explanation = super().__new__(cls, "; ".join(map(str, parts)))
        nested = (part.clauses if isinstance(part, Explanation) else (part,) for part in parts)
        explanation.clauses = tuple(clause for clauses in nested for clause in clauses)
        return explanation


def rewrite(reason: str, change: Callable[[str], str]) -> str:
    """Applies a change of text to a reason, and keeps an explanation's clauses. The change sees commands in backticks."""

    def rewritten(clause: str | Step) -> str | Step:
        if isinstance(clause, str):
            return change(clause)
        return Step(change(clause.text), tuple(change(f"`{command}`")[1:-1] for command in clause.commands))

    return Explanation(*map(rewritten, reason.clauses)) if isinstance(reason, Explanation) else change(reason)
