"""Formats lists of names for messages. Pure."""

from collections.abc import Mapping, Sequence

from vgpu_kubectl.markup import join, markup
from vgpu_kubectl.model.messages.explanation import Explanation

MAX_LISTED = 5


def listed(names: Sequence[str], separator: str = ", ") -> str:
    """Joins the first names, and adds the number of the others."""
    return join(separator, names[:MAX_LISTED]) + _count_others(names)


def listed_as_clauses(names: Sequence[str]) -> Explanation:
    """Works like `listed` for entries that each need a line."""
    return Explanation(*names[:MAX_LISTED]).before(_count_others(names))


def listed_by_cause(causes: Mapping[str, str]) -> str:
    """Gives each cause once, after the names that it applies to, such as "a, b: it is cordoned; c: it is full"."""
    names: dict[str, list[str]] = {}
    for name, cause in causes.items():
        names.setdefault(cause, []).append(name)
    return listed([markup(t"{listed(group)}: {cause}") for cause, group in names.items()], "; ")


def _count_others(names: Sequence[str]) -> str:
    return f" and {len(names) - MAX_LISTED} more" if len(names) > MAX_LISTED else ""
