"""Stored ResourceSlices as values, the three kinds of write, and how two documents differ. Pure.

What to publish is decided elsewhere: by `devices` and `pool`.

Source: resource.k8s.io/v1, ResourceSlice.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any, ClassVar

from vgpu_kube import quantity
from vgpu_kube.documents import Document as Document
from vgpu_kube.documents import JsonObject
from vgpu_state import driver
from vgpu_state.errors import MalformedInput

GROUP_VERSION = "resource.k8s.io/v1"
KIND = "ResourceSlice"


# Inside these fields, every string is a quantity.
_QUANTITIES = ("capacity", "counters")
_TIME_ADDED = "timeAdded"
_ABSENT: tuple[Any, ...] = (None, {}, [])


@dataclass(frozen=True, slots=True, kw_only=True)
class StoredSlice:
    """One ResourceSlice of this driver. `document` is the whole object, with fields that this version does not know."""

    name: str
    generate_name: str
    uid: str
    resource_version: str
    pool: str
    generation: int
    document: Document

    @property
    def spec(self) -> Document:
        spec: Document = self.document["spec"]
        return spec

    @property
    def owner_uids(self) -> frozenset[str]:
        return frozenset(owner["uid"] for owner in self.document["metadata"].get("ownerReferences") or [])


@dataclass(frozen=True, slots=True, kw_only=True)
class DeleteSlice:
    """Deletes `stored`, unless it was changed or replaced meanwhile."""

    verb: ClassVar[str] = "delete"
    stored: StoredSlice


@dataclass(frozen=True, slots=True, kw_only=True)
class ReplaceSlice:
    """Replaces `stored` with `document`, unless it was changed meanwhile."""

    verb: ClassVar[str] = "replace"
    stored: StoredSlice
    document: Document


@dataclass(frozen=True, slots=True, kw_only=True)
class CreateSlice:
    """Creates `document`. The API server generates its name."""

    verb: ClassVar[str] = "create"
    document: Document


Write = DeleteSlice | ReplaceSlice | CreateSlice


@dataclass(frozen=True, slots=True, kw_only=True)
class SliceList:
    """The result of listing this node's slices: this driver's, those of other drivers, and the list's resourceVersion."""

    slices: tuple[StoredSlice, ...]
    of_others: tuple[Document, ...] = ()
    resource_version: str


def parse_slice(document: JsonObject) -> StoredSlice:
    """The slice of an API document.

    Raises:
        MalformedInput: a field that every stored slice has is missing.
    """
    metadata, pool = document.inner("metadata"), document.inner("spec").inner("pool")
    return StoredSlice(
        name=metadata.text("name"),
        generate_name=metadata.text_or_none("generateName") or "",
        uid=metadata.text("uid"),
        resource_version=metadata.text("resourceVersion"),
        pool=pool.text("name"),
        generation=pool.whole("generation"),
        document=document.doc,
    )


def parse_list(document: JsonObject) -> SliceList:
    """The slices of an API list.

    Raises:
        MalformedInput: the document is not a list of slices.
    """
    # The API server omits apiVersion and kind from the items of a list.
    common = {"apiVersion": GROUP_VERSION, "kind": KIND}
    ours: list[JsonObject] = []
    of_others: list[Document] = []
    for item in document.entries("items"):
        if item.inner("spec").text("driver") == driver.NAME:
            ours.append(item)
        else:
            of_others.append(item.doc)
    return SliceList(
        slices=tuple(parse_slice(replace(item, doc={**common, **item.doc})) for item in ours),
        of_others=tuple(of_others),
        resource_version=document.inner("metadata").text("resourceVersion"),
    )


def differences(wish: Document, stored: Document) -> tuple[str, ...]:
    """The paths at which two documents differ, sorted.

    Quantities are compared as numbers, because the API server may write "80Gi" in another way. An absent field equals null, an
    empty list and an empty object. The order of a list counts, because the scheduler takes the first device that fits. The time
    of a taint is compared only if the desired document `wish` has one: otherwise the API server sets it.
    """
    return tuple(sorted(_differences("", _canonical(wish, is_quantity=False), _canonical(stored, is_quantity=False))))


def with_times_of(spec: Document, stored: Document) -> Document:
    """Returns `spec` with the `timeAdded` of each taint that is already stored. The API server would otherwise reset it.

    Source: k8s.io/dynamic-resource-allocation, resourceslicecontroller.go, copyTaintTimeAdded.
    """
    times = {
        (device["name"], *_identity(taint)): taint[_TIME_ADDED]
        for device in stored.get("devices") or ()
        for taint in device.get("taints") or ()
        if taint.get(_TIME_ADDED)
    }
    devices = [_with_times(device, times) for device in spec.get("devices") or ()]
    return {**spec, "devices": devices} if devices else spec


def _with_times(device: Document, times: Mapping[tuple[Any, ...], str]) -> Document:
    taints = device.get("taints")
    if not taints:
        return device
    with_time = [(taint, times.get((device["name"], *_identity(taint)))) for taint in taints]
    return {**device, "taints": [taint if time is None else {_TIME_ADDED: time, **taint} for taint, time in with_time]}


def _identity(taint: Document) -> tuple[Any, ...]:
    return taint["key"], taint.get("value") or "", taint["effect"]


def _canonical(value: Any, *, is_quantity: bool) -> Any:
    if isinstance(value, dict):
        fields = {key: _canonical(item, is_quantity=is_quantity or key in _QUANTITIES) for key, item in value.items()}
        return {key: item for key, item in fields.items() if item not in _ABSENT}
    if isinstance(value, list):
        return [_canonical(item, is_quantity=is_quantity) for item in value]
    if is_quantity and isinstance(value, str | int) and not isinstance(value, bool):
        return _number(str(value))
    return value


def _number(text: str) -> Any:
    try:
        return quantity.parse_exactly(text, field="quantity")
    except MalformedInput:
        return text  # not a quantity, so it differs from every number


def _differences(path: str, desired: Any, stored: Any) -> list[str]:
    if isinstance(desired, dict) and isinstance(stored, dict):
        fields = [key for key in desired.keys() | stored.keys() if key != _TIME_ADDED or key in desired]
        return [
            difference
            for key in fields
            for difference in _differences(f"{path}.{key}".lstrip("."), desired.get(key), stored.get(key))
        ]
    if isinstance(desired, list) and isinstance(stored, list) and len(desired) == len(stored):
        return [
            difference
            for i, (left, right) in enumerate(zip(desired, stored, strict=True))
            for difference in _differences(f"{path}[{i}]", left, right)
        ]
    # True == 1 in Python, and not in JSON.
    return [] if desired == stored and isinstance(desired, bool) == isinstance(stored, bool) else [path]
