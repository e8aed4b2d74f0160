"""The released import paths of the modules that are now in `vgpu_kube` still work."""

from __future__ import annotations

from vgpu_kube.requests import kinds
from vgpu_testkit.webhook.slices import DRIVER, gpu, slice_of
from vgpu_webhook.cluster import hardware, requests, selectors


def test_hardware_and_requests_keep_their_names() -> None:
    offer, known = hardware.read_slice(slice_of("node-a", gpu(0))), hardware.Hardware()

    known.note("slice", None, offer)

    assert isinstance(offer, hardware.Offer)
    assert isinstance(known.device("node-a", "gpu-0"), hardware.Device)
    assert known.nodes == {hardware.Node(offer.devices): "node-a"}
    assert requests.read_kinds is kinds.read_kinds


def test_device_is_built_from_plain_values() -> None:
    attributes = {"type": "vgpu", "minor": 3, "driverVersion": "550.90.7"}
    ours = f"device.attributes['{DRIVER}']"
    expressions = [
        f"device.allowMultipleAllocations && {ours}.type == 'vgpu' && {ours}.minor == 3",
        f"{ours}.driverVersion.isLessThan(semver('550.100.0'))",
        f"device.capacity['{DRIVER}'].memory.isGreaterThan(quantity('9Gi'))",
    ]

    device = selectors.device(DRIVER, attributes, {"memory": "8Gi"}, is_shared=True)

    assert isinstance(device, selectors.Device)
    assert [selectors.matches([expression], device) for expression in expressions] == [True, True, False]
