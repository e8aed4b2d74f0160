"""One thing that was checked, with what to do if it is wrong."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum

from vgpu_kubectl.model.installed.workloads import REINSTALL as REINSTALL


class Verdict(StrEnum):
    """NOTE: nobody need act, or the user may not see enough to know."""

    GOOD = "ok"
    NOTE = "note"
    WRONG = "wrong"


@dataclass(frozen=True, slots=True, kw_only=True)
class Finding:
    """`said` is a sentence. `advice` says what to do, and is empty where all is well."""

    verdict: Verdict
    said: str
    advice: str = ""


def good(said: str) -> Finding:
    return Finding(verdict=Verdict.GOOD, said=said)


def note(said: str, advice: str = "") -> Finding:
    return Finding(verdict=Verdict.NOTE, said=said, advice=advice)


def wrong(said: str, advice: str) -> Finding:
    return Finding(verdict=Verdict.WRONG, said=said, advice=advice)


def named(names: list[str], *, most: int = 5) -> str:
    """The first names, and how many more there are."""
    more = f" and {len(names) - most} more" if len(names) > most else ""
    return ", ".join(names[:most]) + more
