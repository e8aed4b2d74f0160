"""The compute policy that Prepare records for the claim of a container without cores."""

from dataclasses import replace
from typing import Any

import pytest

from vgpu_dra.claims.policy import prepare
from vgpu_dra.settings import Ratios
from vgpu_kube.allocation import Allocation
from vgpu_state.claims import ClaimRecord, ComputePolicy
from vgpu_state.errors import PreconditionFailed
from vgpu_state.ids import Nonce
from vgpu_testkit.dra.tree import allocated
from vgpu_testkit.dra.values import BOOT_ID, CLAIM, INVENTORY, TRAINER

MARKED = Allocation(claim=CLAIM, results=(allocated(TRAINER),), policy=ComputePolicy.BALANCE, has_omitted_cores=True)


def plan(allocation: Allocation, existing: ClaimRecord | None = None, **settings: Any) -> ClaimRecord:
    node = prepare.NodeSnapshot(inventory=INVENTORY, ratios=Ratios(), boot_id=BOOT_ID, **settings)
    return prepare.completed(prepare.plan_prepare(allocation, existing=existing, node=node, mint=lambda: Nonce("0" * 32)))


def test_marked_claim_has_no_limit_and_keeps_its_reservation() -> None:
    record = plan(MARKED)

    assert (record.policy, record.vgpus[0].consumed.cores_percent) == (ComputePolicy.NONE, 50)


def test_mark_does_not_lift_a_fixed_limit() -> None:
    assert plan(replace(MARKED, policy=ComputePolicy.FIXED)).policy is ComputePolicy.FIXED


@pytest.mark.parametrize(
    ("policy", "allowed"),
    [(ComputePolicy.BALANCE, (ComputePolicy.FIXED,)), (ComputePolicy.NONE, (ComputePolicy.FIXED, ComputePolicy.BALANCE))],
)
def test_mark_does_not_admit_a_policy_that_the_node_rejects(policy: ComputePolicy, allowed: tuple[ComputePolicy, ...]) -> None:
    with pytest.raises(PreconditionFailed, match=f"has the compute policy {policy}, but this node allows only .*; set cores"):
        plan(replace(MARKED, policy=policy), compute_policies=allowed)


@pytest.mark.parametrize("is_stale", [False, True])
@pytest.mark.parametrize(("throttled_before", "kept"), [(True, ComputePolicy.BALANCE), (False, ComputePolicy.NONE)])
def test_prepared_claim_keeps_its_policy_when_the_switch_changes(
    throttled_before: bool, kept: ComputePolicy, is_stale: bool
) -> None:
    existing = replace(plan(MARKED, throttles_without_cores=throttled_before), is_stale=is_stale)

    assert plan(MARKED, existing, throttles_without_cores=not throttled_before).policy is kept
