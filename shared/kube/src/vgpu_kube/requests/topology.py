"""Rewrites a request for several GPUs as alternatives that prefer one NVLink group and NUMA node, and restores it. Pure.

The last alternative has no constraint, so the claim fits wherever it did before, except on Kubernetes 1.36.2.

Source: resource.k8s.io/v1, DeviceRequest.firstAvailable and DeviceConstraint.
"""

from collections.abc import Sequence

from vgpu_kube.documents import Document
from vgpu_kube.requests.spreading import without_levels
from vgpu_state import driver

TOPOLOGY_POLICY = f"{driver.NAME}/topology-policy"
"""The annotation of a claim, and the label of a namespace, that enables or disables the alternatives."""
NVLINK_GROUP = f"{driver.NAME}/nvlinkGroup"
NUMA_NODE = "resource.kubernetes.io/numaNode"
MOST_CLAIMS = 2
"""A pod with more claims for GPUs gets no preferences. The scheduler searches all combinations of its claims' alternatives."""

# All GPUs of an NVSwitch board are one group, so the group alone does not keep a request within a NUMA node.
_ALTERNATIVES = {"nvlink-numa": (NVLINK_GROUP, NUMA_NODE), "nvlink": (NVLINK_GROUP,), "numa": (NUMA_NODE,), "any": ()}


def with_preferences(spec: Document, name: str) -> Document:
    """The claim spec in which the `exactly` request of this name has become the alternatives."""
    devices = spec["devices"]
    requests = [_as_alternatives(request) if request["name"] == name else request for request in devices["requests"]]
    # A distinctAttribute must come last. When a later constraint rejects a device, the schedulers of 1.34 and 1.35 roll it back
    # by request name. It then forgets the GPU that the request already has, and permits that GPU again.
    # Source: k8s.io/dynamic-resource-allocation v0.35.12, structured/internal/experimental/constraint.go
    return _with(spec, requests, [*_constraints(name), *(devices.get("constraints") or ())])


def preferring_request(spec: Document) -> str | None:
    """The name of the request that `with_preferences` has changed. None if there is none."""
    devices = spec.get("devices") or {}
    for request in devices.get("requests") or ():
        is_ours = request.get("firstAvailable") and _as_alternatives(_as_exact(request)) == request
        if is_ours and all(constraint in (devices.get("constraints") or ()) for constraint in _constraints(request["name"])):
            return str(request["name"])
    return None


def as_written(spec: Document) -> Document:
    """Returns the claim spec before `with_preferences` or `spreading.with_levels`.

    It fits on the same nodes, and messages about it use its author's names.
    """
    name = preferring_request(spec)
    return without_levels(spec) if name is None else without_preferences(spec, name)


def without_preferences(spec: Document, name: str) -> Document:
    """The claim spec without whatever remains of `with_preferences` for this request."""
    devices, ours = spec.get("devices") or {}, _constraints(name)
    requests = [
        _as_exact(request) if request["name"] == name and request.get("firstAvailable") else request
        for request in devices.get("requests") or ()
    ]
    return _with(spec, requests, [constraint for constraint in devices.get("constraints") or () if constraint not in ours])


def _as_alternatives(request: Document) -> Document:
    fields = {field: value for field, value in request["exactly"].items() if field != "adminAccess"}
    return {"name": request["name"], "firstAvailable": [{"name": name, **fields} for name in _ALTERNATIVES]}


def _as_exact(request: Document) -> Document:
    fields = {field: value for field, value in request["firstAvailable"][-1].items() if field != "name"}
    return {"name": request["name"], "exactly": fields}


def _constraints(request: str) -> list[Document]:
    return [
        {
            "requests": [f"{request}/{name}" for name, same in _ALTERNATIVES.items() if attribute in same],
            "matchAttribute": attribute,
        }
        for attribute in (NVLINK_GROUP, NUMA_NODE)
    ]


def _with(spec: Document, requests: Sequence[Document], constraints: Sequence[Document]) -> Document:
    devices = {**(spec.get("devices") or {}), "requests": requests, "constraints": constraints}
    return {**spec, "devices": {field: value for field, value in devices.items() if value}}
