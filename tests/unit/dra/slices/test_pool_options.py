"""How the options of a pool and the features of the cluster change the published devices."""

from dataclasses import replace

import pytest

from vgpu_dra.settings import PublishSettings, Ratios
from vgpu_dra.slices.policy import devices
from vgpu_dra.slices.policy.features import Features
from vgpu_gpus.health.taints import Taint, TaintEffect
from vgpu_gpus.owners import parse_owners
from vgpu_state import driver
from vgpu_state.claims import DeviceKind
from vgpu_testkit.dra.values import INVENTORY, MIB, MIG, gpu_uuid, h100
from vgpu_testkit.messages import Mentions

ALL = Features(has_counters=True, has_taints=True, has_informing_taints=True)
XID = Taint(key="manager.nvidia.com/xid", value="79", effect=TaintEffect.NO_SCHEDULE)
DISK = Taint(key=driver.DISK_TAINT, value="", effect=TaintEffect.NO_SCHEDULE)
GPU = h100(0)
MIG_GPU = replace(h100(1), is_mig=True, mig_devices=(MIG,))


def publish(*gpus, features=ALL, taints=(), limited=(), **settings) -> devices.PublishedDevices:
    """Each GPU has all of `taints`. The driver limits the memory of the GPUs with the indexes in `limited`."""
    inventory = replace(INVENTORY, gpus=gpus, driver_limited=frozenset(map(gpu_uuid, limited)))
    return devices.plan_devices(
        inventory, settings=PublishSettings(**settings), features=features, taints={gpu.uuid: taints for gpu in gpus}, used=()
    )


def names(published: devices.PublishedDevices) -> list[list[str]]:
    return [[device["name"] for device in group] for group in published.gpus]


def taint_keys(published: devices.PublishedDevices) -> dict[str, list[str]]:
    return {device["name"]: [taint["key"] for taint in device.get("taints", ())] for group in published.gpus for device in group}


@pytest.mark.parametrize(
    ("options", "flags"),
    [
        ({}, {"resizable": True}),
        ({"is_resizable": False, "needs_nri": False}, {"worksWithoutNri": True}),
        ({"limited": [0]}, {"resizable": True, "driverLimitsMemory": True}),
        ({"is_memory_only": True, "needs_nri": False}, {"resizable": True, "memoryOnly": True}),
    ],
)
def test_attributes_of_a_share_show_what_the_node_supports(options, flags) -> None:
    share, _ = publish(GPU, **options).gpus[0]

    assert {name: value["bool"] for name, value in share["attributes"].items() if "bool" in value} == flags


@pytest.mark.parametrize(
    ("limited", "memory_percent", "tainted"),
    [([0, 1], 100, []), ([0], 100, ["vgpu-1"]), ([0, 1], 150, ["vgpu-1"])],
    ids=["enforced", "no limit in the driver", "still oversubscribed"],
)
def test_memory_only_share_is_tainted_unless_the_driver_enforces_its_limit(limited, memory_percent: int, tainted) -> None:
    ratios = Ratios(pinned=((gpu_uuid(1), memory_percent),))

    published = publish(GPU, h100(1), limited=limited, ratios=ratios, is_memory_only=True)

    assert ([name for name, keys in taint_keys(published).items() if keys], published.lacks_limits) == (tainted, bool(tainted))


def test_node_that_switches_to_whole_gpus_needs_no_limits() -> None:
    published = publish(GPU, keeps_limits=False, kind=DeviceKind.GPU, is_switching=True)

    assert (published.lacks_limits, published.switching_to) == (False, "gpu")


@pytest.mark.parametrize(
    ("gpu", "options", "is_shared"),
    [
        (GPU, {}, True),
        (GPU, {"keeps_limits": False}, False),
        (GPU, {"is_memory_only": True, "limited": [0]}, False),
        (MIG_GPU, {}, False),
    ],
)
def test_hotplug_device_requires_shares_and_the_enforcement_library(gpu, options, is_shared: bool) -> None:
    last_group = publish(gpu, has_hotplug=True, **options).gpus[-1]

    assert [(device["name"], device["allowMultipleAllocations"]) for device in last_group] == [("hotplug", True)] * is_shared


@pytest.mark.parametrize(
    ("has_taints", "taint", "expected"), [(True, XID, []), (True, DISK, [DISK.key]), (False, XID, []), (False, DISK, None)]
)
def test_only_an_unwritable_disk_makes_the_admin_device_unavailable(has_taints: bool, taint: Taint, expected) -> None:
    published = publish(GPU, features=replace(ALL, has_taints=has_taints), taints=(taint,), has_admin_device=True)

    assert taint_keys(published).get("admin") == expected


def test_node_that_gives_one_gpu_to_device_plugin_keeps_the_admin_device_and_all_counter_sets() -> None:
    published = publish(GPU, h100(1), owners=parse_owners(gpus="all", device_plugin_gpus="1"), has_admin_device=True)

    assert names(published) == [["vgpu-0", "gpu-0"], [], ["admin"]]
    assert (published.has_plugin_gpus, len(published.counter_sets)) == (True, 2)


@pytest.mark.parametrize(
    ("kind", "expected"),
    [(DeviceKind.VGPU, [["vgpu-0"], [], ["gpu-1-mig-19-2-1"]]), (DeviceKind.GPU, [["gpu-0", "gpu-1-mig-19-2-1"]])],
)
def test_scheduler_that_confuses_devices_gets_each_share_alone_and_the_others_together(kind: DeviceKind, expected) -> None:
    features = replace(ALL, has_counters=False, confuses_slice_devices=True)

    assert names(publish(GPU, MIG_GPU, features=features, kind=kind)) == expected


@pytest.mark.parametrize(
    ("memory_bytes", "expected", "withheld"),
    [((256 + 480) * MIB, ["vgpu-0", "gpu-0"], ()), (0, ["gpu-0"], (Mentions("no memory size", "gpu-manager"),))],
)
def test_gpu_has_shares_from_the_size_of_the_smallest_share(memory_bytes: int, expected, withheld) -> None:
    published = publish(replace(GPU, memory_bytes=memory_bytes))

    assert (names(published), published.withheld) == ([expected], withheld)


def test_mig_devices_stay_published_while_a_claim_uses_one_that_is_gone() -> None:
    assert names(publish(MIG_GPU, allocated=frozenset({"gpu-1-mig-9-4-4"}))) == [["gpu-1-mig-19-2-1"]]


def test_cluster_without_taints_gets_no_mig_device_of_an_unhealthy_gpu() -> None:
    published = publish(MIG_GPU, features=replace(ALL, has_taints=False), taints=(XID,))

    assert (names(published), published.withheld) == ([[]], (Mentions(f"GPU {gpu_uuid(1)}", "manager.nvidia.com/xid=79"),))


def test_gpu_that_waits_for_its_new_kind_is_reported_as_withheld() -> None:
    published = publish(GPU, features=replace(ALL, has_counters=False), kind=DeviceKind.VGPU, is_switching=True)

    assert (names(published), published.withheld) == ([[]], (Mentions("published as vgpu when"),))
