"""Which devices are published, which counters they consume, and which taints they get."""

from collections.abc import Collection
from dataclasses import replace
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from vgpu_dra.settings import PublishSettings, Ratios
from vgpu_dra.slices.policy import devices
from vgpu_dra.slices.policy import pool as slices
from vgpu_dra.slices.policy.features import Features
from vgpu_gpus.health.taints import Taint, TaintEffect, Taints
from vgpu_gpus.inventory import Gpu, Inventory, MigDevice
from vgpu_gpus.owners import GpuSelection, Owners
from vgpu_state.claims import DeviceKind
from vgpu_state.ids import DeviceName, MigUuid
from vgpu_testkit.api import slice_rules
from vgpu_testkit.dra.values import INVENTORY, MIB, MIG, gpu_uuid, h100
from vgpu_testkit.messages import Mentions

ALL = Features(has_counters=True, has_taints=True, has_informing_taints=True)
SETTINGS = PublishSettings()
WITHOUT_COUNTERS = replace(ALL, has_counters=False)
XID = Taint(key="manager.nvidia.com/xid", value="79", effect=TaintEffect.NO_SCHEDULE)
BENIGN = Taint(key="manager.nvidia.com/xid", value="13", effect=TaintEffect.NONE)
LOST = Taint(key="manager.nvidia.com/gpu-lost", value="", effect=TaintEffect.NO_SCHEDULE)


def offer(
    *gpus: Gpu,
    features: Features = ALL,
    settings: PublishSettings = SETTINGS,
    taints: Taints | None = None,
    used: Collection[str] = (),
) -> devices.PublishedDevices:
    names = [DeviceName(name) for name in used]
    return devices.plan_devices(
        replace(INVENTORY, gpus=gpus), settings=settings, features=features, taints=taints or {}, used=names
    )


def names(found: devices.PublishedDevices) -> list[list[str]]:
    return [[str(device["name"]) for device in group] for group in found.gpus]


def partitioned(index: int, *migs: MigDevice) -> Gpu:
    return replace(h100(index), is_mig=True, mig_devices=migs)


def mig(profile_id: int, start: int, size: int) -> MigDevice:
    return replace(MIG, profile_id=profile_id, start=start, size=size)


def slices_of(device: Any) -> list[str]:
    (cost,) = device["consumesCounters"]
    return sorted(cost["counters"])


def test_shares_and_the_whole_gpu_each_cost_all_of_it() -> None:
    found = offer(h100(0, minor=5))

    whole = {f"memory-slice-{i}": {"value": "1"} for i in range(8)}
    assert found.counter_sets == ({"name": "gpu-5-counter-set", "counters": whole},)
    assert names(found) == [["vgpu-5", "gpu-5"]]
    assert [device["consumesCounters"] for device in found.gpus[0]] == [
        [{"counterSet": "gpu-5-counter-set", "counters": whole}]
    ] * 2
    assert found.withheld == ()


def test_devices_are_in_the_order_of_nvml_and_named_by_minor() -> None:
    found = offer(h100(0, minor=2), h100(1, minor=3), h100(2, minor=0))

    assert names(found) == [["vgpu-2", "gpu-2"], ["vgpu-3", "gpu-3"], ["vgpu-0", "gpu-0"]]
    assert [s["name"] for s in found.counter_sets] == ["gpu-2-counter-set", "gpu-3-counter-set", "gpu-0-counter-set"]


def test_a_gpu_in_mig_mode_is_its_mig_devices_each_at_the_cost_of_its_place() -> None:
    found = offer(partitioned(0, mig(9, 0, 4), mig(19, 4, 1)), partitioned(1), h100(2))

    assert names(found) == [["gpu-0-mig-9-0-4", "gpu-0-mig-19-4-1"], [], ["vgpu-2", "gpu-2"]]
    assert [slices_of(device) for device in found.gpus[0]] == [
        ["memory-slice-0", "memory-slice-1", "memory-slice-2", "memory-slice-3"],
        ["memory-slice-4"],
    ]
    assert found.counter_sets[0]["counters"].keys() == found.counter_sets[2]["counters"].keys()


@pytest.mark.parametrize(("kind", "expected"), [(DeviceKind.VGPU, "vgpu-0"), (DeviceKind.GPU, "gpu-0")])
def test_without_counters_a_gpu_is_of_one_kind_and_mig_devices_are_still_published(kind: DeviceKind, expected: str) -> None:
    settings = PublishSettings(kind_without_counters=kind)

    found = offer(h100(0), partitioned(1, mig(19, 0, 1)), features=WITHOUT_COUNTERS, settings=settings)

    assert names(found) == [[expected], ["gpu-1-mig-19-0-1"]]
    assert found.counter_sets == ()
    assert all("consumesCounters" not in device for group in found.gpus for device in group)


@pytest.mark.parametrize("kind", [DeviceKind.VGPU, DeviceKind.GPU])
@pytest.mark.parametrize("features", [ALL, WITHOUT_COUNTERS])
def test_a_node_without_shares_publishes_whole_gpus_and_mig_devices(kind: DeviceKind, features: Features) -> None:
    settings = PublishSettings(kind_without_counters=kind, has_shares=False)

    found = offer(h100(0), partitioned(1, mig(19, 0, 1)), features=features, settings=settings)

    assert names(found) == [["gpu-0"], ["gpu-1-mig-19-0-1"]]
    assert found.withheld == ()


@pytest.mark.parametrize(
    ("features", "settings", "used", "expected"),
    [
        # Counters show the scheduler what is in use.
        (ALL, SETTINGS, ["gpu-0", "vgpu-1"], [["vgpu-0", "gpu-0"], ["vgpu-1", "gpu-1"]]),
        # The cluster had counters, or the operator chose the other form, when the claim was made.
        (WITHOUT_COUNTERS, SETTINGS, ["gpu-0", "vgpu-1"], [[], ["vgpu-1"]]),
        (WITHOUT_COUNTERS, PublishSettings(kind_without_counters=DeviceKind.GPU), ["gpu-0", "vgpu-1"], [["gpu-0"], []]),
        # Without its device, nothing consumes the counters of a running share.
        (ALL, PublishSettings(has_shares=False), ["vgpu-1"], [["gpu-0"], []]),
        # The GPU left MIG mode while a claim has a MIG device of it.
        (ALL, SETTINGS, ["gpu-0-mig-19-2-1"], [[], ["vgpu-1", "gpu-1"]]),
        (WITHOUT_COUNTERS, SETTINGS, ["gpu-10", "gpu-11-mig-19-2-1"], [["vgpu-0"], ["vgpu-1"]]),
    ],
)
def test_gpu_in_use_in_a_form_that_is_no_longer_published_is_not_published_at_all(
    features: Features, settings: PublishSettings, used: list[str], expected: list[list[str]]
) -> None:
    assert names(offer(h100(0), h100(1), features=features, settings=settings, used=used)) == expected


def test_a_gpu_that_is_withheld_because_of_its_use_is_told() -> None:
    assert offer(h100(0), features=WITHOUT_COUNTERS, used=["gpu-0"]).withheld == (
        f"GPU {gpu_uuid(0)}: claims use it as gpu-0, which is no longer published; the GPU is published again when they are "
        "released",
    )


def test_shares_have_the_ratios_and_the_whole_gpu_has_not() -> None:
    vgpu, gpu = offer(h100(0), settings=PublishSettings(ratios=Ratios(cores_percent=200, memory_percent=200))).gpus[0]

    assert (vgpu["capacity"]["memory"]["value"], gpu["capacity"]["memory"]["value"]) == ("162158Mi", "81559Mi")


def test_shares_that_prepare_or_the_api_would_reject_are_withheld_with_a_reason() -> None:
    found = offer(
        h100(15),
        h100(16),
        replace(h100(3), memory_bytes=(256 + 480) * MIB),
        settings=PublishSettings(ratios=Ratios(memory_percent=99)),
    )

    assert names(found) == [["vgpu-15", "gpu-15"], ["gpu-16"], ["gpu-3"]]
    assert found.withheld == (
        "shares of GPU GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000016: it has index 16; the limits file has slots 0 to 15",
        "shares of GPU GPU-5e5a3bb1-7d0c-4d58-9c1a-000000000003: their total capacity would be 253Mi, but the minimum share is "
        "256Mi; raise deviceMemoryRatio: docs/operate/node-pools.md",
    )


def test_node_that_cannot_enforce_limits_allocates_only_whole_gpus_and_mig_devices() -> None:
    """The shares stay in the slices. Otherwise the scheduler would allocate the whole GPU over the shares that run on it."""
    gpus = replace(INVENTORY, gpus=(h100(0), partitioned(1, mig(19, 0, 1))))

    found = devices.plan_devices(
        gpus, settings=PublishSettings(keeps_limits=False), features=ALL, taints={gpu_uuid(0): (BENIGN,)}, used=()
    )

    benign = {"key": "manager.nvidia.com/xid", "value": "13", "effect": "None"}
    assert [(device["name"], device.get("taints")) for group in found.gpus for device in group] == [
        ("vgpu-0", [{"key": "manager.nvidia.com/limits-not-kept", "effect": "NoSchedule"}, benign]),
        ("gpu-0", [benign]),
        ("gpu-1-mig-19-0-1", None),
    ]


@pytest.mark.parametrize(
    ("features", "kind", "expected"),
    [
        (replace(ALL, has_taints=False), DeviceKind.VGPU, [["gpu-0"], ["gpu-1-mig-19-0-1"]]),
        (replace(WITHOUT_COUNTERS, has_taints=False), DeviceKind.VGPU, [[], ["gpu-1-mig-19-0-1"]]),
        (replace(WITHOUT_COUNTERS, has_taints=False), DeviceKind.GPU, [["gpu-0"], ["gpu-1-mig-19-0-1"]]),
    ],
)
def test_without_taints_the_shares_with_unenforceable_limits_are_withdrawn(
    features: Features, kind: DeviceKind, expected: list[list[str]]
) -> None:
    gpus = replace(INVENTORY, gpus=(h100(0), partitioned(1, mig(19, 0, 1))))
    settings = PublishSettings(kind_without_counters=kind, keeps_limits=False)

    found = devices.plan_devices(gpus, settings=settings, features=features, taints={}, used=())

    assert names(found) == expected


def test_without_taints_and_limits_a_gpu_with_a_running_share_is_withdrawn() -> None:
    gpus, features = replace(INVENTORY, gpus=(h100(0), h100(1))), replace(ALL, has_taints=False)

    found = devices.plan_devices(
        gpus, settings=PublishSettings(keeps_limits=False), features=features, taints={}, used=[DeviceName("vgpu-0")]
    )

    assert names(found) == [[], ["gpu-1"]]


def test_a_taint_is_on_every_device_of_its_gpu_and_on_no_other() -> None:
    taints = {gpu_uuid(0): (XID, LOST), gpu_uuid(1): (LOST,)}

    found = offer(h100(0), partitioned(1, mig(19, 0, 1)), h100(2), taints=taints)

    xid = {"key": "manager.nvidia.com/xid", "value": "79", "effect": "NoSchedule"}
    lost = {"key": "manager.nvidia.com/gpu-lost", "effect": "NoSchedule"}
    assert [[device.get("taints") for device in group] for group in found.gpus] == [[[xid, lost]] * 2, [[lost]], [None, None]]


def test_a_taint_that_only_tells_is_left_out_where_the_cluster_does_not_know_the_effect() -> None:
    older = replace(ALL, has_informing_taints=False)

    found = [offer(h100(0), features=features, taints={gpu_uuid(0): (BENIGN, XID)}) for features in (ALL, older)]

    assert [[taint["value"] for taint in advertised.gpus[0][0]["taints"]] for advertised in found] == [["79", "13"], ["79"]]
    assert "taints" not in offer(h100(0), features=older, taints={gpu_uuid(0): (BENIGN,)}).gpus[0][0]


def test_without_taints_an_unhealthy_gpu_is_not_published() -> None:
    features = replace(ALL, has_taints=False, has_informing_taints=False)

    found = offer(h100(0), h100(1), features=features, taints={gpu_uuid(0): (XID, LOST), gpu_uuid(1): (BENIGN,)})

    assert names(found) == [[], ["vgpu-1", "gpu-1"]]
    assert "taints" not in found.gpus[1][0]
    assert found.withheld == (
        f"GPU {gpu_uuid(0)}: it is tainted (manager.nvidia.com/xid=79, manager.nvidia.com/gpu-lost), "
        "and this cluster does not store taints",
    )


def test_a_taint_of_a_mig_device_is_on_it_alone() -> None:
    ill, well = mig(19, 0, 1), replace(mig(19, 1, 1), uuid=MigUuid("MIG-5e5a3bb1-7d0c-4d58-9c1a-0019000100ff"))
    taints: Taints = {gpu_uuid(0): (BENIGN,), ill.uuid: (XID,)}

    found = offer(partitioned(0, ill, well), taints=taints).gpus[0]
    unmarked = offer(partitioned(0, ill, well), taints=taints, features=replace(ALL, has_taints=False))

    assert [[taint["value"] for taint in device["taints"]] for device in found] == [["79"], ["13"]]
    assert names(unmarked) == [["gpu-0-mig-19-1-1"]]
    assert unmarked.withheld == (
        Mentions("MIG device gpu-0-mig-19-0-1: it is tainted (manager.nvidia.com/xid=79)", "not store taints"),
    )


def test_of_too_many_taints_those_that_block_claims_are_kept() -> None:
    many = tuple(replace(BENIGN, value=str(xid)) for xid in range(20))

    taints = offer(h100(0), taints={gpu_uuid(0): (*many, XID)}).gpus[0][0]["taints"]

    assert [taint["value"] for taint in taints] == ["79", *map(str, range(15))]


def test_gpus_of_another_stack_are_not_published_and_the_others_keep_their_places() -> None:
    settings = PublishSettings(owners=Owners(ours=GpuSelection(names=frozenset({"1", gpu_uuid(2)}))))

    assert names(offer(h100(0), h100(1), h100(2), settings=settings)) == [[], ["vgpu-1", "gpu-1"], ["vgpu-2", "gpu-2"]]


@st.composite
def inventories(draw: st.DrawFn) -> Inventory:
    gpus = []
    for index in range(draw(st.integers(0, 20))):
        starts = draw(st.lists(st.integers(0, 6), unique=True))
        migs = tuple(mig(19, start, 1) for start in starts)
        gpus.append(partitioned(index, *migs) if draw(st.booleans()) else h100(index))
    return replace(INVENTORY, gpus=tuple(gpus))


@given(inventory=inventories(), has_counters=st.booleans(), tainted=st.sets(st.integers(0, 19)))
def test_every_pool_is_one_that_the_api_takes_and_the_scheduler_uses(
    inventory: Inventory, has_counters: bool, tainted: set[int]
) -> None:
    taints = {gpu_uuid(index): (XID, BENIGN) for index in tainted}
    features = replace(ALL, has_counters=has_counters)

    found = devices.plan_devices(inventory, settings=PublishSettings(), features=features, taints=taints, used=())

    contents = slices.contents(found.gpus, found.counter_sets)
    pool = {"name": "node-a", "generation": 1, "resourceSliceCount": len(contents)}
    stored: list[Any] = [{"spec": {"driver": "manager.nvidia.com", "nodeName": "node-a", "pool": pool, **c}} for c in contents]
    assert [reason for resource_slice in stored for reason in slice_rules.rejections(resource_slice, release=(1, 37))] == []
    assert slice_rules.pool_faults(stored) == []
    # One slice for each GPU, so that what becomes of it changes one slice.
    assert len(contents) == (-(-len(inventory.gpus) // 8) if has_counters else 0) + max(len(inventory.gpus), 1)


@pytest.mark.parametrize(("kind", "first"), [(DeviceKind.VGPU, "vgpu-0"), (DeviceKind.GPU, "gpu-0")])
def test_a_pool_of_one_kind_is_one_slice_without_counters_and_keeps_gpus_that_have_one_form(kind: DeviceKind, first: str) -> None:
    found = offer(h100(0), partitioned(1, mig(19, 0, 1)), replace(h100(2), memory_bytes=0), settings=PublishSettings(kind=kind))

    (only,) = slices.contents(found.gpus, found.counter_sets)
    assert [device["name"] for device in only["devices"]] == [first, "gpu-1-mig-19-0-1", "gpu-2"]
    assert all("consumesCounters" not in device for device in only["devices"])


@pytest.mark.parametrize(("kind", "has_hotplug"), [(DeviceKind.VGPU, True), (DeviceKind.GPU, False)])
def test_only_a_pool_with_shares_has_the_hotplug_device(kind: DeviceKind, has_hotplug: bool) -> None:
    found = offer(h100(0), settings=PublishSettings(kind=kind, has_hotplug=True, is_switching=True))

    assert ("hotplug" in names(found)[0]) is has_hotplug


def test_a_retired_device_keeps_the_taints_of_its_gpu() -> None:
    found = offer(h100(0), settings=PublishSettings(kind=DeviceKind.VGPU, is_switching=True), taints={gpu_uuid(0): (XID,)})

    assert [[taint["key"] for taint in device["taints"]] for device in found.gpus[0]] == [
        ["manager.nvidia.com/xid"],
        ["manager.nvidia.com/xid", "manager.nvidia.com/retired-kind"],
    ]
