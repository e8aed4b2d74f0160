"""Deprecated: functions of earlier releases that the plugin no longer calls."""

from __future__ import annotations


def split_items(text: bytes) -> list[str]:
    """Deprecated: use `iterate_items`. Returns the text of each object of a page, unless one has a nested key `metadata`.

    Raises:
        ValueError: the page has none, or is written in another way than by an API server.
    """
    head, *items = text.decode().split('{"metadata":')
    if not items or not head.endswith('"items":['):
        raise ValueError("the objects of the page do not begin with their metadata")
    return items
