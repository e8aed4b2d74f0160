"""Finds what a request's selectors want and no device has. Pure.

Selectors are in CEL. This module knows the usual comparisons of one attribute or of the memory, and ignores all others. So it may
overlook a reason, but does not invent one.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping
from difflib import get_close_matches
from typing import Any

from vgpu_kube.quantity import parse_quantity, shown_gib
from vgpu_state import driver
from vgpu_state.errors import MalformedInput

Document = dict[str, Any]  # Any: JSON
Attributes = Mapping[str, Collection[str]]
"""Which values the attributes of our devices have, by their names."""

_NAME = r"(?:\.(\w+)|\[['\"]([\w./]+)['\"]\])"
_EQUALS = re.compile(rf"device\.attributes\[['\"]([\w.]+)['\"]\]{_NAME}\s*==\s*(?:['\"]([^'\"]*)['\"]|(\w+))")
_AT_LEAST = re.compile(
    r"\.memory\.(?:compareTo\(quantity\(['\"](\w+)['\"]\)\)\s*>=?\s*0|isGreaterThan\(quantity\(['\"](\w+)['\"]\)\))"
)
_MOST_VALUES = 5


def note_attributes(slices: Iterable[Document], found: defaultdict[str, set[str]]) -> Iterator[Document]:
    """Passes the ResourceSlices on, and notes which values the attributes of our devices have."""
    for one in slices:
        if one["spec"].get("driver") == driver.NAME:
            for device in one["spec"].get("devices") or ():
                for name, value in (device.get("attributes") or {}).items():
                    found[name] |= {shown_value(some) for some in value.values()}
        yield one


def explain_selector(expression: str, attributes: Attributes, *, largest_bytes: int) -> Iterator[str]:
    """A sentence for each comparison that is false for every device."""
    if any(sign in expression.replace("!=", "") for sign in ("||", "!", "?")):
        return  # one false comparison does not make it false
    for match in _EQUALS.finditer(expression):
        domain, name, wanted = match[1], match[2] or match[3], match[4] if match[4] is not None else match[5]
        values = attributes.get(name if domain == driver.NAME else f"{domain}/{name}")
        if values is not None and wanted not in values:
            yield f"its selector requires `{name}` to be `{wanted}`{_instead(wanted, values)}"
        elif values is None and domain == driver.NAME:
            meant = get_close_matches(name, attributes, n=1, cutoff=0.5)
            yield f"its selector names the attribute `{name}`, which no GPU has{_did_you_mean(meant)}"
        elif values is None:
            yield f"its selector uses attributes of `{domain}`; this driver's attributes are in `{driver.NAME}`"
    for match in _AT_LEAST.finditer(expression):
        wanted_bytes = _bytes(match[1] or match[2])
        if wanted_bytes > largest_bytes:
            yield f"its selector requires a GPU with {shown_gib(wanted_bytes)}, but the largest has {shown_gib(largest_bytes)}"


def shown_value(value: object) -> str:
    """An attribute's value as an expression writes it."""
    return str(value).lower() if isinstance(value, bool) else str(value)


def _instead(wanted: str, values: Collection[str]) -> str:
    """What the devices have. A large cluster has too many UUIDs to name them."""
    if len(values) <= _MOST_VALUES:
        return f"; the GPUs have {', '.join(f'`{one}`' for one in sorted(values))}"
    return f", which no GPU has{_did_you_mean([one for one in values if one.lower() == wanted.lower()])}"


def _did_you_mean(meant: Collection[str]) -> str:
    return "".join(f"; did you mean `{one}`?" for one in meant)


def _bytes(text: str) -> int:
    try:
        return parse_quantity(text, field="")
    except MalformedInput:
        return 0
