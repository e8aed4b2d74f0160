"""What Prepare decides: which devices, which shares, and that a repetition changes nothing."""

from collections.abc import Callable
from dataclasses import replace
from decimal import Decimal
from itertools import count
from typing import Any

import pytest

from vgpu_dra.claims.policy import prepare
from vgpu_dra.claims.policy.prepare import NodeSnapshot
from vgpu_dra.settings import Ratios
from vgpu_gpus.inventory import RESCHEDULE_ADVICE, Inventory
from vgpu_kube.allocation import AllocatedResult, Allocation
from vgpu_kube.device_config import DeviceConfig, read_configs
from vgpu_kube.documents import JsonObject
from vgpu_state.claims import ClaimRecord, ClaimState, ComputePolicy, Consumed, PreparedGpu, PreparedMig
from vgpu_state.container_abi import CompatibilityMode
from vgpu_state.errors import MalformedInput, PreconditionFailed
from vgpu_state.ids import DeviceName, GpuUuid, MigUuid, Nonce, PoolName, RequestName, ShareId
from vgpu_testkit.dra.values import (
    BOOT_ID,
    CLAIM,
    GIB,
    INVENTORY,
    MIG,
    MIG_INVENTORY,
    RECORD,
    SERVER,
    SLICE,
    TRAINER,
    WHOLE,
    gpu_uuid,
    h100,
)
from vgpu_testkit.messages import Mentions

WHO = "claim research/two-workers (3f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10)"

FIRST = AllocatedResult(
    request=TRAINER.request,
    pool=TRAINER.pool,
    device=TRAINER.device,
    share_id=TRAINER.share_id,
    cores_percent=50,
    memory_bytes=42949672960,
)
SECOND = AllocatedResult(
    request=SERVER.request,
    pool=SERVER.pool,
    device=SERVER.device,
    share_id=SERVER.share_id,
    cores_percent=20,
    memory_bytes=8589934592,
)

GPU = AllocatedResult(
    request=WHOLE.request,
    pool=WHOLE.pool,
    device=WHOLE.device,
    share_id=WHOLE.share_id,
    cores_percent=None,
    memory_bytes=None,
)
MIG_DEVICE = replace(GPU, request=SLICE.request, device=SLICE.device)


RATIOS = Ratios()


def minting() -> Callable[[], Nonce]:
    numbers = count(1)
    return lambda: Nonce(f"{next(numbers):032x}")


def plan(
    *results: AllocatedResult,
    existing: ClaimRecord | None = None,
    inventory: Inventory = INVENTORY,
    ratios: Ratios = RATIOS,
    **of_claim: Any,
) -> ClaimRecord:
    return prepare.plan_prepare(
        Allocation(claim=CLAIM, results=results, **of_claim),
        existing=existing,
        node=NodeSnapshot(inventory=inventory, ratios=ratios, boot_id=BOOT_ID),
        mint=minting(),
    )


def test_new_claim_starts_with_a_nonce_per_result() -> None:
    record = plan(FIRST, SECOND)

    assert (record.claim, record.boot_id, record.state, record.mode) == (CLAIM, BOOT_ID, ClaimState.STARTED, "lazy")
    assert [r.grant.nonce for r in record.vgpus] == ["0" * 31 + "1", "0" * 31 + "2"]
    assert [replace(r, grant=e.grant) for r, e in zip(record.vgpus, (TRAINER, SERVER), strict=True)] == [TRAINER, SERVER]
    assert [r.grant.key for r in record.vgpus] == ["4e2893ec0fa33030", "a8de55c43130f206"]


def test_a_node_without_shares_gives_no_new_ones_and_keeps_those_that_it_gave() -> None:
    node = NodeSnapshot(inventory=INVENTORY, ratios=RATIOS, boot_id=BOOT_ID, has_shares=False)
    allocation = Allocation(claim=CLAIM, results=(FIRST, SECOND))

    with pytest.raises(PreconditionFailed, match="no longer publishes shares"):
        prepare.plan_prepare(allocation, existing=None, node=node, mint=minting())

    assert prepare.plan_prepare(allocation, existing=RECORD, node=node, mint=minting()) == RECORD


def test_completed_claim_is_prepared_and_else_the_same() -> None:
    started = replace(RECORD, state=ClaimState.STARTED)

    assert prepare.completed(started) == RECORD
    assert prepare.completed(RECORD) is RECORD


def test_prepared_claim_stays_as_it_is_when_repeated() -> None:
    assert plan(FIRST, SECOND, existing=RECORD) is RECORD


REPLACED = replace(INVENTORY, gpus=(*INVENTORY.gpus[:5], replace(h100(9), index=5, minor=5), *INVENTORY.gpus[6:]))
SWAPPED = replace(INVENTORY, gpus=tuple(replace(g, minor={1: 5, 5: 1}.get(g.minor, g.minor)) for g in INVENTORY.gpus))


@pytest.mark.parametrize(("inventory", "gpus"), [(REPLACED, [gpu_uuid(9), gpu_uuid(1)]), (SWAPPED, [gpu_uuid(1), gpu_uuid(5)])])
def test_after_a_reboot_a_claim_is_prepared_again_with_the_current_gpus_of_its_devices(
    inventory: Inventory, gpus: list[GpuUuid]
) -> None:
    record = plan(FIRST, SECOND, existing=replace(RECORD, is_stale=True), inventory=inventory, is_being_deleted=True)

    assert (record.state, record.is_stale) == (ClaimState.STARTED, False)
    assert [r.device for r in record.results] == ["vgpu-5", "vgpu-1"]
    assert [r.gpu_uuid for r in record.results] == gpus


def test_after_a_reboot_a_claim_that_fits_keeps_its_grants() -> None:
    assert plan(FIRST, SECOND, existing=replace(RECORD, is_stale=True)) == RECORD


def test_after_a_reboot_a_claim_is_prepared_again_if_the_process_tracking_mode_changed() -> None:
    node = NodeSnapshot(inventory=INVENTORY, ratios=RATIOS, boot_id=BOOT_ID, compatibility=CompatibilityMode.CGROUP_V2)
    allocation = Allocation(claim=CLAIM, results=(FIRST, SECOND))

    record = prepare.plan_prepare(allocation, existing=replace(RECORD, is_stale=True), node=node, mint=minting())

    assert (record.state, record.compatibility) == (ClaimState.STARTED, CompatibilityMode.CGROUP_V2)
    assert prepare.plan_prepare(allocation, existing=RECORD, node=node, mint=minting()) is RECORD


def test_recreated_mig_device_has_a_new_uuid_and_the_claim_keeps_its_placement() -> None:
    existing = plan(MIG_DEVICE, inventory=MIG_INVENTORY)
    anew = replace(MIG, uuid=MigUuid("MIG-99999999-7d0c-4d58-9c1a-000000000003"))
    gpu = replace(MIG_INVENTORY.gpus[3], mig_devices=(anew,))
    inventory = replace(MIG_INVENTORY, gpus=(*MIG_INVENTORY.gpus[:3], gpu, *MIG_INVENTORY.gpus[4:]))

    (result,) = plan(MIG_DEVICE, existing=replace(prepare.completed(existing), is_stale=True), inventory=inventory).results

    assert isinstance(result, PreparedMig)
    assert result.mig_uuid == anew.uuid


def test_interrupted_claim_goes_on_under_the_same_grants() -> None:
    started = replace(RECORD, state=ClaimState.STARTED)

    assert plan(FIRST, SECOND, existing=started) is started


def test_interrupted_claim_with_other_devices_is_prepared_from_scratch() -> None:
    started = replace(RECORD, state=ClaimState.STARTED)

    assert [r.device for r in plan(SECOND, existing=started).results] == ["vgpu-1"]


def test_prepared_claim_with_another_allocation_is_rejected() -> None:
    with pytest.raises(PreconditionFailed) as rejection:
        plan(FIRST, replace(SECOND, device=DeviceName("vgpu-2")), existing=RECORD)

    assert str(rejection.value) == Mentions(
        f"{WHO} is prepared with server=node-a/vgpu-1 (GPU {gpu_uuid(1)}, 20 cores, 8589934592 bytes",
        f"share {SERVER.share_id})",
        "now",
        f"server=node-a/vgpu-2 (GPU {gpu_uuid(2)}, 20 cores, 8589934592 bytes, share {SERVER.share_id})",
    )


@pytest.mark.parametrize(
    "changed", [replace(SECOND, cores_percent=21), replace(SECOND, memory_bytes=GIB), replace(SECOND, pool=PoolName("node-b"))]
)
def test_prepared_claim_with_other_shares_is_rejected(changed: AllocatedResult) -> None:
    with pytest.raises(PreconditionFailed, match="unprepared first"):
        plan(FIRST, changed, existing=RECORD)


def test_capacity_that_is_omitted_is_the_whole_device() -> None:
    (result,) = plan(replace(FIRST, cores_percent=None, memory_bytes=None)).vgpus

    assert result.consumed == Consumed(cores_percent=100, memory_bytes=85017493504)


def test_claim_that_an_earlier_version_prepared_with_less_than_the_least_share_stays_prepared() -> None:
    consumed = Consumed(cores_percent=0, memory_bytes=1 << 20)
    old = replace(RECORD, results=(replace(TRAINER, consumed=consumed),))
    given = replace(FIRST, cores_percent=0, memory_bytes=1 << 20, asked_cores=Decimal(0), asked_memory=Decimal(8192))

    assert plan(given, existing=old) is old


def test_device_is_known_by_minor_and_slot_by_uuid() -> None:
    inventory = replace(INVENTORY, gpus=(h100(0, minor=5), h100(1, minor=4)))

    (result,) = plan(FIRST, inventory=inventory).results

    assert (result.device, result.gpu_uuid) == ("vgpu-5", gpu_uuid(0))


def test_two_shares_of_one_device_are_two_results() -> None:
    other = replace(FIRST, share_id=ShareId("11111111-2222-4333-8444-555555555555"))

    assert len({r.grant.key for r in plan(FIRST, other).vgpus}) == 2


def test_whole_gpu_and_mig_device_are_prepared_without_a_grant() -> None:
    record = plan(GPU, MIG_DEVICE, replace(GPU, request=RequestName("probe"), has_admin_access=True), inventory=MIG_INVENTORY)

    assert record.results[:2] == (WHOLE, SLICE)
    assert isinstance(admin := record.results[2], PreparedGpu)
    assert admin.has_admin_access
    assert record.vgpus == ()


def test_claim_of_every_kind_stays_as_it_is_when_repeated() -> None:
    existing = plan(FIRST, GPU, MIG_DEVICE, inventory=MIG_INVENTORY)

    assert plan(FIRST, GPU, MIG_DEVICE, existing=existing, inventory=MIG_INVENTORY) is existing


def test_prepared_claim_whose_mig_device_was_recreated_is_rejected() -> None:
    """Under the same name stands another device: what the claim's containers have is gone."""
    existing = replace(RECORD, results=(replace(SLICE, mig_uuid=MigUuid(f"MIG-{CLAIM.uid}")),))

    with pytest.raises(PreconditionFailed, match="unprepared first"):
        plan(MIG_DEVICE, existing=existing, inventory=MIG_INVENTORY)


def test_policy_of_a_claim_is_in_its_record_and_stays_there() -> None:
    """What a container has must not change under it with an annotation."""
    record = plan(FIRST, policy=ComputePolicy.BALANCE)

    assert record.policy is ComputePolicy.BALANCE
    assert plan(FIRST, existing=record, policy=ComputePolicy.NONE) is record


def test_policy_does_not_matter_to_a_claim_without_shares() -> None:
    assert plan(GPU, policy=ComputePolicy.NONE).results == (WHOLE,)


def test_prepared_claim_that_is_being_deleted_is_there_for_its_pods() -> None:
    assert plan(FIRST, SECOND, existing=RECORD, is_being_deleted=True) is RECORD


def configs(parameters: dict[str, Any], *requests: str) -> tuple[DeviceConfig, ...]:
    whole = {"apiVersion": "resource.nvidia.com/v1beta1", **parameters}
    opaque = {"driver": "manager.nvidia.com", "parameters": whole}
    entry = {"source": "FromClaim", "requests": list(requests), "opaque": opaque}
    return read_configs([JsonObject(doc=entry, path="status.allocation.devices.config[0]")])[0]


CONFIG = "status.allocation.devices.config[0]"
TIME_SLICING = {"kind": "GpuConfig", "sharing": {"strategy": "TimeSlicing"}}


def test_configuration_that_requests_nothing_changes_nothing() -> None:
    assert plan(GPU, configs=configs({"kind": "GpuConfig"})) == plan(GPU)


def test_configuration_of_other_devices_is_nothing_to_a_claim() -> None:
    assert plan(GPU, configs=configs({"kind": "MigDeviceConfig", "sharing": {"strategy": "MPS"}})) == plan(GPU)


def test_admin_access_also_works_for_a_gpu_in_mig_mode() -> None:
    (result,) = plan(replace(GPU, device=DeviceName("gpu-3"), has_admin_access=True), inventory=MIG_INVENTORY).results

    assert result.gpu_uuid == gpu_uuid(3)


@pytest.mark.parametrize("stated", [FIRST, replace(FIRST, cores_percent=None, memory_bytes=None)])
def test_prepared_claim_is_unchanged_when_the_published_capacity_shrinks(stated: AllocatedResult) -> None:
    """Its pods run; a node that comes back with another ratio prepares them again."""
    before = plan(stated, ratios=Ratios(cores_percent=100, memory_percent=200))

    assert plan(stated, existing=before, ratios=Ratios(cores_percent=40, memory_percent=40)) is before


def test_prepared_share_on_a_gpu_that_has_entered_mig_mode_is_rejected() -> None:
    existing = plan(replace(FIRST, device=DeviceName("vgpu-3")))

    with pytest.raises(PreconditionFailed, match="MIG mode"):
        plan(replace(FIRST, device=DeviceName("vgpu-3")), existing=existing, inventory=MIG_INVENTORY)


def test_oversubscribed_share_may_have_more_memory_than_the_gpu_and_no_more_compute() -> None:
    ratios = Ratios(cores_percent=200, memory_percent=150)

    (result,) = plan(replace(FIRST, cores_percent=None, memory_bytes=None), ratios=ratios).vgpus
    with pytest.raises(MalformedInput, match="a share of vgpu-5 has at most 100 percent"):
        plan(replace(FIRST, cores_percent=101), ratios=ratios)

    assert result.consumed == Consumed(cores_percent=100, memory_bytes=127525715968)  # 121618 whole MiB of 121618.5


def test_share_of_a_partly_published_gpu_is_limited_by_the_ratio() -> None:
    ratios = Ratios(cores_percent=80, memory_percent=50)

    (result,) = plan(replace(FIRST, cores_percent=None, memory_bytes=None), ratios=ratios).vgpus
    with pytest.raises(MalformedInput, match=r"cores is 81; a share of vgpu-5 has at most 80 percent"):
        plan(replace(FIRST, cores_percent=81), ratios=ratios)

    assert result.consumed == Consumed(cores_percent=80, memory_bytes=42508222464)


@pytest.mark.parametrize(
    ("result", "inventory", "kind", "words"),
    [
        (
            replace(FIRST, device=DeviceName("vgpu-9")),
            replace(INVENTORY, gpus=INVENTORY.gpus[:2]),
            PreconditionFailed,
            Mentions(f"{WHO} request trainer: device vgpu-9", "not on this node", f"vgpu-0, vgpu-1; {RESCHEDULE_ADVICE}"),
        ),
        (
            FIRST,
            replace(INVENTORY, gpus=()),
            PreconditionFailed,
            Mentions(f"{WHO} request trainer: device vgpu-5", "not on this node", f"none; {RESCHEDULE_ADVICE}"),
        ),
        (
            replace(FIRST, device=DeviceName("gpu-5")),
            replace(INVENTORY, gpus=()),
            PreconditionFailed,
            Mentions(f"{WHO} request trainer: device gpu-5", "not on this node", f"none; {RESCHEDULE_ADVICE}"),
        ),
        (
            replace(MIG_DEVICE, device=DeviceName("gpu-3-mig-19-0-1")),
            replace(MIG_INVENTORY, gpus=MIG_INVENTORY.gpus[2:4]),
            PreconditionFailed,
            Mentions(
                f"{WHO} request tester: device gpu-3-mig-19-0-1",
                "not on this node",
                f"gpu-2, gpu-3, gpu-3-mig-19-2-1; {RESCHEDULE_ADVICE}",
            ),
        ),
        (
            replace(FIRST, device=DeviceName("vgpu-3")),
            MIG_INVENTORY,
            PreconditionFailed,
            Mentions(f"{WHO} request trainer: GPU {gpu_uuid(3)}", "MIG mode", RESCHEDULE_ADVICE),
        ),
        (
            replace(GPU, device=DeviceName("gpu-3")),
            MIG_INVENTORY,
            PreconditionFailed,
            Mentions(f"{WHO} request solver: GPU {gpu_uuid(3)}", "MIG mode", RESCHEDULE_ADVICE),
        ),
        (
            replace(MIG_DEVICE, has_admin_access=True),
            MIG_INVENTORY,
            PreconditionFailed,
            Mentions(f"{WHO} request tester: gpu-3-mig-19-2-1", "adminAccess", "the device admin"),
        ),
    ],
)
def test_share_that_the_node_cannot_provide_is_rejected(
    result: AllocatedResult, inventory: Inventory, kind: type[Exception], words: str
) -> None:
    with pytest.raises(kind) as rejection:
        plan(result, inventory=inventory)

    assert str(rejection.value) == words


def test_alternative_of_a_request_has_its_own_name_in_the_cdi_file() -> None:
    (result,) = plan(replace(FIRST, request=RequestName("trainer/large"))).results

    assert result.cdi_device == ("3f0c1f6e-8f0a-4f57-9d0e-6a6d1b2c7e10-trainer_large-vgpu-5-8a2d4a8e-0c1b-4a55-8f5e-0f5b7b1e2c01")
