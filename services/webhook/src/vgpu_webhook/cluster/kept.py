"""What the webhook keeps of the cluster's objects: only what its judges read. Pure.

Their authors write much more, such as 256 KiB of annotations, or configuration for other drivers. Claims from one template are
mostly equal, so their equal parts are one object here. Never modify what is kept.
"""

from __future__ import annotations

import hashlib
import json
import sys
from dataclasses import dataclass
from typing import Any
from weakref import WeakValueDictionary

from vgpu_kube import device_config, extension
from vgpu_kube.budgets import ClaimOrigin, is_allocated, read_origin
from vgpu_kube.documents import JsonObject
from vgpu_kube.requests.asked import selectors_of
from vgpu_state import driver
from vgpu_webhook.admission import Document

DAY_LABEL = f"{driver.NAME}/old-names-of"
"""On a template for legacy resource names or the short form: the day on which pods were given it."""

_METADATA = ("namespace", "name", "uid", "labels")
# It takes 10 ms to compile so much. Meanwhile, nobody else gets an answer.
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


_in_use: WeakValueDictionary[bytes, _Shared] = WeakValueDictionary()


def keep_metadata(document: Document) -> Document:
    metadata = document["metadata"]
    return {"metadata": {name: metadata[name] for name in _METADATA if name in metadata}}


def keep_class(document: Document) -> Document:
    spec = document["spec"]
    kept = {"selectors": spec.get("selectors") or [], "extendedResourceName": spec.get("extendedResourceName") or ""}
    return {**keep_metadata(document), "spec": kept}


def keep_claim(document: Document) -> Document:
    status = document.get("status") or {}
    given = (status.get("allocation") or {}).get("devices") or {}
    return {
        "metadata": _compact(keep_metadata(document)["metadata"]),
        "spec": _shared(judged_spec(document["spec"])),
        "status": {
            "allocation": {"devices": {"results": [_compact(one) for one in given.get("results") or ()]}},
            "reservedFor": [_compact(one) for one in status.get("reservedFor") or ()],
        },
    }


def keep_template(document: Document) -> Document:
    return {**keep_metadata(document), "spec": {"spec": _shared(judged_spec(document["spec"]["spec"]))}}


def judged_spec(spec: Document) -> Document:
    """The requests and constraints in the spec of a claim. If the selectors are very long, they count as if there were none.

    A request may then seem to get more devices than it can, so nobody is refused for what a selector says. Of the
    configuration, only two facts remain: that the claim is an extension, and which requests use MPS.
    """
    devices = spec.get("devices") or {}
    requests = devices.get("requests") or []
    wishes = [wish for one in requests for wish in (one.get("exactly") or {}, *(one.get("firstAvailable") or ()))]
    if sum(map(len, {selector for wish in wishes for selector in selectors_of(wish)})) > _MOST_SELECTORS:
        requests = [_without_selectors(one) for one in requests]
    entries = [_EXTENSION] if has_extension(spec) else _mps_entries(spec)
    config = {"config": entries} if entries else {}
    return {"devices": {"requests": requests, "constraints": devices.get("constraints") or [], **config}}


def has_extension(spec: Document) -> bool:
    """Whether the spec of a claim, whole or as it is kept, has an Extension configuration."""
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
    if all(one.mps is None for one in configs):
        return []
    plain = {"apiVersion": device_config.API_VERSION, "kind": "GpuConfig"}
    return [
        {
            "requests": sorted(one.requests),
            "opaque": {
                "driver": device_config.NVIDIA_DRIVER if one.is_for_nvidia else driver.NAME,
                "parameters": plain if one.mps is None else {**plain, "sharing": {"strategy": "MPS"}},
            },
        }
        for one in configs
        if one.kind is device_config.ConfigKind.GPU
    ]


def _compact(document: Document) -> Document:
    """An equal document that shares its nested objects and its recurring names with others."""
    found = dict(document)
    for name, value in document.items():
        if isinstance(value, dict):
            found[name] = _shared(value)
        elif isinstance(value, str) and name in _RECURRING:
            found[name] = sys.intern(value)
    return found


def _shared(document: Document) -> Document:
    """The one object for all equal documents. It is freed with its last user, so deleted claims leave nothing behind."""
    digest = hashlib.blake2b(json.dumps(document).encode(), digest_size=32).digest()
    return _in_use.setdefault(digest, _Shared(document))


def _without_selectors(request: Document) -> Document:
    found = dict(request)
    if "exactly" in request:
        found["exactly"] = {**request["exactly"], "selectors": []}
    if "firstAvailable" in request:
        found["firstAvailable"] = [{**one, "selectors": []} for one in request["firstAvailable"]]
    return found
