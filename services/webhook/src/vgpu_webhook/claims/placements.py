"""Validates a request for MIG instances that are created on demand. Pure."""

import re
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Sequence
from itertools import chain

from vgpu_kube.quantity import format_size
from vgpu_kube.requests.asked import Kind, RequestedDevices
from vgpu_kube.requests.hardware import DeviceModel, Hardware
from vgpu_kube.requests.placements import STATIC_ONLY, model_of, profile_of, rank, select
from vgpu_kube.scheduling.claims import Constraint, read_claim
from vgpu_state import driver
from vgpu_webhook.admission import AdmissionResponse, Document

_NAMED_GB = re.compile(r"\.(\d+)gb", re.ASCII)


def validate_placements(
    alternatives: Sequence[RequestedDevices], selectors_of_class: Callable[[str], tuple[str, ...] | None], hardware: Hardware
) -> AdmissionResponse:
    """The errors and warnings of one request. There are none in a cluster without dynamic MIG."""
    published = {device for node in hardware.dynamic_nodes for device in node if device.is_placement}
    if not published:
        return AdmissionResponse()
    errors, warnings, unmatched = list[str](), list[str](), list[str]()
    for asked in alternatives:
        of_class = selectors_of_class(asked.device_class)
        if of_class is None or asked.kind not in (Kind.MIG, Kind.UNKNOWN):
            continue
        selectors = (*of_class, *asked.selectors)
        selected = select(hardware.pinned(selectors), selectors)
        adequate = {device for device in selected if device.memory_bytes >= (asked.memory_bytes or 0)}
        placements, others = adequate & published, {device for device in adequate if not device.is_placement}
        if asked.count:
            warnings += _explain_near_miss(asked, selected & published)
        elif placements:
            (warnings if others else errors).append(_explain_all(asked, has_others=bool(others)))
        if asked.kind is Kind.MIG and not placements and not others:
            unmatched.append(_explain_no_profile(asked, published))
    return AdmissionResponse(
        errors=tuple(errors), warnings=(*warnings, *(unmatched if len(unmatched) == len(alternatives) else ()))
    )


def explain_distinct_uuids(spec: Document, requests: Sequence[Sequence[RequestedDevices]], hardware: Hardware) -> Iterator[str]:
    """A warning for each constraint that needs different UUIDs of several MIG devices, if the cluster has placements."""
    if not hardware.dynamic_nodes:
        return
    bound: defaultdict[Constraint, dict[str, int]] = defaultdict(dict)
    for request in chain(*read_claim(spec, requests, {})):
        if request.asked.kind is Kind.MIG and STATIC_ONLY not in request.selectors:
            for constraint in request.constraints:
                bound[constraint][request.asked.request.partition("/")[0]] = request.asked.count
    for constraint, counts in bound.items():
        if constraint.is_distinct and constraint.attribute == f"{driver.NAME}/uuid" and sum(counts.values()) > 1:
            yield (
                f"request{'s' * (len(counts) > 1)} {', '.join(counts)}: distinctAttribute {constraint.attribute} allows only one "
                "MIG device that is created on demand, because those have no UUID yet; remove the constraint, or use "
                f"{driver.NAME}/parentUUID for different GPUs"
            )


def _explain_near_miss(asked: RequestedDevices, placements: Collection[DeviceModel]) -> Iterator[str]:
    """A warning for each GPU model on which the memory is more than a profile has, but no more than its name says."""
    wanted = asked.memory_bytes or 0
    profiles = {(model_of(device), profile_of(device)): device for device in placements}.values()
    for model in sorted(set(map(model_of, profiles))):
        ordered = sorted(
            (device for device in profiles if model_of(device) == model), key=lambda device: (rank(device), profile_of(device))
        )
        gets = next((device for device in ordered if device.memory_bytes >= wanted), None)
        missed = next((device for device in ordered if device.memory_bytes < wanted <= _named_bytes(device)), None)
        if gets and missed:
            yield (
                f"request {asked.request} gets a {profile_of(gets)} instance on {model}, because {profile_of(missed)} has only "
                f"{format_size(missed.memory_bytes)}; for {profile_of(missed)}, request at most "
                f"{format_size(missed.memory_bytes)}"
            )


def _named_bytes(device: DeviceModel) -> int:
    """The size in the profile's name, which is rounded up and which users write as Gi."""
    match = _NAMED_GB.search(profile_of(device))
    return int(match[1]) << 30 if match else 0


def _explain_all(asked: RequestedDevices, *, has_others: bool) -> str:
    advice = f"add the selector {STATIC_ONLY}" if has_others else "select a profile and set a count"
    return f"request {asked.request} has allocationMode All, which includes MIG placements that overlap each other; {advice}"


def _explain_no_profile(asked: RequestedDevices, published: Collection[DeviceModel]) -> str:
    profiles = sorted({(device.memory_bytes, profile_of(device)) for device in published})
    listed = ", ".join(f"{name} ({format_size(size)})" for size, name in profiles)
    return f"request {asked.request} matches no MIG device and will wait; nodes can create {listed}"
