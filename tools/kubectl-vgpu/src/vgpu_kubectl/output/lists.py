"""Formats lists of names for messages. Pure."""

from __future__ import annotations

from collections.abc import Sequence

MAX_LISTED = 5


def listed(names: Sequence[str], separator: str = ", ") -> str:
    """Joins the first names, and adds the number of the others."""
    return separator.join(names[:MAX_LISTED]) + (f" and {len(names) - MAX_LISTED} more" if len(names) > MAX_LISTED else "")
