"""The cluster's device classes, and the requests of a claim in their terms. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from vgpu_kube.cel.matching import class_selector
from vgpu_kube.requests.asked import Asked, Kind, read_requests, selectors_of
from vgpu_kube.requests.hardware import DeviceModel
from vgpu_kube.requests.kinds import classify
from vgpu_kube.scheduling.claims import Claim, read_claim
from vgpu_kubectl.cluster import Object
from vgpu_state import driver

_IMPLICIT_RESOURCE = "deviceclass.resource.kubernetes.io/"
_INSTALLED = {"vgpu-manager": Kind.SHARE, "gpu-manager": Kind.WHOLE, "mig-manager": Kind.MIG, driver.HOTPLUG_CLASS: Kind.HOTPLUG}


@dataclass(frozen=True, slots=True, kw_only=True)
class Classes:
    """The selectors by class, and the class by extended resource. `is_complete` is False if the user cannot list classes."""

    selectors: Mapping[str, tuple[str, ...]]
    extended: Mapping[str, str]
    is_complete: bool = True


OURS = Classes(selectors={name: (class_selector(kind),) for name, kind in _INSTALLED.items()}, extended={}, is_complete=False)


def read_classes(documents: Iterable[Object]) -> Classes:
    """Of several classes with one extended resource, the scheduler uses the newest, and then the first by name."""
    selectors, extended = {}, {}
    by_name = sorted(documents, key=lambda one: one["metadata"]["name"], reverse=True)
    for one in sorted(by_name, key=lambda one: one["metadata"].get("creationTimestamp", "")):
        name, spec = one["metadata"]["name"], one.get("spec") or {}
        selectors[name] = selectors_of(spec)
        extended[_IMPLICIT_RESOURCE + name] = name
        if spec.get("extendedResourceName"):
            extended[spec["extendedResourceName"]] = name
    return Classes(selectors=selectors, extended=extended)


def parse_requests(
    claim: Object, classes: Classes = OURS, devices: frozenset[DeviceModel] = frozenset()
) -> tuple[tuple[Asked, ...], ...]:
    """The requests of a ResourceClaim, each with its alternatives. `devices` help to classify unusual selectors."""
    return read_requests(
        claim["spec"], lambda one: classify(classes.selectors.get(one.get("deviceClassName", ""), ()), selectors_of(one), devices)
    )


def parse_claim(claim: Object, classes: Classes) -> Claim:
    """The same for the allocator."""
    return read_claim(claim["spec"], parse_requests(claim, classes), classes.selectors)


def extended_claim(resource: str, count: int, classes: Classes) -> Claim:
    """The claim that the scheduler creates for an extended resource that a device class serves."""
    request = {"name": resource, "exactly": {"deviceClassName": classes.extended[resource], "count": count}}
    return parse_claim({"spec": {"devices": {"requests": [request]}}}, classes)
