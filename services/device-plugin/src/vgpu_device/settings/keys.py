"""Validates the keys of NVIDIA's configuration file, and warns about those that have no effect.

NVIDIA's plugin silently ignores an unknown key, so a misspelled setting keeps its default unnoticed. This plugin also ignores it,
but logs a warning.

Source: k8s-device-plugin, api/config/v1.
"""

import re
from collections.abc import Iterator
from difflib import get_close_matches
from itertools import islice

from vgpu_device.settings.document import Value
from vgpu_device.settings.flags import FLAGS

# Keys that are known and have no effect, with the reason.
_FOR_GFD = "it is for GPU Feature Discovery; VGPU_LABELS sets where this plugin writes the node labels"
_WITHOUT_EFFECT = {
    "flags.gfd": _FOR_GFD,
    "flags.useNodeFeatureAPI": _FOR_GFD,
    "resources": "NVIDIA's plugin ignores it too, and resources keep their names",
}
_SHARING = ("renameByDefault", "failRequestsGreaterThanOne", "resources[].name", "resources[].rename", "resources[].devices")
_KNOWN = (
    "version",
    *(flag.key for flag in FLAGS if flag.key),
    *_WITHOUT_EFFECT,
    *(f"sharing.{kind}.{key}" for kind in ("timeSlicing", "mps") for key in (*_SHARING, "resources[].replicas")),
)
_CASE_SENSITIVE = ("sharing.timeSlicing.", "sharing.mps.")
_MAX_WARNINGS = 100
_LIST_INDEX = re.compile(r"\[\d+\]")


def _with_parents(key: str) -> Iterator[str]:
    """Yields the key and its parents. For "a.b[].c", the parents are "a.b" and "a"."""
    yield key
    while "." in key:
        key = key.rpartition(".")[0].removesuffix("[]")
        yield key


# Each key by its lowercase spelling, because NVIDIA's plugin ignores case.
_KEYS = {key.lower(): key for known in _KNOWN for key in _with_parents(known)}


def validate_keys(document: Value) -> tuple[str, ...]:
    """Returns a warning for each key that has no effect."""
    return tuple(islice(_warnings_below(document), _MAX_WARNINGS))


def _warnings_below(value: Value) -> Iterator[str]:
    seen: set[str] = set()
    fields = value.fields()
    in_effect = {field.name: field for field in fields}
    for field in fields:
        key = _KEYS.get(_form(field.key))
        if key is None or "." in field.name:
            yield f"{field.where}: unknown key, ignored{_suggestion(field)}"
            continue
        yield from _spelling_warnings(field, key, seen)
        seen.add(field.name)
        if key in _WITHOUT_EFFECT:
            yield f"{field.where}: has no effect; {_WITHOUT_EFFECT[key]}"
        elif _has_keys(key) and field is in_effect[field.name]:
            parts = field.items() if field.is_list else (field,)
            for part in parts:
                yield from _warnings_below(part)


def _spelling_warnings(field: Value, key: str, seen: set[str]) -> Iterator[str]:
    name = key.rpartition(".")[2]
    if field.name in seen:
        yield f"{field.where}: duplicate key; the last one is used"
    elif any(spelling.lower() == name.lower() for spelling in seen):
        yield f"{field.where}: duplicate key in a different case; keep only {name}"
    elif key.startswith(_CASE_SENSITIVE) and field.name != name:
        yield f"{field.where}: read as {name}, although NVIDIA's plugin ignores this spelling"


def _form(key: str) -> str:
    return _LIST_INDEX.sub("[]", key).lower()


def _has_keys(key: str) -> bool:
    return any(known.startswith((f"{key}.", f"{key}[].")) for known in _KNOWN)


def _suggestion(field: Value) -> str:
    """Suggests the key that was probably meant: a sibling of the unknown key, or else any known key."""
    if "." in field.name:
        return "; write the parts of a dotted key as nested keys"
    parent = _form(field.key).rpartition(".")[0]
    beside = {key.rpartition(".")[2]: name for key, name in _KEYS.items() if key.rpartition(".")[0] == parent}
    anywhere = {key.rpartition(".")[2]: name for key, name in _KEYS.items()}
    for names in (beside, anywhere):
        if close := get_close_matches(field.name.lower(), names, n=1, cutoff=0.7):
            return f"; did you mean {names[close[0]]}?"
    return ""
