"""When the record of an admin device, a MIG device or an extension still matches the claim's allocation."""

from dataclasses import replace

import pytest

from vgpu_dra.claims.policy.matching import is_allocated
from vgpu_dra.claims.policy.occupancy import DeviceInUse, check_free, devices_in_use
from vgpu_dra.claims.policy.prepare import completed, is_record_valid
from vgpu_gpus.owners import parse_owners
from vgpu_kube.allocation import Allocation
from vgpu_state.claims import ClaimState
from vgpu_state.container_abi import CompatibilityMode
from vgpu_state.errors import PreconditionFailed
from vgpu_state.objects.extensions import Extension, Target
from vgpu_testkit.dra.planning import node_now, plan
from vgpu_testkit.dra.tree import allocated
from vgpu_testkit.dra.values import CLAIM, DYNAMIC_INVENTORY, INVENTORY, MIG_INVENTORY, POD, SLICE, TRAINER, WHOLE, gpu_uuid

SHARE, GPU, MIG_DEVICE = map(allocated, (TRAINER, WHOLE, SLICE))
ADMIN = replace(GPU, request="monitor", device="admin", has_admin_access=True)
DYNAMIC = {"inventory": DYNAMIC_INVENTORY, "has_dynamic_mig": True}


def owning(gpus):
    return parse_owners(gpus=gpus, device_plugin_gpus="none")


def test_admin_device_has_our_gpus_and_occupies_none():
    record = plan(ADMIN, SHARE, owners=owning("1,5"))

    assert [result.gpu_uuid for result in record.results if result.device == "admin"] == [gpu_uuid(1), gpu_uuid(5)]
    assert devices_in_use([record]) == {"vgpu-5"}


@pytest.mark.parametrize(
    ("is_stale", "gpus", "expected"),
    [(False, "1", (ClaimState.PREPARED, 2)), (True, "1,5", (ClaimState.PREPARED, 2)), (True, "1", (ClaimState.STARTED, 1))],
)
def test_admin_device_follows_a_change_of_our_gpus_only_after_a_reboot(is_stale, gpus, expected):
    existing = replace(completed(plan(ADMIN, owners=owning("1,5"))), is_stale=is_stale)

    record = plan(ADMIN, existing=existing, owners=owning(gpus))

    assert (record.state, len(record.results)) == expected


@pytest.mark.parametrize(
    ("results", "difference"),
    [
        ([GPU, ADMIN], r"with nothing else, but its allocation now resolves to monitor=node-a/admin \(GPU \S+ with adminAccess"),
        ([GPU, SHARE], "with nothing else, but its allocation now resolves to trainer=node-a/vgpu-5"),
        ([], r"with solver=node-a/gpu-2 \(GPU \S+\), but its allocation now resolves to nothing else"),
    ],
    ids=["admin device", "share", "none"],
)
def test_prepared_claim_with_more_or_fewer_devices_is_rejected_with_the_difference(results, difference):
    with pytest.raises(PreconditionFailed, match=difference):
        plan(*results, existing=completed(plan(GPU)))


@pytest.mark.parametrize(("container", "expected"), [("train", True), ("serve", False)])
def test_extension_matches_only_its_own_target(container, expected):
    record = replace(plan(SHARE), extension=Extension(target=Target(pod=POD, container="train"), home=CLAIM.uid))
    allocation = Allocation(claim=CLAIM, results=(SHARE,), target=Target(pod=POD, container=container))

    assert is_allocated(record, allocation, INVENTORY) is expected


def test_claims_without_partitions_keep_their_records_after_a_reboot_with_another_compatibility_mode():
    target, node = Target(pod=POD, container="train"), node_now(compatibility=CompatibilityMode.CGROUP_V2)
    extension = replace(plan(SHARE), is_stale=True, extension=Extension(target=target, home=CLAIM.uid))

    assert is_record_valid(extension, Allocation(claim=CLAIM, results=(SHARE,), target=target), node)
    assert is_record_valid(replace(plan(GPU), is_stale=True), Allocation(claim=CLAIM, results=(GPU,)), node)


def test_dynamic_mig_device_stays_prepared_while_its_instance_is_missing():
    existing = completed(plan(MIG_DEVICE, **DYNAMIC))

    assert (existing.results[0].is_dynamic, plan(MIG_DEVICE, existing=existing, **DYNAMIC)) == (True, existing)


def test_static_mig_device_no_longer_matches_once_its_instance_is_gone():
    existing = plan(MIG_DEVICE, inventory=MIG_INVENTORY)

    assert not is_allocated(existing, Allocation(claim=CLAIM, results=(MIG_DEVICE,)), DYNAMIC_INVENTORY)


def test_dynamic_mig_devices_conflict_only_if_their_memory_slices_overlap():
    held, beside, over = (
        plan(replace(MIG_DEVICE, device=f"gpu-3-mig-{name}"), **DYNAMIC) for name in ("19-2-1", "19-4-1", "14-2-2")
    )

    check_free(beside, others=[held], blocked={}, node=node_now(**DYNAMIC), lingering=())
    with pytest.raises(DeviceInUse, match="is in use as MIG devices: gpu-3-mig-19-2-1"):
        check_free(over, others=[held], blocked={}, node=node_now(**DYNAMIC), lingering=())


def test_claim_from_before_a_reboot_keeps_its_gpu():
    with pytest.raises(DeviceInUse, match="is in use as a whole"):
        check_free(plan(GPU), others=[replace(plan(GPU), is_stale=True)], blocked={}, node=node_now(), lingering=())
