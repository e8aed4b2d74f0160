"""Reduces the cluster's objects to the fields that our services read, for the cache. Pure.

Objects can have much more, such as 256 KiB of annotations, or configuration for other drivers. Claims from one template are
mostly equal, so they share their equal parts. Never modify a cached object.
"""

import hashlib
import json
import sys
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple
from weakref import WeakValueDictionary

from vgpu_kube import device_config, extension, fields
from vgpu_kube.budgets import ClaimOrigin, is_allocated, read_origin
from vgpu_kube.documents import Document, JsonObject
from vgpu_kube.requests.asked import Kind, selectors_of
from vgpu_state import driver

DAY_LABEL = f"{driver.NAME}/old-names-of"
"""On a template for legacy resource names or the short form: the day on which pods were given it."""

_METADATA = ("namespace", "name", "uid", "labels")
# Compiling this many characters takes 10 ms, which blocks all other reviews.
_MOST_SELECTORS = 4096
_EXTENSION = {"opaque": {"driver": driver.NAME, "parameters": {"kind": extension.KIND}}}
_RECURRING = frozenset(("namespace", "driver", "pool", "device", "request", "resource"))


class _Shared(dict[str, Any]):
    """A dict that can have weak references."""

    __slots__ = ("__weakref__",)


@dataclass(frozen=True, slots=True, kw_only=True)
class BudgetFacts:
    """What a budget must know of a claim beyond `keep_claim`."""

    origin: ClaimOrigin
    version: int
    is_allocated: bool


class Slice(NamedTuple):
    """A ResourceSlice with only some kinds of devices, as JSON text, which takes less memory."""

    node: str
    text: str


_in_use: WeakValueDictionary[bytes, _Shared] = WeakValueDictionary()


def keep_metadata(document: Document) -> Document:
    metadata = document["metadata"]
    return {"metadata": {name: metadata[name] for name in _METADATA if name in metadata}}


def keep_node(document: Document) -> Document:
    metadata, spec = document["metadata"], document.get("spec") or {}
    return {
        "metadata": {"name": metadata["name"], "labels": metadata.get("labels")},
        "spec": {"taints": spec.get("taints"), "unschedulable": spec.get("unschedulable")},
        "allocatable": fields.status(document).get("allocatable"),
        "status": _shared({"declaredFeatures": fields.sequence(document, "status", "declaredFeatures")}),
    }


def keep_slice(document: Document, kinds: Sequence[Kind] = (Kind.SHARE, Kind.WHOLE)) -> Slice:
    spec = document["spec"]
    types = [{"string": kind} for kind in kinds]
    devices = [device for device in spec.get("devices") or () if fields.mapping(device, "attributes").get("type") in types]
    return Slice(spec.get("nodeName") or "", json.dumps({"spec": {**spec, "devices": devices}}))


def keep_class(document: Document) -> Document:
    spec = document["spec"]
    kept = {"selectors": spec.get("selectors") or [], "extendedResourceName": spec.get("extendedResourceName") or ""}
    created = {name: value for name, value in document["metadata"].items() if name == "creationTimestamp"}
    return {"metadata": keep_metadata(document)["metadata"] | created, "spec": kept}


def keep_claim(document: Document) -> Document:
    return {
        "metadata": _compact(keep_metadata(document)["metadata"]),
        "spec": _shared(reduced_spec(document["spec"])),
        "status": {
            "allocation": {"devices": {"results": [_compact(result) for result in fields.allocation_results(document)]}},
            "reservedFor": [_compact(consumer) for consumer in fields.reserved_for(document)],
        },
    }


def keep_template(document: Document) -> Document:
    return {**keep_metadata(document), "spec": {"spec": _shared(reduced_spec(document["spec"]["spec"]))}}


def reduced_spec(spec: Document) -> Document:
    """The requests and constraints in the spec of a claim. If the selectors are very long, they count as if there were none.

    A request may then seem to match more devices than it does, so a dropped selector causes no rejection. Of the
    configuration, only two facts remain: that the claim is an extension, and which requests use MPS.
    """
    devices = spec.get("devices") or {}
    requests = devices.get("requests") or []
    alternatives = [
        alternative
        for request in requests
        for alternative in (request.get("exactly") or {}, *(request.get("firstAvailable") or ()))
    ]
    if sum(map(len, {selector for alternative in alternatives for selector in selectors_of(alternative)})) > _MOST_SELECTORS:
        requests = [_without_selectors(request) for request in requests]
    entries = [_EXTENSION] if has_extension(spec) else _mps_entries(spec)
    config = {"config": entries} if entries else {}
    return {"devices": {"requests": requests, "constraints": devices.get("constraints") or [], **config}}


def has_extension(spec: Document) -> bool:
    """Whether the spec of a claim, complete or cached, has an Extension configuration."""
    return any(map(extension.is_extension, JsonObject(doc=spec).inner("devices").entries("config")))


def keep_claim_for_budgets(document: Document) -> Document:
    facts = BudgetFacts(origin=read_origin(document), version=version_of(document), is_allocated=is_allocated(document))
    return {**keep_claim(document), "budget": facts}


def version_of(document: Document) -> int:
    """The resourceVersion. 0 for an object that is not stored."""
    return int(document.get("metadata", {}).get("resourceVersion") or 0)


def _mps_entries(spec: Document) -> list[Document]:
    """The GpuConfig entries without their settings, if one configures MPS. The others can override it."""
    configs, _ = device_config.read_configs(JsonObject(doc=spec).inner("devices").entries("config"))
    if all(config.mps is None for config in configs):
        return []
    plain = {"apiVersion": device_config.API_VERSION, "kind": "GpuConfig"}
    return [
        {
            "requests": sorted(config.requests),
            "opaque": {
                "driver": device_config.NVIDIA_DRIVER if config.is_for_nvidia else driver.NAME,
                "parameters": plain if config.mps is None else {**plain, "sharing": {"strategy": "MPS"}},
            },
        }
        for config in configs
        if config.kind is device_config.ConfigKind.GPU
    ]


def _compact(document: Document) -> Document:
    """An equal document that shares its nested objects and its recurring names with others."""
    compacted = dict(document)
    for name, value in document.items():
        if isinstance(value, dict):
            compacted[name] = _shared(value)
        elif isinstance(value, str) and name in _RECURRING:
            compacted[name] = sys.intern(value)
    return compacted


def _shared(document: Document) -> Document:
    """Interns a document: equal ones become one object. It is freed with its last user, so deleted claims leak nothing."""
    digest = hashlib.blake2b(json.dumps(document).encode(), digest_size=32).digest()
    return _in_use.setdefault(digest, _Shared(document))


def _without_selectors(request: Document) -> Document:
    stripped = dict(request)
    if "exactly" in request:
        stripped["exactly"] = {**request["exactly"], "selectors": []}
    if "firstAvailable" in request:
        stripped["firstAvailable"] = [{**alternative, "selectors": []} for alternative in request["firstAvailable"]]
    return stripped
