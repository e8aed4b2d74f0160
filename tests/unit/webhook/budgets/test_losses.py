"""The room that a workload has released counts as lost until it takes it again, or for half a minute."""

from vgpu_kube.budgets import Amount
from vgpu_kube.pods.workloads import Workload
from vgpu_webhook.budgets.policy.losses import Losses

_JOB, _ONE = Workload("batch", "Job", "train"), Amount(cores_percent=1)


def _losses(*times_s: float) -> Losses:
    losses = Losses()
    for now_s in times_s:
        losses.note_release(_JOB, _ONE, now_s)
    return losses


def test_losses_add_up_and_expire_half_a_minute_after_the_last() -> None:
    assert [_losses(0, 20).find_lost(now_s) for now_s in (49, 50)] == [{_JOB: Amount(cores_percent=2)}, {}]


def test_expired_loss_is_not_added_to_a_new_one() -> None:
    assert _losses(0, 30).find_lost(31) == {_JOB: _ONE}


def test_allocation_ends_a_loss() -> None:
    losses = _losses(0)

    losses.note_allocation(_JOB, Amount(cores_percent=2))

    assert losses.find_lost(1) == {}
