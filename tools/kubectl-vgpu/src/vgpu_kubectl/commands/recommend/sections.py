"""Prints the actions below the table. Those with the same effect and risk share a heading, so each is explained once. Pure."""

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from rich.console import RenderableType

from vgpu_kube.documents import Document
from vgpu_kubectl.commands.recommend.plan import Action, Effect
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.messages.explanation import Because, Explanation, Part
from vgpu_kubectl.output.commands import with_flags
from vgpu_kubectl.output.lists import listed
from vgpu_kubectl.output.prose import as_sentence, as_text, command_line, command_lines

_RESIZE = "Resize without a restart. Each command changes nothing if it does not fit, and names the edit that lasts."
# By effect, and whether there is a command. Shares grow first, because a pod that restarts may move into the free room.
_HEADINGS = {
    (Effect.RESIZE, True): _RESIZE,
    (Effect.PREPARE, False): "These shares have no room to grow.",
    (Effect.RESTART, True): "Edit the workload, and your copy of its manifest. No pod stops until its successor is ready.",
    (Effect.RESTART, False): "Edit by hand.",
    (Effect.ROLLOUT, False): "Complete the rollout of these edits.",
    (Effect.STOP, True): "Stop what is no longer needed.",
    (Effect.STOP, False): "Stop by hand what is no longer needed.",
}


class _Entry(NamedTuple):
    """What is printed for an action: clauses, a command, or both."""

    clauses: tuple[Part, ...]
    command: str


_Entries = dict[_Entry, list[str]]
"""The names of the rows of each entry."""


def describe_action(action: Action, flags: Sequence[str]) -> Document:
    """Returns the action as `-o json` prints it."""
    return {
        "effect": action.effect,
        "change": as_text(Explanation(action.change, *action.notes), flags),
        "command": with_flags(action.command, flags),
        "risk": as_text(Explanation(*action.risks), flags),
        "details": [as_text(detail, flags) for detail in action.details],
    }


def format_actions(named: Iterable[tuple[str, Action]], flags: Sequence[str]) -> Iterator[RenderableType]:
    """Yields the sections. Each action comes with the name of its row, and is printed once."""
    sections: dict[tuple[Effect, bool], dict[str, _Entries]] = {key: {} for key in _HEADINGS}
    for name, action in named:
        risk, entry = _split(action)
        sections[action.effect, bool(action.command)].setdefault(risk, {}).setdefault(entry, []).append(name)
    for key, by_risk in sections.items():
        yield from ("", _HEADINGS[key]) if by_risk else ()
        for risk, entries in sorted(by_risk.items()):
            yield from [markup(t"  Risk: {risk}.")] if risk else ()
            yield from _format_entries(entries, flags)


def _split(action: Action) -> tuple[str, _Entry]:
    """Returns the risk that the action may share with others, and the rest."""
    if action.command:
        return as_text(Explanation(*action.risks)) if action.risks else "", _Entry(action.details, action.command)
    *particular, general = action.risks or ("",)
    return general, _Entry((action.change, *action.notes, *action.details, *particular), "")


def _format_entries(entries: _Entries, flags: Sequence[str]) -> Iterator[RenderableType]:
    """Yields one clause on each line. It omits a justification that an earlier clause had.

    Bare commands come first, so that none seems to belong to another's clauses.
    """
    given = set[str]()
    if bare := [entry.command for entry in entries if not entry.clauses]:
        yield command_lines(bare, flags)
    for (clauses, command), names in entries.items():
        if not clauses:
            continue
        yield markup(t"  {listed(list(dict.fromkeys(names)))}: {as_text(clauses[0], flags)}.")
        for clause in clauses[1:]:
            shown = clause.text if isinstance(clause, Because) and clause.justification in given else clause
            yield "    " + as_sentence(as_text(shown, flags))
            if isinstance(clause, Because):
                given.add(clause.justification)
        yield from [command_line(command, flags)] if command else ()
