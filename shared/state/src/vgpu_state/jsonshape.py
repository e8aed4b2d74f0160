"""Typed access to decoded JSON: a field of the right type, or an error that names the field.

`vgpu_kube.documents` adds the path of the field for documents that people write.
"""

import json
from collections.abc import Mapping
from typing import Any

from vgpu_state.errors import VgpuError

_MOST = (1 << 64) - 1


class ShapeError(VgpuError):
    """Raised when a JSON document does not have the expected structure."""


class FieldError(ShapeError):
    """Raised when a field is missing or has another type. `words` describes what is wrong with `field`."""

    def __init__(self, field: str, words: str) -> None:
        super().__init__(f"field {field} {words}")
        self.field = field
        self.words = words


def parse_versioned(raw: bytes, *, schema: int) -> Mapping[str, Any]:
    """Returns the JSON object in `raw`. Raises ShapeError unless it is one, and has this `schema`."""
    try:
        doc = json.loads(raw)
    except (ValueError, RecursionError) as exc:
        raise ShapeError(f"the document is not JSON: {exc}") from exc
    if not isinstance(doc, dict):
        raise ShapeError("the document is not an object")
    if (found := whole(doc, "schema")) != schema:
        raise ShapeError(f"the schema is {found}, but this version reads {schema}")
    return doc


def text(doc: Mapping[str, Any], field: str) -> str:
    value = doc.get(field)
    return value if type(value) is str else _typed(doc, field, str, "a string")


def whole(doc: Mapping[str, Any], field: str) -> int:
    """A non-negative integer of 64 bits. JSON true is rejected, although Python counts bool as int."""
    value = doc.get(field)
    if type(value) is int and 0 <= value <= _MOST:
        return value
    if _typed(doc, field, int, "a whole number") > _MOST:
        raise FieldError(field, f"is larger than {_MOST}")
    raise FieldError(field, f"is {value!r}; expected a whole number")


def whole_or_none(doc: Mapping[str, Any], field: str) -> int | None:
    """None if the field is null or missing."""
    return None if doc.get(field) is None else whole(doc, field)


def flag(doc: Mapping[str, Any], field: str) -> bool:
    return _typed(doc, field, bool, "true or false")


def mapping(doc: Mapping[str, Any], field: str) -> Mapping[str, Any]:
    return _typed(doc, field, dict, "an object")


def texts(doc: Mapping[str, Any], field: str) -> list[str]:
    items = _typed(doc, field, list, "a list")
    if not all(isinstance(item, str) for item in items):
        raise FieldError(field, "contains an item that is not a string")
    return list(items)


def mappings(doc: Mapping[str, Any], field: str) -> list[Mapping[str, Any]]:
    items = _typed(doc, field, list, "a list")
    if not all(isinstance(item, dict) for item in items):
        raise FieldError(field, "contains an item that is not an object")
    return list(items)


def _typed[T](doc: Mapping[str, Any], field: str, kind: type[T], expected: str) -> T:
    if field not in doc:
        raise FieldError(field, "is missing")
    value = doc[field]
    if not isinstance(value, kind):
        raise FieldError(field, f"is of type {type(value).__name__}; expected {expected}")
    return value
