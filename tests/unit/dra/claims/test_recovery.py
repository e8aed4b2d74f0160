"""What a dead predecessor's tree means."""

from dataclasses import replace

from vgpu_dra.claims.policy.recovery import ClaimOnDisk, RecoveryPlan, plan_recovery
from vgpu_state.claims import Binding, ClaimRecord, ClaimState
from vgpu_state.ids import ClaimUid, PartitionName
from vgpu_testkit.dra.values import BINDING, BOOT_ID, CLAIM_UID, EAGER_RECORD, PARTITION, RECORD

OTHER = PartitionName("11111111-2222-4333-8444-555555555555_train")
NEXT_BOOT = "99999999-3c57-4c0f-8a0b-0d6a3d1f7b21"


def recover(
    record: ClaimRecord | str | None, bindings: dict[PartitionName, Binding | str] | None = None, *, boot_id: str = BOOT_ID
) -> RecoveryPlan:
    found = {CLAIM_UID: ClaimOnDisk(record=record, bindings=bindings or {})}
    return plan_recovery(found, boot_id=boot_id, has_rebooted=boot_id != BOOT_ID)


def test_prepared_claim_of_this_boot_is_kept_with_its_bindings() -> None:
    plan = recover(RECORD, {PARTITION: BINDING})

    assert plan.kept == {CLAIM_UID: RECORD}
    assert plan.bindings == {CLAIM_UID: {PARTITION: BINDING}}
    assert (plan.renewed, plan.quarantined, plan.undone, plan.discarded) == ({}, {}, (), ())


def test_claim_with_an_unusable_binding_is_quarantined_and_its_directories_stay() -> None:
    """A newer version may have written it, and a container may have the directory mounted."""
    plan = recover(RECORD, {PARTITION: BINDING, OTHER: "binding.json: schema 2 is newer than 1"})

    assert plan.quarantined == {CLAIM_UID: f"partition {OTHER}: binding.json: schema 2 is newer than 1"}
    assert (plan.kept, plan.discarded, plan.undone) == ({}, (), ())


def test_claim_of_another_boot_is_renewed_as_stale_and_without_its_bindings() -> None:
    plan = recover(RECORD, {PARTITION: BINDING, OTHER: "binding.json: torn"}, boot_id=NEXT_BOOT)

    assert plan.renewed == {CLAIM_UID: replace(RECORD, boot_id=NEXT_BOOT, is_stale=True)}
    assert plan.discarded == ((CLAIM_UID, PARTITION), (CLAIM_UID, OTHER))
    assert (plan.kept, plan.bindings, plan.quarantined) == ({}, {}, {})


def test_interrupted_prepare_is_undone() -> None:
    assert recover(replace(RECORD, state=ClaimState.STARTED)).undone == (CLAIM_UID,)


def test_directory_without_a_record_is_undone() -> None:
    assert recover(None).undone == (CLAIM_UID,)


def test_unusable_record_is_quarantined_and_its_directories_stay() -> None:
    plan = recover("claim record is corrupt: torn", {PARTITION: BINDING, OTHER: "it has no binding.json"})

    assert plan.quarantined == {CLAIM_UID: "claim record is corrupt: torn"}
    assert (plan.kept, plan.undone, plan.discarded) == ({}, (), ())


def test_claim_with_an_unusable_record_is_undone_after_a_reboot() -> None:
    """A power cut may have corrupted the record, and no container uses the claim."""
    plan = recover("claim record is corrupt: torn", {PARTITION: "binding.json: torn"}, boot_id=NEXT_BOOT)

    assert (plan.undone, plan.quarantined) == ((CLAIM_UID,), {})


def test_record_of_another_claim_is_quarantined() -> None:
    uid = ClaimUid("11111111-2222-4333-8444-555555555555")

    plan = plan_recovery({uid: ClaimOnDisk(record=RECORD, bindings={})}, boot_id=BOOT_ID, has_rebooted=False)

    assert plan.quarantined == {uid: f"claim.json is the record of claim {CLAIM_UID}"}


def test_one_bad_claim_does_not_touch_the_others() -> None:
    uid = ClaimUid("11111111-2222-4333-8444-555555555555")

    plan = plan_recovery(
        {
            uid: ClaimOnDisk(record="claim record is corrupt: torn", bindings={}),
            CLAIM_UID: ClaimOnDisk(record=RECORD, bindings={PARTITION: BINDING}),
        },
        boot_id=BOOT_ID,
        has_rebooted=False,
    )

    assert (list(plan.kept), list(plan.quarantined)) == ([CLAIM_UID], [uid])


def test_claim_with_an_unusable_binding_does_not_hide_the_next_claim() -> None:
    uid = ClaimUid("11111111-2222-4333-8444-555555555555")
    broken = ClaimOnDisk(record=replace(RECORD, claim=replace(RECORD.claim, uid=uid)), bindings={OTHER: "binding.json: torn"})

    plan = plan_recovery({uid: broken, CLAIM_UID: ClaimOnDisk(record=RECORD, bindings={})}, boot_id=BOOT_ID, has_rebooted=False)

    assert (list(plan.kept), list(plan.quarantined)) == ([CLAIM_UID], [uid])


def test_eager_partition_with_an_unusable_binding_is_not_taken_for_vacant() -> None:
    name = EAGER_RECORD.eager_partitions[0].name

    assert recover(EAGER_RECORD, {name: "binding.json: torn"}).quarantined == {CLAIM_UID: f"partition {name}: binding.json: torn"}
