"""One line of the self-test's output."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Literal

_NAMES = ("pod", "cuda", "memory-shown", "below-limit", "above-limit", "second-process", "monitor", "cleanup")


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


def skipped(name: str, message: str) -> Check:
    return Check(name=name, result="skip", message=message)


def with_skipped(checks: Iterable[Check]) -> list[Check]:
    """All checks in their order, including those that a failure has prevented. Of two with one name, the later one counts."""
    by_name = {check.name: check for check in checks}
    return [by_name.get(name, skipped(name, "not run")) for name in _NAMES]


def mib(amount_bytes: int) -> str:
    return f"{amount_bytes >> 20} MiB"
