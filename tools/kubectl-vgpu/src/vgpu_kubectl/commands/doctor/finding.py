"""The result of one check of `doctor`, with a remedy if it has failed."""

from dataclasses import dataclass
from enum import StrEnum

from vgpu_kubectl.model.messages.explanation import Part

ASK_ADMINISTRATOR = "ask an administrator to run this command"


class Severity(StrEnum):
    """How serious a finding is. NOTE means that no action is required, or that the user lacks permission for the check."""

    GOOD = "ok"
    NOTE = "note"
    WRONG = "wrong"


@dataclass(frozen=True, slots=True, kw_only=True)
class Finding:
    """The result of one check. `said` is the message. `advice` is the remedy, and is empty if the check has passed."""

    verdict: Severity
    said: str
    advice: Part = ""


def good(said: str) -> Finding:
    return Finding(verdict=Severity.GOOD, said=said)


def note(said: str, advice: Part = "") -> Finding:
    return Finding(verdict=Severity.NOTE, said=said, advice=advice)


def wrong(said: str, advice: Part) -> Finding:
    return Finding(verdict=Severity.WRONG, said=said, advice=advice)


def unchecked(what: str, advice: str = ASK_ADMINISTRATOR) -> Finding:
    return note(f"{what} were not checked, because you lack permission to list them", advice)


def join_names(names: list[str], *, most: int = 5) -> str:
    """Joins the first `most` names, and adds the number of the others."""
    more = f" and {len(names) - most} more" if len(names) > most else ""
    return ", ".join(names[:most]) + more
