"""Prints the actions below the table. Those with the same effect and risk share a heading, so each is explained once. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from rich.console import RenderableType
from rich.text import Text

from vgpu_kubectl.features.recommend.plan import Action, Effect
from vgpu_kubectl.output.lists import listed
from vgpu_kubectl.output.prose import as_sentence

_RESIZE = "Resize without a restart. Each command changes nothing if it does not fit, and names the edit that lasts."
# By effect, and whether there is a command. Shares grow first, because a pod that restarts may move into the free room.
_HEADINGS = {
    (Effect.RESIZE, True): _RESIZE,
    (Effect.PREPARE, False): "These shares have no room to grow.",
    (Effect.RESTART, True): "Edit the workload, and your copy of its manifest. No pod stops until its successor is ready.",
    (Effect.RESTART, False): "Edit by hand.",
    (Effect.STOP, True): "Stop what is no longer needed.",
    (Effect.STOP, False): "Stop by hand what is no longer needed.",
}

_Entries = dict[str, list[str]]
"""The names of the rows, by command or change."""


def format_actions(named: Iterable[tuple[str, Action]]) -> Iterator[RenderableType]:
    """Yields the sections. Each action comes with the name of its row, and is printed once."""
    sections: dict[tuple[Effect, bool], dict[str, _Entries]] = {key: {} for key in _HEADINGS}
    for name, action in named:
        risk, entry = _split(action)
        sections[action.effect, bool(action.command)].setdefault(risk, {}).setdefault(entry, []).append(name)
    for (effect, has_command), by_risk in sections.items():
        yield from ("", _HEADINGS[effect, has_command]) if by_risk else ()
        for risk, entries in sorted(by_risk.items()):
            yield from [f"  Risk: {risk}."] if risk else ()
            yield from _commands(entries) if has_command else _in_words(entries)


def _split(action: Action) -> tuple[str, str]:
    """Returns the risk that the action may share with others, and the rest of its text. The last clause is the general one."""
    if action.command:
        return action.risk, action.command
    particular, _, general = action.risk.rpartition("; ")
    return general, "; ".join(filter(None, (action.change, particular)))


def _commands(entries: _Entries) -> Iterator[RenderableType]:
    """Yields each command on one line, because a line break would make a copied one fail."""
    return (Text(f"    {command}", no_wrap=True, overflow="ignore") for command in entries)


def _in_words(entries: _Entries) -> Iterator[RenderableType]:
    """Yields each change with one clause on each line. It omits the reason for a further clause if an earlier one had it."""
    given = set()
    for text, names in entries.items():
        first, *others = text.split("; ")
        yield f"  {listed(names)}: {first}."
        for clause in others:
            fact, _, reason = clause.partition(", because ")
            yield f"    {as_sentence(fact if reason in given else clause)}"
            given.add(reason)
