"""Parses a message that another program has written, such as an Event of our services or a denial of the webhook. Pure.

A service cannot know how it was installed, so it names a component in both forms. It may also be of an older release.
"""

import re
from collections.abc import Iterator

from vgpu_kube.pods.container_rules import ASK_FOR_PRIVILEGES
from vgpu_kubectl.model.messages.explanation import ComponentChange, Explanation, InstallationChange, It, Remedy

_TOKEN = re.compile(r"`[^`]*`|[(){}]|; ")
_CHANGE = re.compile(rf"\b(add|remove) components/([\w-]+) \(Helm: ([\w.-]+=\w+)\)|{re.escape(ASK_FOR_PRIVILEGES)}")


def parse_message(message: str) -> Explanation:
    """Returns the message's clauses. None of them is a `Step`, so none is printed as a command."""
    return Explanation(*map(_parse_clause, _split(message)))


def parse_remedies(message: str) -> Iterator[str | Remedy]:
    """Yields the remedies in the message, and the text around them. Together they are the whole message."""
    start = 0
    for match in _CHANGE.finditer(message):
        yield Remedy(_as_change(match), message[start : match.start()])
        start = match.end()
    yield message[start:]


def _split(message: str) -> Iterator[str]:
    """Breaks a message at its semicolons, except in brackets and backticks."""
    start = depth = 0
    for token in _TOKEN.finditer(message):
        depth = max(depth + (token[0] in ("(", "{")) - (token[0] in (")", "}")), 0)
        if token[0] == "; " and not depth:
            yield message[start : token.start()]
            start = token.end()
    yield message[start:]


def _parse_clause(clause: str) -> str | It | Remedy:
    if match := _CHANGE.search(clause):
        return Remedy(_as_change(match), clause[: match.start()], clause[match.end() :])
    return It(clause.removeprefix("it ")) if clause.startswith("it ") else clause


def _as_change(match: re.Match[str]) -> ComponentChange | InstallationChange:
    verb, name, value = match.groups()
    return ComponentChange(name, is_added=verb == "add", helm_value=value) if verb else InstallationChange.ALLOW_PRIVILEGES
