"""Which resources a node has, for each MIG strategy and way of sharing, and the warning if one cannot be advertised."""

from dataclasses import replace

import pytest

from vgpu_device.resources.plan import Plan, plan_resources
from vgpu_device.settings.values import MigStrategy, Settings, Sharing, SharingKind
from vgpu_gpus.inventory import Gpu, Inventory
from vgpu_state.ids import MigUuid
from vgpu_testkit.dra.values import INVENTORY, MIG, gpu_uuid, h100


def split(index: int, *profiles: str) -> Gpu:
    """A GPU in MIG mode with a device of each profile."""
    migs = tuple(
        replace(
            MIG, uuid=MigUuid(f"MIG-5e5a3bb1-7d0c-4d58-9c1a-0000000{index:02d}{at:03d}"), index=at, profile=profile, start=7 - at
        )
        for at, profile in enumerate(profiles)
    )
    return replace(h100(index), is_mig=True, mig_devices=migs[::-1])


def plan(*gpus: Gpu, mig: MigStrategy = MigStrategy.NONE, sharing: Sharing | None = None) -> Plan:
    inventory = Inventory(gpus=gpus, driver_version="550.90.07", cuda_version=(12, 4))
    return plan_resources(inventory, Settings(mig_strategy=mig, sharing=sharing), ours={gpu.uuid for gpu in gpus})


def indexes(found: Plan) -> dict[str, list[str]]:
    return {resource.name: [device.index for device in resource.devices] for resource in found.resources}


def test_whole_gpus_are_one_resource_in_the_order_of_their_indexes() -> None:
    found = plan_resources(INVENTORY, Settings(), ours={gpu_uuid(index) for index in (5, 0, 3)})

    assert (indexes(found), found.faults) == ({"nvidia.com/gpu": ["0", "3", "5"]}, ())
    assert list(found.resources[0].device_of) == [gpu_uuid(0), gpu_uuid(3), gpu_uuid(5)]


@pytest.mark.parametrize("strategy", list(MigStrategy))
def test_gpus_without_mig_are_whole_gpus_by_every_strategy(strategy: MigStrategy) -> None:
    assert indexes(plan(h100(0), h100(1), mig=strategy)) == {"nvidia.com/gpu": ["0", "1"]}


@pytest.mark.parametrize("strategy", list(MigStrategy))
def test_a_node_without_gpus_has_no_resource(strategy: MigStrategy) -> None:
    assert plan(mig=strategy) == Plan(resources=())


def test_strategy_none_advertises_a_split_gpu_whole_and_warns() -> None:
    found = plan(split(0, "1g.10gb"), h100(1))

    assert indexes(found) == {"nvidia.com/gpu": ["0", "1"]}
    assert found.faults == (
        "GPU 0 is in MIG mode but is advertised as a whole GPU, because migStrategy is none: applications may find no usable "
        "device; set migStrategy to single or mixed, or disable MIG mode on the GPU",
    )


def test_strategy_single_advertises_identical_mig_devices_as_gpus() -> None:
    found = plan(split(0, "1g.10gb", "1g.10gb"), split(1, "1g.10gb"), mig=MigStrategy.SINGLE)

    assert (indexes(found), found.faults) == ({"nvidia.com/gpu": ["0:0", "0:1", "1:0"]}, ())


def test_strategy_single_advertises_nothing_where_only_some_gpus_are_split() -> None:
    found = plan(split(0, "1g.10gb"), h100(1), h100(2), mig=MigStrategy.SINGLE)

    assert found == Plan(
        resources=(),
        faults=(
            "no nvidia.com/gpu is advertised: migStrategy is single, and MIG mode is on for GPU 0 and off for GPU 1, 2; make "
            "it the same for all, or set migStrategy to mixed",
        ),
    )


def test_strategy_single_advertises_nothing_where_mig_devices_differ() -> None:
    found = plan(split(0, "1g.10gb", "3g.40gb"), split(1, "1g.10gb"), mig=MigStrategy.SINGLE)

    assert found == Plan(
        resources=(),
        faults=(
            "no nvidia.com/gpu is advertised: migStrategy is single, but the MIG devices have different profiles (2 × 1g.10gb, "
            "1 × 3g.40gb); use one profile, or set migStrategy to mixed",
        ),
    )


def test_equal_profiles_of_two_boards_are_of_two_types() -> None:
    other = split(1, "1g.10gb")
    other = replace(other, mig_devices=(replace(other.mig_devices[0], multiprocessors=14),))

    assert plan(split(0, "1g.10gb"), other, mig=MigStrategy.SINGLE).resources == ()


@pytest.mark.parametrize("strategy", [MigStrategy.SINGLE, MigStrategy.MIXED])
def test_unpartitioned_gpu_does_not_hide_the_other_gpus(strategy: MigStrategy) -> None:
    found = plan(split(0), split(1, "1g.10gb"), mig=strategy)

    assert list(indexes(found).values()) == [["1:0"]]
    assert found.faults == (
        "GPU 0 is not advertised: it is in MIG mode and has no MIG device; create some with `nvidia-smi mig -cgi`, or disable "
        "MIG mode",
    )


def test_strategy_mixed_has_a_resource_for_each_profile_after_whole_gpus() -> None:
    found = plan(split(0, "3g.40gb", "1g.10gb+me", "1g.10gb"), split(1, "1g.10gb", "1g.10gb-me"), h100(2), mig=MigStrategy.MIXED)

    assert indexes(found) == {
        "nvidia.com/gpu": ["2"],
        "nvidia.com/mig-3g.40gb": ["0:0"],
        "nvidia.com/mig-1g.10gb.me": ["0:1"],
        "nvidia.com/mig-1g.10gb": ["0:2", "1:0"],
        "nvidia.com/mig-1g.10gb-me": ["1:1"],
    }
    assert found.resources[0].name == "nvidia.com/gpu"


def test_strategy_mixed_leaves_out_a_part_of_a_gpu_instance() -> None:
    found = plan(split(0, "1c.3g.40gb", "3g.40gb"), mig=MigStrategy.MIXED)

    assert indexes(found) == {"nvidia.com/mig-3g.40gb": ["0:1"]}
    assert found.faults == (
        "MIG device 0:0 is not advertised: its profile 1c.3g.40gb covers only part of a GPU instance, for which migStrategy "
        "mixed has no resource; create a full-size compute instance",
    )


def test_only_listed_resources_are_shared() -> None:
    sharing = Sharing(kind=SharingKind.TIME_SLICING, replicas={"nvidia.com/mig-1g.10gb": 2, "nvidia.com/mig-7g.80gb": 3})

    whole, small = plan(h100(0), split(1, "1g.10gb"), mig=MigStrategy.MIXED, sharing=sharing).resources

    assert (whole.replicas, whole.shared_by, list(whole.device_of)) == (1, None, [gpu_uuid(0)])
    assert (small.replicas, small.shared_by) == (2, SharingKind.TIME_SLICING)
    assert list(small.device_of) == [
        "MIG-5e5a3bb1-7d0c-4d58-9c1a-000000001000::0",
        "MIG-5e5a3bb1-7d0c-4d58-9c1a-000000001000::1",
    ]


def test_a_shared_resource_is_renamed_where_the_settings_ask() -> None:
    sharing = Sharing(kind=SharingKind.TIME_SLICING, replicas={"nvidia.com/gpu": 2}, renames=True, fails_above_one=True)

    (shared,) = plan(h100(0), sharing=sharing).resources

    assert (shared.name, shared.fails_above_one) == ("nvidia.com/gpu.shared", True)


def test_mps_shares_whole_gpus_only() -> None:
    sharing = Sharing(kind=SharingKind.MPS, replicas={"nvidia.com/gpu": 4, "nvidia.com/mig-1g.10gb": 2})

    found = plan(h100(0), split(1, "1g.10gb"), mig=MigStrategy.MIXED, sharing=sharing)

    assert [(resource.name, resource.shared_by, resource.replicas) for resource in found.resources] == [
        ("nvidia.com/gpu", SharingKind.MPS, 4)
    ]
    assert found.faults == (
        "no nvidia.com/mig-1g.10gb is advertised: it has MIG devices, which MPS cannot share; use sharing.timeSlicing, or set "
        "migStrategy to none",
    )
