"""Keeps Karpenter from counting on tainted share devices. Pure.

Karpenter's allocator does not read device taints. It would evict a healthy share to move it to an unhealthy GPU, which the
scheduler then denies. Omitting the device would hide the cause from every reader of the taints, and the scheduler would forget
its shares. Karpenter ignores the capacities of whole GPUs and MIG devices, so `kubectl vgpu doctor` reports those instead.

Source: Karpenter 1.14.1, Devices and tryDevice in pkg/scheduling/dynamicresources.
"""

from dataclasses import replace

from vgpu_dra.slices.policy.devices import PublishedDevices
from vgpu_dra.slices.policy.slice_documents import Document
from vgpu_gpus.inventory import is_share_device
from vgpu_kube.requests import exhaustion
from vgpu_kube.scheduling.nodes import untolerated
from vgpu_state import driver

_OF_EXTENSIONS = [{"key": key, "operator": "Exists"} for key in driver.TAINTS_THAT_ALLOW_GROWTH]


def with_exhausted_shares(offer: PublishedDevices) -> PublishedDevices:
    """Exhausts each share device that a taint closes, unless its shares may still grow. No toleration opens such a device."""

    def for_karpenter(device: Document) -> Document:
        is_closed = is_share_device(device["name"]) and untolerated(device.get("taints", ()), _OF_EXTENSIONS)
        return exhaustion.exhausted(device) if is_closed else device

    return replace(offer, gpus=tuple(tuple(map(for_karpenter, group)) for group in offer.gpus))
