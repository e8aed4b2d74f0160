"""Turns explanations into text: one line for scripts and the web page, or one fact and one command on each line. Pure.

`flags` are those of kubectl that select the cluster. Every command gets them here.
"""

import re
from collections.abc import Iterable, Iterator, Sequence

from rich.segment import Segment, Segments
from rich.text import Text

from vgpu_kubectl.markup import Command, capitalize, join, markup
from vgpu_kubectl.model.messages.explanation import Because, Clause, Explanation, It, Part, Quote, Step
from vgpu_kubectl.output.commands import add_flags, with_flags

_ORDINARY_WORD = re.compile(r"(?!kubelet|containerd)[a-z]+(?![\w./-]|:\S)")
_OPEN_END = re.compile(r"(?:[.:?]|docs/\S+|://\S+)$")


def as_text(part: Part, flags: Sequence[str] = ()) -> str:
    """Returns the form of `-o json`: semicolons separate the clauses, and commands are in backticks."""
    return join("; ", (_clause_text(clause, flags) for clause in Explanation(part).clauses))


def lay_out(part: Part, flags: Sequence[str] = (), *, subject: str = "") -> list[str | Text]:
    """Returns the lines for a terminal. All but the first are indented. `subject` names the pod of a leading `It`."""
    lead, *clauses = Explanation(part).clauses
    if subject and isinstance(lead, It):
        lead = markup(t"{subject} {lead.predicate}")
    first, *others = (line for clause in (lead, *clauses) for line in _lines(clause, flags))
    return [first, *(markup(t"  {line}") if isinstance(line, str) else line for line in others)]


def command_line(command: str, flags: Sequence[str] = ()) -> Text:
    """Returns a command as a line of its own. It is never broken, because that would make a copy fail."""
    return Text(f"    {with_flags(command, flags)}", no_wrap=True, overflow="ignore")


def command_lines(commands: Iterable[str], flags: Sequence[str]) -> Segments:
    """Works like `command_line` for thousands of commands, which rich would lay out one by one."""
    return Segments([Segment("".join(f"    {with_flags(command, flags)}\n" for command in commands))])


def as_sentence(clause: str) -> str:
    """Returns the clause with a capital and a period. A name keeps its case, and a link at the end stays whole."""
    return _capitalized(clause) + ("" if _OPEN_END.search(clause) else ".")


def _clause_text(clause: Clause, flags: Sequence[str]) -> str:
    match clause:
        case Step(text, commands):
            return add_flags(text + ": " + join(" and ", map(Command, commands)), flags)
        case Because(text, justification):
            return add_flags(markup(t"{text}, because {justification}"), flags)
        case Quote(text):
            return add_flags("Kubernetes reports: " + text, flags)
        case _:
            return add_flags(str(clause), flags)


def _lines(clause: Clause, flags: Sequence[str]) -> Iterator[str | Text]:
    if isinstance(clause, Quote):
        yield _clause_text(clause, flags)
    elif isinstance(clause, Step):
        yield as_sentence(add_flags(clause.text, flags) + ":")
        yield from (command_line(command, flags) for command in clause.commands)
    else:
        yield as_sentence(_clause_text(clause, flags))


def _capitalized(clause: str) -> str:
    return capitalize(clause) if _ORDINARY_WORD.match(clause) else clause
