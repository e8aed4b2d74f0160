"""One line of the self-test's output."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Literal

_NAMES = ("pod", "cuda", "memory-shown", "below-limit", "above-limit", "second-process", "monitor")
_ATTACH_NAMES = ("attach-closed", "attach", "attach-visible", "attach-limit")


@dataclass(frozen=True, slots=True, kw_only=True)
class Check:
    """Every failed check has a `remedy`."""

    name: str
    result: Literal["pass", "fail", "skip"]
    message: str
    remedy: str = ""


def passed(name: str, message: str) -> Check:
    return Check(name=name, result="pass", message=message)


def failed(name: str, message: str, remedy: str) -> Check:
    return Check(name=name, result="fail", message=message, remedy=remedy)


def skipped(name: str, message: str, remedy: str = "") -> Check:
    return Check(name=name, result="skip", message=message, remedy=remedy)


def with_skipped(checks: Iterable[Check]) -> list[Check]:
    """All checks in their order, including those that a failure has prevented. Of two with one name, the later one counts.

    The attach checks are listed only as far as they ran.
    """
    by_name = {check.name: check for check in checks}
    names = (*_NAMES, *(name for name in _ATTACH_NAMES if name in by_name), "cleanup")
    return [by_name.get(name, skipped(name, "not run")) for name in names]


def mib(amount_bytes: int) -> str:
    return f"{amount_bytes >> 20} MiB"
