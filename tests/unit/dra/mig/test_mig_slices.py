"""The ResourceSlices of a node with dynamic MIG, and of one with the admin device."""

from dataclasses import replace
from typing import Any

import pytest

from vgpu_dra.config import parse_config
from vgpu_dra.pools.policy import parse_configuration
from vgpu_dra.settings import MigSettings, PublishSettings
from vgpu_dra.slices.policy import devices, dynamic_mig, pool
from vgpu_dra.slices.policy.features import Features
from vgpu_gpus.health import diagnosis
from vgpu_gpus.health.taints import Taint, TaintEffect
from vgpu_gpus.inventory import Gpu
from vgpu_gpus.owners import parse_owners
from vgpu_gpus.readings import GpuSnapshot, Reading
from vgpu_gpus.xids import XidClass
from vgpu_kube.allocation import AllocatedResult, Allocation
from vgpu_state.errors import MalformedInput, PreconditionFailed
from vgpu_testkit.dra.values import CLAIM, CLAIM_UID, INVENTORY, h100
from vgpu_testkit.dynamic_mig import dynamic_gpu, pool_settings, with_instance

ALL = Features(has_counters=True, has_taints=True, has_informing_taints=True)
GPU = dynamic_gpu(0)
DYNAMIC = pool_settings()
XID = Taint(key="manager.nvidia.com/xid", value="109", effect=TaintEffect.NO_SCHEDULE)
OVERLAPPING_2G_AT_2 = ["19-3-1", "19-2-1", "15-2-2", "14-2-2", "9-0-4", "5-0-4", "0-0-8"]


def offer(*gpus: Gpu, settings: PublishSettings = DYNAMIC, **more: Any) -> devices.PublishedDevices:
    return devices.plan_devices(
        replace(INVENTORY, gpus=gpus), settings=settings, **{"features": ALL, "taints": {}, "used": (), **more}
    )


def migs(offered: devices.PublishedDevices) -> dict[str, Any]:
    """The MIG devices of GPU 0 in their order, by profile ID, start and size."""
    return {device["name"][10:]: device for group in offered.gpus for device in group if device["name"].startswith("gpu-0-mig-")}


def tainted(offered: devices.PublishedDevices) -> dict[str, list[str]]:
    return {
        name: [taint["key"].partition("/")[2] for taint in device["taints"]]
        for name, device in migs(offered).items()
        if "taints" in device
    }


def layout(offered: devices.PublishedDevices) -> list[str]:
    """Each slice as its first entry and the number of entries."""
    contents = (
        content.get("sharedCounters") or content["devices"] for content in pool.contents(offered.gpus, offered.counter_sets)
    )
    return [f"{entries[0]['name']} x{len(entries)}" if entries else "" for entries in contents]


def test_placements_are_ordered_by_memory_then_compute_then_from_the_highest_start() -> None:
    assert " ".join(migs(offer(GPU))) == (
        "19-6-1 19-5-1 19-4-1 19-3-1 19-2-1 19-1-1 19-0-1 15-6-2 15-4-2 15-2-2 15-0-2 14-4-2 14-2-2 14-0-2 "
        "9-4-4 9-0-4 5-0-4 0-0-8"
    )


@pytest.mark.parametrize(
    ("kind", "first"),
    [
        ("both", ["gpu-0-counter-set x3", "vgpu-0 x2", "", ""]),
        ("vgpu", ["gpu-1-counter-set x2", "vgpu-0 x1"]),
        ("gpu", ["gpu-1-counter-set x2", "gpu-0 x1"]),
    ],
)
def test_each_mig_gpu_has_counters_and_a_slice_after_the_others_the_last_gpu_first(kind: str, first: list[str]) -> None:
    offered = offer(h100(0), dynamic_gpu(1), dynamic_gpu(2), settings=pool_settings(f"mig: instances\ndeviceKind: {kind}"))

    assert layout(offered) == [*first, "gpu-2-mig-19-6-1 x18", "gpu-1-mig-19-6-1 x18"]
    assert all("consumesCounters" in device for device in offered.gpus[-1])


def test_a_placement_has_an_empty_uuid_and_its_memory_slices_only_as_counters() -> None:
    device = migs(offer(GPU))["14-4-2"]

    assert {name: device["attributes"][name]["string"] for name in ("type", "uuid", "parentUUID", "profile")} == {
        "type": "mig",
        "uuid": "",
        "parentUUID": "gpu-5e5a3bb1-7d0c-4d58-9c1a-000000000000",
        "profile": "2g.20gb",
    }
    assert {name: capacity["value"] for name, capacity in device["capacity"].items()} == {
        "memory": "20096Mi",
        "multiprocessors": "32",
        "copyEngines": "2",
        "decoders": "2",
        "encoders": "0",
        "jpegEngines": "2",
        "ofaEngines": "0",
    }
    assert device["consumesCounters"] == [
        {"counterSet": "gpu-0-counter-set", "counters": {"memory-slice-4": {"value": "1"}, "memory-slice-5": {"value": "1"}}}
    ]


def test_media_profiles_come_last_of_their_size_and_share_a_ninth_counter() -> None:
    offered = offer(GPU, settings=pool_settings("mig: instances\nmigProfiles: [1g.10gb+me, 1g.10gb]"))

    assert [name[:2] for name in migs(offered)] == ["19"] * 7 + ["20"] * 7
    assert list(offered.counter_sets[0]["counters"])[7:] == ["memory-slice-7", "media-engines"]
    assert list(migs(offered)["20-3-1"]["consumesCounters"][0]["counters"]) == ["memory-slice-3", "media-engines"]
    assert list(migs(offered)["19-3-1"]["consumesCounters"][0]["counters"]) == ["memory-slice-3"]
    assert len(offer(GPU).counter_sets[0]["counters"]) == 8


def test_our_own_instance_changes_no_slice() -> None:
    assert offer(with_instance(GPU, "2g.20gb", 2, owner=CLAIM_UID), used={"gpu-0-mig-14-2-2"}) == offer(GPU)


def test_a_foreign_instance_is_static_and_blocks_what_overlaps_it() -> None:
    offered = offer(with_instance(GPU, "2g.20gb", 2))

    assert migs(offered).keys() == migs(offer(GPU)).keys()
    assert list(migs(offered))[11:14] == ["14-2-2", "14-4-2", "14-0-2"]
    assert migs(offered)["14-2-2"]["attributes"]["uuid"] == {"string": "mig-5e5a3bb1-7d0c-4d58-9c1a-000000000142"}
    assert tainted(offered) == {name: ["mig-blocked"] for name in OVERLAPPING_2G_AT_2 if name != "14-2-2"}


def test_our_instance_that_cannot_be_destroyed_blocks_its_own_placement_too() -> None:
    stuck = replace(with_instance(GPU, "2g.20gb", 2, owner=CLAIM_UID), blocked_slices=frozenset({2, 3}))

    assert tainted(offer(stuck)) == {name: ["mig-blocked"] for name in OVERLAPPING_2G_AT_2}


@pytest.mark.parametrize("configuration", ["mig: static", "mig: instances\nmigProfiles: [7g.80gb]"])
def test_our_instance_stays_published_with_a_taint_when_its_profile_is_no_longer_enabled(configuration: str) -> None:
    offered = offer(with_instance(GPU, "2g.20gb", 2, owner=CLAIM_UID), settings=pool_settings(configuration))

    assert tainted(offered) == {"14-2-2": ["mig-retired"]}
    assert "consumesCounters" in migs(offered)["14-2-2"]


def test_a_prepared_claim_keeps_its_placement_published_after_a_reboot_removed_the_instance() -> None:
    offered = offer(GPU, settings=pool_settings("mig: instances\nmigProfiles: [7g.80gb]"), used={"gpu-0-mig-14-2-2"})

    assert (list(migs(offered)), tainted(offered)) == (["14-2-2", "0-0-8"], {"14-2-2": ["mig-retired"]})


@pytest.mark.parametrize("missing", ["has_counters", "has_taints"])
def test_a_cluster_that_could_allocate_overlapping_placements_gets_only_foreign_instances(missing: str) -> None:
    gpu = with_instance(with_instance(GPU, "2g.20gb", 2, owner=CLAIM_UID), "3g.40gb", 4)

    assert list(migs(offer(gpu, features=replace(ALL, **{missing: False})))) == ["9-4-4"]


def test_a_gpu_of_another_stack_has_no_placements() -> None:
    assert (
        migs(offer(GPU, dynamic_gpu(1), settings=replace(DYNAMIC, owners=parse_owners(gpus="1", device_plugin_gpus="none"))))
        == {}
    )


@pytest.mark.parametrize("owner", [CLAIM_UID, None])
def test_the_xid_of_an_instance_taints_what_overlaps_it_until_the_instance_is_destroyed(owner: Any) -> None:
    gpu = replace(with_instance(GPU, "2g.20gb", 2, owner=owner), blocked_slices=frozenset())
    health = diagnosis.begin(None, boot_id="1")
    health = diagnosis.after_xid(health, gpu.uuid, 109, rated=XidClass.CRITICAL, mig=gpu.mig_devices[0].uuid)

    assert tainted(offer(gpu, taints=health.taints)) == {name: ["xid"] for name in OVERLAPPING_2G_AT_2}
    assert tainted(offer(GPU, taints=health.taints)) == {}
    assert (
        diagnosis.after_poll(
            health, GpuSnapshot(inventory=replace(INVENTORY, gpus=(GPU,)), readings={GPU.uuid: Reading()})
        ).taints
        == {}
    )


def test_an_informational_xid_marks_only_its_own_placement_and_an_xid_of_the_gpu_all() -> None:
    gpu = with_instance(GPU, "2g.20gb", 2, owner=CLAIM_UID)

    assert tainted(offer(gpu, taints={gpu.mig_devices[0].uuid: (replace(XID, effect=TaintEffect.NONE),)})) == {"14-2-2": ["xid"]}
    assert list(tainted(offer(gpu, taints={gpu.uuid: (XID,)})).values()) == [["xid"]] * 18


@pytest.mark.parametrize(
    ("gate", "configuration", "count"),
    [
        ("false", "", 0),
        ("true", "", 18),
        ("false", "mig: instances", 18),
        ("true", "mig: static", 0),
        ("true", "migProfiles: 3g.40gb, 7g.80gb", 3),
        ("false", "mig: static\nmigProfiles: [3g.40gb]", 0),
    ],
)
def test_the_feature_gate_is_the_default_of_the_pool_key(gate: str, configuration: str, count: int) -> None:
    flags = parse_config([f"--feature-gates=DynamicMIG={gate}"], {}).offer

    assert len(migs(offer(GPU, settings=parse_configuration(configuration.encode(), flags=flags)))) == count


@pytest.mark.parametrize(
    ("configuration", "message"),
    [
        ("mig: true", "mig is 'true'; expected static (existing MIG devices) or instances (created on demand)"),
        ("migProfiles: [1g.10gb]", "migProfiles is set, but the pool has static MIG; add `mig: instances`"),
        ("migProfiles: []", "migProfiles is empty; list at least one profile, or remove the key"),
        ("migProfiles: {1g.10gb: 7}", "migProfiles: expected a list of profiles, such as [1g.10gb, 3g.40gb]"),
        ("migProfiles: [[1g.10gb]]", "migProfiles: expected a list of profiles, such as [1g.10gb, 3g.40gb]"),
        *(
            (
                f"migProfiles: [1g.10gb, {name}]",
                f"migProfiles is invalid: '{name}' is not a supported profile; expected names such as 1g.10gb or 1g.10gb+me",
            )
            for name in ("1g.10gb.me", "1g.24gb+gfx", "1g.24gb-me", "1c.3g.40gb", "19")
        ),
    ],
)
def test_an_invalid_mig_key_is_rejected_with_advice(configuration: str, message: str) -> None:
    with pytest.raises(MalformedInput) as rejection:
        pool_settings(configuration)

    assert str(rejection.value) == message


def test_the_admin_device_has_no_counters_and_no_taints_and_precedes_the_mig_slices() -> None:
    settings = parse_config(["--feature-gates=DynamicMIG=true"], {"VGPU_ADMIN_DEVICE": "true"}).offer
    offered = offer(GPU, h100(1), settings=settings, taints={GPU.uuid: (XID,), h100(1).uuid: (XID,)})

    assert layout(offered) == ["gpu-0-counter-set x2", "", "vgpu-1 x2", "admin x1", "gpu-0-mig-19-6-1 x18"]
    assert offered.gpus[2] == ({"name": "admin", "attributes": {"type": {"string": "admin"}}},)
    assert offer(settings=settings).device_count == 0


@pytest.mark.parametrize(
    ("gpu", "settings", "reasons"),
    [
        (GPU, PublishSettings(), [None, None]),
        (h100(0), pool_settings("mig: static"), [None, None]),
        (h100(0), DYNAMIC, ["cluster", "mig-mode"]),
        (GPU, replace(DYNAMIC, owners=parse_owners(gpus="1", device_plugin_gpus="none")), ["cluster", "mig-mode"]),
        (h100(0), PublishSettings(mig=MigSettings(is_dynamic=True)), [None, None]),
        (replace(GPU, mig_placements=()), PublishSettings(mig=MigSettings(is_dynamic=True)), ["cluster", "gpu-setup"]),
    ],
)
def test_problems_are_reported_only_where_dynamic_mig_is_requested(
    gpu: Gpu, settings: PublishSettings, reasons: list[Any]
) -> None:
    inventory = replace(INVENTORY, gpus=(gpu,))

    obstacle = dynamic_mig.find_obstacle(inventory, settings=settings, features=replace(ALL, has_counters=False), layout="")
    gap = dynamic_mig.find_gap(inventory, settings=settings)

    assert [problem and problem.reason for problem in (obstacle, gap)] == reasons


def test_layout_of_mig_manager_rejects_only_a_device_that_needs_a_new_instance() -> None:
    results = tuple(
        AllocatedResult(request="gpu", pool="node-a", device=device, share_id="", cores_percent=None, memory_bytes=None)
        for device in ("gpu-1", "gpu-0-mig-14-2-2", "gpu-0-mig-14-4-2")
    )
    inventory = replace(INVENTORY, gpus=(with_instance(GPU, "2g.20gb", 2), h100(1)))

    with pytest.raises(PreconditionFailed, match="cannot create MIG device gpu-0-mig-14-4-2:"):
        dynamic_mig.check_claim(Allocation(claim=CLAIM, results=results), inventory, layout="all-2g.20gb")


def test_foreign_instance_is_neither_an_open_nor_a_retired_placement() -> None:
    gpu = with_instance(with_instance(GPU, "2g.20gb", 2, owner=CLAIM_UID), "3g.40gb", 4)

    offered = offer(gpu, settings=pool_settings("mig: instances\nmigProfiles: [7g.80gb]"))

    assert (offered.placements, offered.retired_placements) == ({"gpu-0-mig-0-0-8"}, {"gpu-0-mig-14-2-2"})
