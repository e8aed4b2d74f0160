"""Moves a request for admin access to all GPUs to the class gpu-admin. Pure.

The scheduler charges admin access the counters of a whole GPU, so one share in use keeps such a claim Pending. The device `admin`
has no counters.

Source: kubernetes/kubernetes#140729
"""

from collections.abc import Iterable, Iterator

from vgpu_kube import fields
from vgpu_kube.cel.matching import class_selector
from vgpu_kube.device_config import NVIDIA_DRIVER
from vgpu_kube.requests.asked import Kind
from vgpu_kube.requests.hardware import SliceDevices
from vgpu_kube.requests.nvidia import ClassSelectors
from vgpu_state import driver
from vgpu_webhook.admission import Document

_WHOLE_GPU_CLASSES = (NVIDIA_DRIVER, "gpu-manager")


def requests_all_gpus(spec: Document, selectors_of_class: ClassSelectors) -> bool:
    """Whether the claim is for admin access to all of our GPUs, and has nothing that the device `admin` would not honor."""
    devices = spec.get("devices") or {}
    requests = devices.get("requests") or []
    if len(requests) != 1 or devices.get("constraints") or devices.get("config"):
        return False
    request = requests[0].get("exactly") or {}
    name = request.get("deviceClassName", "")
    return (
        bool(request.get("adminAccess"))
        and request.get("allocationMode") == "All"
        and not request.get("selectors")
        and not fields.mapping(request, "capacity", "requests")
        and name in _WHOLE_GPU_CLASSES
        and selectors_of_class(name) == (class_selector(Kind.WHOLE),)
    )


def can_redirect(slices: Iterable[SliceDevices], selectors_of_class: ClassSelectors) -> bool:
    """Whether gpu-admin can be allocated on every node with GPUs. All count, because a claim does not name its node."""
    with_admin, without = _nodes(slices)
    return bool(with_admin) and not without and selectors_of_class(driver.ADMIN_CLASS) is not None


def redirected(spec: Document) -> Document:
    """The spec of a claim for which `requests_all_gpus` holds, with the class gpu-admin."""
    (request,) = spec["devices"]["requests"]
    exactly = {**request["exactly"], "deviceClassName": driver.ADMIN_CLASS}
    return {**spec, "devices": {**spec["devices"], "requests": [{**request, "exactly": exactly}]}}


def explain_blocked(spec: Document, slices: Iterable[SliceDevices], selectors_of_class: ClassSelectors) -> Iterator[str]:
    """A warning if the claim requests all GPUs, cannot be redirected, and can therefore be blocked by other claims."""
    if not requests_all_gpus(spec, selectors_of_class):
        return
    slices = list(slices)
    _, without = _nodes(slices)
    if without and any(device.has_counters for published in slices for device in published.devices):
        yield (
            f"request {spec['devices']['requests'][0]['name']} stays Pending on a node whose GPUs are in use, because node "
            f"{min(without)} does not publish the device admin; set dra-plugin's --admin-device to true on all GPU nodes: "
            "docs/operate/gpu-operator.md"
        )


def _nodes(slices: Iterable[SliceDevices]) -> tuple[set[str], set[str]]:
    """The nodes that publish the device `admin`, and those that publish GPUs without it."""
    with_admin, with_gpus = set[str](), set[str]()
    for published in slices:
        if published.has_admin:
            with_admin.add(published.node)
        if published.devices:
            with_gpus.add(published.node)
    return with_admin, with_gpus - with_admin
