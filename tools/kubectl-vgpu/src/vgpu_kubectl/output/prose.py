"""Lays out explanations so that they can be read at a glance: one fact on each line, and each command on its own. Pure.

An explanation is a text of clauses that "; " separates, with its commands in backticks. That form is the one in `-o json`.
An `Explanation` also has them as values.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

from rich.console import RenderableType
from rich.text import Text

from vgpu_kubectl.output.explanation import Explanation, Step

_QUOTE = "Kubernetes reports: "
_TOKEN = re.compile(r"`[^`]*`|[(){}]|; ")
# A command that a clause only mentions, as in "`kubectl vgpu doctor` names it", stays in its sentence.
_COMMAND = re.compile(r"(?::|(?<=\brun)|(?<=\bsee)|(?<=`) and) `((?:kubectl|helm) [^`]*)`")
_ORDINARY_WORD = re.compile(r"(?!kubelet|containerd)[a-z]+(?![\w./-]|:\S)")
_OPEN_END = re.compile(r"(?:[.:?]|docs/\S+|://\S+)$")


def lay_out(explanation: str) -> list[RenderableType]:
    """Returns the lines of an explanation. All but the first are indented."""
    lines: list[RenderableType] = []
    parts = explanation.clauses if isinstance(explanation, Explanation) else (explanation,)
    for part in parts:
        if isinstance(part, Step):
            lines += [_indented(f"{_capitalized(part.text)}:", lines), *map(_command_line, part.commands)]
        else:
            _add_text(part, lines)
    return lines


def as_sentence(clause: str) -> str:
    """Returns the clause with a capital and a period. A name keeps its case, and a link at the end stays whole."""
    return _ended(_capitalized(clause))


def _add_text(text: str, lines: list[RenderableType]) -> None:
    """Adds the lines of a text whose clauses and commands must be found by their punctuation."""
    for clause in _clauses(text):
        own, quote, quoted = clause.partition(_QUOTE)
        *parts, rest = _COMMAND.split(own)
        for lead, command in zip(parts[::2], parts[1::2], strict=True):
            lines += [_indented(f"{_capitalized(lead)}:", lines)] if lead else []
            lines.append(_command_line(command))
        rest = rest.lstrip(", ") if parts else _capitalized(rest)
        if rest or quote:
            lines.append(_indented(f"{rest}{quote}{quoted}" if quote else _ended(rest), lines))


def _command_line(command: str) -> Text:
    return Text(f"    {command}", no_wrap=True, overflow="ignore")  # A line break would make a copy fail.


def _clauses(explanation: str) -> Iterator[str]:
    """Splits the text outside brackets and backticks. What Kubernetes reports is quoted to its end."""
    start = depth = 0
    for token in _TOKEN.finditer(explanation.partition(_QUOTE)[0]):
        depth = max(depth + (token[0] in ("(", "{")) - (token[0] in (")", "}")), 0)
        if token[0] == "; " and not depth:
            yield explanation[start : token.start()]
            start = token.end()
    yield explanation[start:]


def _capitalized(clause: str) -> str:
    return clause[0].upper() + clause[1:] if _ORDINARY_WORD.match(clause) else clause


def _ended(text: str) -> str:
    return text if _OPEN_END.search(text) else f"{text}."


def _indented(text: str, earlier: list[RenderableType]) -> str:
    return f"  {text}" if earlier else text
