"""What a request of a claim is, by the selectors of its device class and its own."""

from pathlib import Path
from typing import Any

import pytest
import yaml

from vgpu_kube.requests.asked import Kind, common_kind
from vgpu_kube.requests.hardware import read_slice
from vgpu_kube.requests.kinds import read_kinds
from vgpu_testkit.webhook.slices import L4, gpu, slice_of

_OURS = "device.attributes['manager.nvidia.com']"
_MEMORY = "device.capacity['manager.nvidia.com'].memory"
_MANIFESTS = Path(__file__).parents[3] / "deploy/kustomize/base/deviceclasses.yaml"
_DRIVER_LIMITS = _MANIFESTS.parents[1] / "components/driver-memory-limits"
_INSTALLED = {device_class["metadata"]["name"]: device_class for device_class in yaml.safe_load_all(_MANIFESTS.read_text())}


def _class(*selectors: str) -> dict[str, Any]:
    return {"spec": {"selectors": [{"cel": {"expression": selector}} for selector in selectors]}}


_CLASSES = {
    **_INSTALLED,
    "with-library": yaml.safe_load((_DRIVER_LIMITS / "default-class.yaml").read_text()),
    "vgpu-memory-only": yaml.safe_load((_DRIVER_LIMITS / "deviceclass.yaml").read_text()),
    "all-of-ours": _class("device.driver == 'manager.nvidia.com'"),
    "h100-shares": _class(f"{_OURS}.type == 'vgpu'", f"{_OURS}.productName.contains('H100')"),
    "l4-shares": _class(f"{_OURS}.type == 'vgpu' && {_OURS}.?productName.orValue('') == '{L4}'"),
    "upstream": _class("device.driver == 'gpu.nvidia.com' && device.attributes['gpu.nvidia.com'].type == 'vgpu'"),
    "anything": {"spec": {}},
}

_DEVICES = frozenset(read_slice(slice_of("node-a", gpu(0, L4))).devices)


def _kind(device_class: str, *selectors: str) -> Kind:
    exactly = {"deviceClassName": device_class, **_class(*selectors)["spec"]}
    (request,) = read_kinds({"devices": {"requests": [{"name": "gpu", "exactly": exactly}]}}, _CLASSES.get, _DEVICES)
    return common_kind(request)


@pytest.mark.parametrize(
    ("device_class", "selectors", "kind"),
    [
        ("vgpu-manager", (), Kind.SHARE),
        ("with-library", (f"has({_OURS}.driverLimitsMemory)",), Kind.SHARE),
        ("vgpu-memory-only", (), Kind.SHARE),  # although no node has such a share yet
        ("gpu-manager", (), Kind.WHOLE),
        ("gpu-admin", (), Kind.ADMIN),
        ("all-of-ours", (f"{_OURS}.type == 'admin'",), Kind.ADMIN),
        ("gpu-manager", (f"{_OURS}.type == 'admin'",), Kind.WHOLE),  # the class never matches that device
        ("mig-manager", (f"{_OURS}.profile == '1g.10gb'",), Kind.MIG),
        ("mig-manager", (f"has({_OURS}.profile) && {_OURS}.profile == '1g.10gb'",), Kind.MIG),
        ("vgpu-manager", (f"{_OURS}.?productName.orValue('') == 'NVIDIA H100 80GB HBM3'",), Kind.SHARE),
        ("h100-shares", (), Kind.SHARE),
        ("l4-shares", (), Kind.SHARE),
        ("all-of-ours", (), Kind.UNKNOWN),
        ("all-of-ours", (f"{_OURS}.type == 'vgpu'", f"{_MEMORY}.compareTo(quantity('8Gi')) > 0"), Kind.SHARE),
        ("upstream", (), Kind.OTHER),
        ("anything", (), Kind.UNKNOWN),
        ("anything", (f"device.driver == 'manager.nvidia.com' && {_OURS}.type == 'vgpu'",), Kind.SHARE),
        ("anything", ("device.driver == 'dra.net'",), Kind.OTHER),
        ("anything", ("device.driver != 'manager.nvidia.com' && device.attributes['dra.net'].rdma",), Kind.OTHER),
        ("vgpu-manager", ("device.driver == 'gpu.nvidia.com'",), Kind.SHARE),
        ("all-of-ours", (f"has({_OURS}.productName) && {_OURS}.productName == 'NVIDIA B200'",), Kind.UNKNOWN),
        ("missing", (), Kind.UNKNOWN),
        ("missing", ("device.driver == 'dra.net'",), Kind.OTHER),
    ],
)
def test_the_selectors_say_what_a_request_is(device_class: str, selectors: tuple[str, ...], kind: Kind) -> None:
    assert _kind(device_class, *selectors) is kind


def test_alternatives_of_different_kinds_are_not_known_before_the_allocation() -> None:
    def request(*classes: str) -> dict[str, Any]:
        wishes = [{"name": f"w{place}", "deviceClassName": class_name} for place, class_name in enumerate(classes)]
        return {"name": "gpu", "firstAvailable": wishes}

    requests = [request("gpu-manager", "vgpu-manager"), request("h100-shares", "vgpu-manager")]
    mixed, shares = read_kinds({"devices": {"requests": requests}}, _CLASSES.get, _DEVICES)

    assert [asked.kind for asked in mixed] == [Kind.WHOLE, Kind.SHARE]
    assert common_kind(mixed) is Kind.UNKNOWN
    assert common_kind(shares) is Kind.SHARE


@pytest.mark.parametrize(
    ("device_class", "requests", "cores"),
    [("vgpu-memory-only", {}, 1), ("vgpu-memory-only", {"cores": "30"}, 30), ("vgpu-manager", {}, None)],
)
def test_omitted_cores_of_a_memory_only_share_count_as_one(
    device_class: str, requests: dict[str, str], cores: int | None
) -> None:
    """Budgets, the webhook's warnings and `why` would otherwise assume all of the compute."""
    exactly = {"deviceClassName": device_class, "capacity": {"requests": requests}}

    ((asked,),) = read_kinds({"devices": {"requests": [{"name": "gpu", "exactly": exactly}]}}, _CLASSES.get, _DEVICES)

    assert asked.cores_percent == cores
