"""When a node can serve, by the devices that it has published."""

from dataclasses import replace

import pytest

from vgpu_dra.settings import PublishSettings
from vgpu_dra.slices.policy import devices
from vgpu_dra.slices.policy.features import Features
from vgpu_dra.slices.policy.other_stacks import NodeObject
from vgpu_dra.startup_taint.policy import ServicesStatus, why_not_serving
from vgpu_gpus.health.taints import Taint, TaintEffect
from vgpu_gpus.inventory import Gpu
from vgpu_gpus.owners import parse_owners
from vgpu_state.claims import DeviceKind
from vgpu_testkit.dra.values import INVENTORY, h100

ALL = Features(has_counters=True, has_taints=True, has_informing_taints=True)
UP = ServicesStatus(unready=None, limits_fault=None, has_nri_session=True, lacks_registry=False)
ALONE = ServicesStatus(unready=None, limits_fault="no library", has_nri_session=False, lacks_registry=True)
NODE = NodeObject(uid="1", gpu_resources=())
XID = Taint(key="manager.nvidia.com/xid", value="79", effect=TaintEffect.NO_SCHEDULE)
SETTINGS = PublishSettings()
TWO = (h100(0), h100(1))


def offer(
    settings: PublishSettings = SETTINGS, *taints: Taint, features: Features = ALL, gpus: tuple[Gpu, ...] = TWO
) -> devices.PublishedDevices:
    """The first GPUs have one of `taints` each."""
    by_gpu = {gpu.uuid: (taint,) for gpu, taint in zip(gpus, taints, strict=False)}
    return devices.plan_devices(replace(INVENTORY, gpus=gpus), settings=settings, features=features, taints=by_gpu, used=())


@pytest.mark.parametrize(
    ("published", "services"),
    [
        pytest.param(offer(SETTINGS, XID), UP, id="one healthy GPU"),
        pytest.param(offer(SETTINGS, *[replace(XID, effect=TaintEffect.NONE)] * 2), UP, id="informational taints"),
        pytest.param(offer(PublishSettings(needs_nri=False)), replace(UP, has_nri_session=False), id="eager claims"),
        pytest.param(
            offer(PublishSettings(kind=DeviceKind.GPU, keeps_limits=False, needs_nri=True)), ALONE, id="pool of whole GPUs"
        ),
    ],
)
def test_node_serves(published: devices.PublishedDevices, services: ServicesStatus) -> None:
    assert why_not_serving(published, services, NODE) is None


@pytest.mark.parametrize(
    ("published", "services", "reason"),
    [
        (
            offer(PublishSettings(has_hotplug=True), XID, XID),
            UP,
            "no device is allocatable: all are tainted (manager.nvidia.com/xid)",
        ),
        (
            offer(gpus=(replace(h100(0), is_mig=True, mig_devices=()),)),
            UP,
            "no device is allocatable: dra-plugin has no GPU, or only GPUs in MIG mode without MIG devices",
        ),
        # The slices and the check can each lag behind the other.
        (offer(PublishSettings(keeps_limits=False)), UP, "GPU shares have the taint manager.nvidia.com/limits-not-kept"),
        (offer(), ALONE, "no library"),
        # Without device taints the shares are withheld, and the whole GPUs stay.
        (offer(PublishSettings(keeps_limits=False), features=replace(ALL, has_taints=False)), ALONE, "no library"),
    ],
)
def test_node_does_not_serve(published: devices.PublishedDevices, services: ServicesStatus, reason: str) -> None:
    assert why_not_serving(published, services, NODE) == reason


@pytest.mark.parametrize(
    ("published", "services", "reason"),
    [
        (offer(), replace(UP, unready="no kubelet"), "dra-plugin is not ready: no kubelet"),
        (None, UP, "the ResourceSlices are not published; see dra-plugin's log"),
        (replace(offer(gpus=()), withheld=("GPU 0: in use",)), UP, "no device is allocatable: GPU 0: in use"),
    ],
)
def test_node_does_not_serve_before_dra_plugin_has_published_devices(
    published: devices.PublishedDevices | None, services: ServicesStatus, reason: str
) -> None:
    assert why_not_serving(published, services, NODE) == reason


@pytest.mark.parametrize(
    ("plugin_gpus", "resources", "reason"),
    [
        ("all", (), "device-plugin has not advertised its GPUs; see its log"),
        ("all", ("nvidia.com/gpu",), None),
        ("1", ("nvidia.com/gpu",), "no device is allocatable: all are tainted (manager.nvidia.com/xid)"),
    ],
)
def test_node_with_device_plugin_serves_once_each_service_with_gpus_does(
    plugin_gpus: str, resources: tuple[str, ...], reason: str | None
) -> None:
    published = offer(PublishSettings(owners=parse_owners(gpus="all", device_plugin_gpus=plugin_gpus)), XID)

    assert why_not_serving(published, UP, replace(NODE, gpu_resources=resources)) == reason
