"""GPUs that a node publishes only as shares or only whole, and what they would be after a switch of its kind. Pure."""

from dataclasses import replace
from functools import lru_cache

from vgpu_kube.cel.matching import CelDevice
from vgpu_kube.requests.asked import Kind, RequestedDevices
from vgpu_kube.requests.hardware import DeviceModel, Node
from vgpu_kube.requests.limits import WHOLE_PERCENT
from vgpu_state import driver
from vgpu_state.objects.messages import Message

OTHER_KIND = {Kind.SHARE: Kind.WHOLE, Kind.WHOLE: Kind.SHARE}
_WORDS = {
    Kind.SHARE: ("a share", "whole GPUs", "use the device class gpu-manager"),
    Kind.WHOLE: ("a whole GPU", "shares", "for a full share, use the device class vgpu-manager without capacities"),
}


def explain_other_kind(asked: RequestedDevices) -> str:
    """The message for a request for a share or a whole GPU that only GPUs of the other kind could serve."""
    wanted, published, remedy = _WORDS[asked.kind]
    return Message(
        f"{asked.who} needs {wanted}, but the GPUs that could serve it are published only as {published}",
        t"{remedy}, or change deviceKind: docs/operate/node-pools.md",
    )


@lru_cache(maxsize=1024)
def switched(node: Node, kind: Kind) -> tuple[tuple[DeviceModel, DeviceModel], ...]:
    """Returns each device whose GPU the node does not publish as `kind`, with the device that it would be after a switch.

    A GPU without a memory size has no shares in any pool.
    """
    published = {device.number for device in node if device.kind is kind}
    others = (
        device
        for device in node
        if device.kind is OTHER_KIND.get(kind) and device.memory_bytes and device.number not in published
    )
    return tuple((device, _switched(device, kind)) for device in others)


def with_type(device: CelDevice, kind: Kind) -> CelDevice:
    """The device as selectors would see it in this kind. Its capacities and other attributes stay."""
    attributes = device.fields["attributes"]
    ours = {**attributes[driver.NAME], "type": str(kind)}
    changes = {"attributes": {**attributes, driver.NAME: ours}, "allowMultipleAllocations": kind is Kind.SHARE}
    return CelDevice({**device.fields, **changes})


def _switched(device: DeviceModel, kind: Kind) -> DeviceModel:
    """Returns the device after a switch to `kind`. The oversubscription of shares does not apply to a whole GPU."""
    physical_bytes = device.memory_bytes * WHOLE_PERCENT // int(str(device.attributes.get("memoryRatio") or WHOLE_PERCENT))
    known = with_type(device.known, kind)
    return replace(device, kind=kind, memory_bytes=physical_bytes, cores_percent=WHOLE_PERCENT, known=known)
