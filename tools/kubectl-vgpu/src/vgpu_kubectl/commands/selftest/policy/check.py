"""One line of the self-test's output."""

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Literal

from vgpu_kubectl.markup import Markup, join, markup, pieces_of
from vgpu_kubectl.output.commands import wrap

_MIN_COLUMNS = 30
_SPACES = re.compile(r"\s+")
_NAMES = ("pod", "cuda", "memory-shown", "below-limit", "above-limit", "second-process", "monitor")


@dataclass(frozen=True, slots=True, kw_only=True)
class Check:
    """The result of one check. Every failure and every warning has a `remedy`. A warning does not fail the test."""

    name: str
    result: Literal["pass", "warn", "fail", "skip"]
    message: str
    remedy: str = ""


def passed(name: str, message: str) -> Check:
    return Check(name=name, result="pass", message=message)


def failed(name: str, message: str, remedy: str) -> Check:
    return Check(name=name, result="fail", message=message, remedy=remedy)


def skipped(name: str, message: str, remedy: str = "") -> Check:
    return Check(name=name, result="skip", message=message, remedy=remedy)


def with_skipped(checks: Iterable[Check], required: Sequence[str] = _NAMES) -> list[Check]:
    """Returns the checks in display order: the required ones, the others that ran, and then `cleanup`.

    A required check that did not run is added as skipped.

    If two checks have the same name, the later one counts.
    """
    by_name = {check.name: check for check in checks}
    names = dict.fromkeys([*required, *(name for name in by_name if name != "cleanup"), "cleanup"])
    return [by_name.get(name, skipped(name, "not run")) for name in names]


def format_checks(checks: Sequence[Check], columns: int | None = None) -> Iterator[str]:
    """Yields each check, then each remedy. `columns` is the terminal's width, if there is one."""
    name_width = max(len(check.name) for check in checks)
    for check in checks:
        yield format_check(check, name_width=name_width, columns=columns)
    for remedy in dict.fromkeys(check.remedy for check in checks if check.remedy):
        yield markup(t"→ {remedy}")


def format_check(check: Check, *, name_width: int, columns: int | None) -> str:
    """Returns the check on one line. In a terminal, a long message continues in its own column."""
    start = f"{check.result.upper()}  {check.name:{name_width}}  "
    message = Markup(*(_SPACES.sub(" ", piece) if isinstance(piece, str) else piece for piece in pieces_of(check.message)))
    lines = wrap(message, max(columns - len(start), _MIN_COLUMNS)) if columns else [message]
    return start + join(f"\n{' ' * len(start)}", lines)


def mib(amount_bytes: int) -> str:
    return f"{amount_bytes >> 20} MiB"
