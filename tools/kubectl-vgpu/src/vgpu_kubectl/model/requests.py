"""Reads the cluster's DeviceClasses, and classifies the requests of a claim by them. Pure."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from vgpu_kube.cel.matching import class_selector
from vgpu_kube.documents import Document
from vgpu_kube.requests.asked import Kind, RequestedDevices, read_requests, selectors_of
from vgpu_kube.requests.hardware import DeviceModel
from vgpu_kube.requests.kinds import classify
from vgpu_kube.requests.topology import as_written
from vgpu_kube.scheduling.claims import Claim, read_claim
from vgpu_kube.scheduling.extended import classes_by_resource
from vgpu_state import driver

_INSTALLED = {
    "vgpu-manager": Kind.SHARE,
    "gpu-manager": Kind.WHOLE,
    "mig-manager": Kind.MIG,
    driver.HOTPLUG_CLASS: Kind.HOTPLUG,
    driver.ADMIN_CLASS: Kind.ADMIN,
}


@dataclass(frozen=True, slots=True, kw_only=True)
class DeviceClassIndex:
    """The selectors by class, and the class by extended resource. `is_complete` is False if the user cannot list classes."""

    selectors: Mapping[str, tuple[str, ...]]
    extended: Mapping[str, str]
    is_complete: bool = True


DEFAULT_CLASSES = DeviceClassIndex(
    selectors={name: (class_selector(kind),) for name, kind in _INSTALLED.items()}, extended={}, is_complete=False
)


def read_listed_classes(documents: Iterable[Document]) -> DeviceClassIndex:
    """Reads DeviceClasses."""
    classes = list(documents)
    selectors = {document["metadata"]["name"]: selectors_of(document.get("spec") or {}) for document in classes}
    return DeviceClassIndex(selectors=selectors, extended=classes_by_resource(classes))


def parse_requests(
    claim: Document, classes: DeviceClassIndex = DEFAULT_CLASSES, devices: frozenset[DeviceModel] = frozenset()
) -> tuple[tuple[RequestedDevices, ...], ...]:
    """Returns the requests of a ResourceClaim, each with its alternatives. `devices` help to classify unusual selectors.

    The alternatives that components/packing has added count as the original request.
    """
    return read_requests(
        as_written(claim["spec"]),
        lambda request: classify(classes.selectors.get(request.get("deviceClassName", ""), ()), selectors_of(request), devices),
    )


def parse_claim(claim: Document, classes: DeviceClassIndex) -> Claim:
    """Parses a ResourceClaim into the input of the allocator."""
    return read_claim(as_written(claim["spec"]), parse_requests(claim, classes), classes.selectors)


def extended_claim(resource: str, count: int, classes: DeviceClassIndex) -> Claim:
    """Returns the claim that the scheduler creates for an extended resource that a device class serves."""
    request = {"name": resource, "exactly": {"deviceClassName": classes.extended[resource], "count": count}}
    return parse_claim({"spec": {"devices": {"requests": [request]}}}, classes)
