"""Which claims get the topology preferences of `vgpu_kube.requests.topology`, and keep them in an update. Pure."""

import json
from collections.abc import Sequence

from vgpu_kube import fields
from vgpu_kube.pods.resource_claims import EXTENDED_RESOURCE_ANNOTATION
from vgpu_kube.requests import topology
from vgpu_kube.requests.asked import Kind, RequestedDevices
from vgpu_state import driver
from vgpu_webhook.admission import Document

_DISTINCT_GPUS = f"{driver.NAME}/uuid"
_KNOWN_FIELDS = {"deviceClassName", "selectors", "allocationMode", "count", "tolerations", "capacity", "adminAccess"}
_MOST_CONSTRAINTS = 30  # the API permits 32
_MOST_REQUEST_BYTES = 16 << 10  # the request is stored up to five times


def plan_grouping(claim: Document, requests: Sequence[Sequence[RequestedDevices]]) -> tuple[Document, ...]:
    """The JSON Patch for a new claim with these requests. Empty unless exactly one of them is for several of our GPUs.

    The scheduler searches all combinations of alternatives, so each further request would multiply its work by four.
    """
    spec = claim["spec"]
    several = [asked for alternatives in requests for asked in alternatives if asked.count != 1]
    # The scheduler creates an extended resource's claim after it has allocated the devices under the original request names.
    if len(several) != 1 or EXTENDED_RESOURCE_ANNOTATION in fields.annotations(claim):
        return ()
    (asked,) = several
    if asked.kind not in (Kind.SHARE, Kind.WHOLE) or asked.count == 0 or asked.has_admin_access:
        return ()
    if not _is_plain(spec, asked.request):
        return ()
    return (spec_replacement(topology.with_preferences(spec, asked.request)),)


def plan_regrouping(claim: Document, stored: Document) -> tuple[Document, ...]:
    """The JSON Patch for an update that has the claim's original request again, because its manifest was applied once more.

    Empty if the manifest has changed. The API server then reports that the spec is immutable.
    """
    name = topology.preferring_request(stored["spec"])
    if name is None:
        was_ungrouped = claim["spec"] != stored["spec"] and topology.as_written(claim["spec"]) == stored["spec"]
        return (spec_replacement(stored["spec"]),) if was_ungrouped else ()
    written = topology.without_preferences(claim["spec"], name)
    is_exact = any(request["name"] == name and "exactly" in request for request in fields.device_requests(claim))
    is_unchanged = is_exact and _is_plain(written, name) and topology.with_preferences(written, name) == stored["spec"]
    return (spec_replacement(stored["spec"]),) if is_unchanged else ()


def plan_ungrouping(claim: Document) -> tuple[Document, ...]:
    """The JSON Patch that removes the preferences from a new claim. Empty if it has none."""
    written = topology.as_written(claim["spec"])
    return () if written == claim["spec"] else (spec_replacement(written),)


def may_get_gpus(requests: Sequence[Sequence[RequestedDevices]]) -> bool:
    """Tells whether a claim with these requests counts towards `topology.MOST_CLAIMS`. One for a network device does not."""
    return any(asked.kind not in (Kind.OTHER, Kind.HOTPLUG, Kind.ADMIN) for alternatives in requests for asked in alternatives)


def fits_in_alternatives(exactly: Document) -> bool:
    """Tells whether several alternatives can each repeat all of this request."""
    return exactly.keys() <= _KNOWN_FIELDS and not exactly.get("adminAccess") and len(json.dumps(exactly)) <= _MOST_REQUEST_BYTES


def spec_replacement(spec: Document) -> Document:
    """Returns the JSON Patch operation that gives a claim this spec."""
    return {"op": "replace", "path": "/spec", "value": spec}


def _is_plain(spec: Document, name: str) -> bool:
    """Whether the claim has no alternatives or topology of its own, and the alternatives can express all of the request."""
    requests, constraints = spec["devices"]["requests"], spec["devices"].get("constraints") or ()
    if any("exactly" not in request for request in requests):
        return False
    request = next(entry["exactly"] for entry in requests if entry["name"] == name)
    return (
        fits_in_alternatives(request)
        and len(constraints) <= _MOST_CONSTRAINTS
        and all(constraint.get("distinctAttribute") == _DISTINCT_GPUS for constraint in constraints)
    )
