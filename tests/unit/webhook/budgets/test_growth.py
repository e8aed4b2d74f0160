"""A workload is growing while it creates pods without a pause."""

from vgpu_kube.pods.workloads import Workload
from vgpu_webhook.budgets.policy.growth import Growth

_FLOW = Workload("argoproj.io", "Workflow", "flow")


def _growth(*times_s: float) -> Growth:
    growth = Growth()
    for now_s in times_s:
        growth.note_new_pod(_FLOW, now_s)
    return growth


def test_growth_ends_two_seconds_after_the_last_pod() -> None:
    assert [_growth(0, 1).find_growing(now_s) for now_s in (2.9, 3)] == [{_FLOW}, set()]


def test_growth_without_a_pause_ends_after_half_a_minute() -> None:
    assert [_growth(*range(30)).find_growing(now_s) for now_s in (29.9, 30)] == [{_FLOW}, set()]


def test_growth_begins_again_after_a_pause() -> None:
    assert _growth(0, 60).find_growing(61) == {_FLOW}
