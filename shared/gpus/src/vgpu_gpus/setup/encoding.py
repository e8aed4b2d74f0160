"""Encodes and decodes the dataclasses of gpu-setup's files: a JSON object with `schema` and the fields under their own names.

So renaming a field changes the format. Unknown keys are ignored, and a missing key is allowed where the field has a default.
"""

import json
from dataclasses import MISSING, asdict, fields, is_dataclass
from functools import cache
from types import NoneType
from typing import Any, get_args, get_origin, get_type_hints

from vgpu_state.jsonshape import FieldError, ShapeError

_SCHEMA = 1


def encode(value: Any) -> bytes:  # Any: a dataclass
    return json.dumps({"schema": _SCHEMA, **asdict(value)}, separators=(",", ":"), default=sorted).encode()


def decode[T](kind: type[T], raw: bytes) -> T:
    """The value that `encode` was given.

    Raises:
        ShapeError: invalid JSON, another schema, or a field that is missing or has another type.
    """
    try:
        doc = json.loads(raw)
    except (ValueError, RecursionError) as exc:
        raise ShapeError(f"invalid JSON: {exc}") from exc
    if not isinstance(doc, dict) or doc.get("schema") != _SCHEMA:
        raise ShapeError(f"expected an object with schema {_SCHEMA}")
    value: T = _decode(kind, doc, "")
    return value


def _decode(kind: Any, value: Any, field: str) -> Any:
    kind = getattr(kind, "__supertype__", kind)  # of a NewType
    arguments = get_args(kind)
    if NoneType in arguments:
        return None if value is None else _decode(arguments[0], value, field)
    if get_origin(kind) in (tuple, frozenset) and isinstance(value, list):
        return get_origin(kind)(_decode(arguments[0], item, field) for item in value)
    if is_dataclass(kind) and isinstance(value, dict):
        return _decode_fields(kind, value)
    if type(value) is not kind:
        raise FieldError(field, f"has the unexpected type {type(value).__name__}")
    return value


def _decode_fields(kind: Any, doc: dict[str, Any]) -> Any:
    for field in fields(kind):
        if field.name not in doc and field.default is MISSING:
            raise FieldError(field.name, "is missing")
    return kind(**{name: _decode(hint, doc[name], name) for name, hint in _hints(kind).items() if name in doc})


_hints = cache(get_type_hints)
