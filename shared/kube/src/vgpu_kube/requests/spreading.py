"""Rewrites a request for shares as alternatives that prefer the least shared GPU, and restores it. Pure.

The scheduler takes the first device that fits. So each share device has a capacity that holds every level once, and each
alternative consumes one level. The first fits on a GPU only while no other share has it there, so shares fill the first level of
all GPUs before the second of any. The last alternative is the original request, so the claim fits wherever it did before.

Source: resource.k8s.io/v1, DeviceRequest.firstAvailable and CapacityRequestPolicy.
"""

from collections.abc import Collection

from vgpu_kube.documents import Document
from vgpu_kube.fields import mapping, sequence
from vgpu_state import driver

GPU_POLICY = f"{driver.NAME}/gpu-policy"
"""The annotation of a pod or claim, and the label of a namespace, that enables spreading."""
CAPACITY = "spread"

# An amount exceeds the sum of all later ones, so it does not fit twice. Stored claims depend on these names and amounts.
_LEVELS = {"spread-1": 8, "spread-2": 4, "spread-3": 2, "spread-4": 1}
_LAST = "any"


def device_capacity() -> Document:
    """Returns the capacity that a share device publishes. A share that does not spread consumes none of it."""
    values = [str(amount) for amount in sorted((0, *_LEVELS.values()))]
    return {"value": str(sum(_LEVELS.values())), "requestPolicy": {"default": "0", "validValues": values}}


def with_levels(spec: Document, names: Collection[str]) -> Document:
    """Returns the claim spec in which the `exactly` requests of these names have become the alternatives."""
    requests = [_as_alternatives(request) if request["name"] in names else request for request in _requests(spec)]
    return {**spec, "devices": {**spec["devices"], "requests": requests}}


def spreading_requests(spec: Document) -> list[str]:
    """Lists the requests that `with_levels` has changed."""
    return [
        request["name"]
        for request in _requests(spec)
        if request.get("firstAvailable") and _as_alternatives(_as_exact(request)) == request
    ]


def without_levels(spec: Document) -> Document:
    """Returns the claim spec before `with_levels`."""
    if not (names := spreading_requests(spec)):
        return spec
    requests = [_as_exact(request) if request["name"] in names else request for request in _requests(spec)]
    return {**spec, "devices": {**spec["devices"], "requests": requests}}


def level_of(alternative: Document) -> int | None:
    """Returns the level, from 1, that an alternative of `with_levels` consumes. None for any other request."""
    names = list(_LEVELS)
    return names.index(alternative["name"]) + 1 if alternative.get("name") in names else None


def _requests(spec: Document) -> list[Document]:
    return sequence(spec, "devices", "requests")


def _as_alternatives(request: Document) -> Document:
    fields = {field: value for field, value in request["exactly"].items() if field != "adminAccess"}
    amounts = mapping(fields, "capacity", "requests")
    levels = [
        {"name": name, **fields, "capacity": {"requests": {**amounts, CAPACITY: str(amount)}}} for name, amount in _LEVELS.items()
    ]
    return {"name": request["name"], "firstAvailable": [*levels, {"name": _LAST, **fields}]}


def _as_exact(request: Document) -> Document:
    fields = {field: value for field, value in request["firstAvailable"][-1].items() if field != "name"}
    return {"name": request["name"], "exactly": fields}
