"""Classifies each request of a claim as a share, a whole GPU, a MIG device, or another driver's device. Pure.

The selectors of the request and of its DeviceClass decide. They are evaluated on devices of which only the kind is known, so that
the result does not depend on which GPUs the cluster has today: a selector for a GPU model may match.
"""

from collections.abc import Callable
from functools import lru_cache

from vgpu_kube.cel import matching
from vgpu_kube.documents import Document
from vgpu_kube.requests.asked import Kind, RequestedDevices, read_requests, selectors_of
from vgpu_kube.requests.hardware import DeviceModel
from vgpu_state import driver


def _of_type(driver_name: str, kind: Kind, *flags: str) -> matching.CelDevice:
    attributes = {"type": {"string": str(kind)}, **{name: {"bool": True} for name in flags}}
    document = {"attributes": attributes, "allowMultipleAllocations": kind in (Kind.SHARE, Kind.HOTPLUG)}
    return matching.read_device(driver_name, document)


_OURS = (
    *((kind, _of_type(driver.NAME, kind)) for kind in (Kind.SHARE, Kind.WHOLE, Kind.MIG)),
    (Kind.SHARE, _of_type(driver.NAME, Kind.SHARE, driver.MEMORY_ONLY)),
)
_WITHOUT_CAPACITY = tuple((kind, _of_type(driver.NAME, kind)) for kind in (Kind.HOTPLUG, Kind.ADMIN))
_ANY_OF_OURS = matching.CelDevice({"driver": driver.NAME})
_OF_ANOTHER_DRIVER = _of_type("gpu.nvidia.com", Kind.WHOLE)


def read_kinds(
    spec: Document, find_class: Callable[[str], Document | None], devices: frozenset[DeviceModel]
) -> tuple[tuple[RequestedDevices, ...], ...]:
    """Returns the requests in a claim's spec, each as a tuple of its classified alternatives.

    `find_class` returns the DeviceClass of a name. A missing class may select any device. `devices` are those of the
    cluster.
    """

    def kind_of(alternative: Document) -> Kind:
        device_class = find_class(alternative.get("deviceClassName", "")) or {"spec": {}}
        return classify(selectors_of(device_class["spec"]), selectors_of(alternative), devices)

    return read_requests(spec, kind_of)


@lru_cache(maxsize=4096)
def classify(of_class: tuple[str, ...], own: tuple[str, ...], devices: frozenset[DeviceModel]) -> Kind:
    """Returns the kind of all devices that may match. If the request's selectors match none today, its class decides."""
    kinds = _kinds((*of_class, *own), devices) or _kinds(of_class, devices)
    has_others = matching.matches(of_class, _OF_ANOTHER_DRIVER) is not False
    if not kinds or (has_others and matching.matches(own, _ANY_OF_OURS) is False):
        return Kind.OTHER
    is_ours = matching.matches((*of_class, *own), _OF_ANOTHER_DRIVER) is not True
    return kinds.pop() if len(kinds) == 1 and is_ours else Kind.UNKNOWN


def _kinds(expressions: tuple[str, ...], devices: frozenset[DeviceModel]) -> set[Kind]:
    kinds = {kind for kind, device in _OURS if matching.matches(expressions, device) is not False}
    kinds = kinds or {kind for kind, device in _WITHOUT_CAPACITY if matching.matches(expressions, device)}
    # `has(device.attributes[…].productName)` is false for a device of which only the kind is known.
    return kinds or {device.kind for device in devices if matching.matches(expressions, device.known)}
