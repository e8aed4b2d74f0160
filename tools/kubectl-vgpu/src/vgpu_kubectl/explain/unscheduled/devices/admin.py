"""Explains why a request with admin access waits. Pure."""

from collections.abc import Iterator

from vgpu_kube.requests.asked import Kind, RequestedDevices
from vgpu_kubectl.explain.unscheduled.placement import Placement
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.messages.explanation import Explanation, Part
from vgpu_kubectl.model.snapshot import Node
from vgpu_kubectl.output.lists import listed
from vgpu_state import driver

_ENABLE = markup("set dra-plugin's --admin-device: docs/reference/device-attributes.md#the-admin-device")


def explain_unpublished(asked: RequestedDevices, placement: Placement) -> list[Part]:
    """Returns a message if the request is for the device `admin`, and the pod can use no node that publishes it."""
    if asked.kind is not Kind.ADMIN or any(map(_has_admin, placement.eligible)):
        return []
    names = [node.name for node in placement.eligible]
    where = f"is not published on {listed(names)}" if names else "no node publishes"
    return [Explanation(markup(t"{asked.who} needs the device {driver.ADMIN_DEVICE}, which {where}"), _ENABLE)]


def explain_busy(placement: Placement) -> Iterator[Explanation]:
    """Yields a message if admin access to whole GPUs waits only because other claims use them.

    Source: kubernetes/kubernetes#140729. Before 1.38, the scheduler charges such a request the counters of its devices.
    """
    for request in (
        request for request in placement.requests if request.asked.has_admin_access and request.asked.kind is Kind.WHOLE
    ):
        if any(placement.fits_alone(request, node) for node in placement.eligible):
            continue
        busy = [node for node in placement.eligible if placement.fits_when_idle(request, node)]
        if busy:
            without = [] if any(map(_has_admin, busy)) else [node.name for node in busy]
            yield Explanation(
                f"{request.asked.who} has adminAccess, but the scheduler does not allocate it a GPU that is in use",
                f"use the device class {driver.ADMIN_CLASS}, which gives access to all GPUs of a node",
                markup(t"its device is not published on {listed(without)}, so {_ENABLE}") if without else "",
            )


def _has_admin(node: Node) -> bool:
    return any((device.id.driver, device.id.device) == (driver.NAME, driver.ADMIN_DEVICE) for device in node.devices)
