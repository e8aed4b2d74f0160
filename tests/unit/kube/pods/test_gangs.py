"""The rule for gangs, without a cluster. The budget is 8, and each workload is written as (started, stated, size of a pod)."""

import pytest

from vgpu_kube.budgets import Amount, GpuBudget
from vgpu_kube.pods.gangs import Gang, Gangs, Pod, Taken
from vgpu_kube.pods.workloads import Workload

_A, _B = Workload("batch", "Job", "a"), Workload("batch", "Job", "b")
_DB, _CACHE = Workload("apps", "StatefulSet", "db"), Workload("apps", "StatefulSet", "cache")
_WEB, _LLM = Workload("apps", "ReplicaSet", "web"), Workload("leaderworkerset.x-k8s.io", "LeaderWorkerSet", "llm")
_ONE = Amount(cores_percent=1)


def _gangs(
    workloads: dict[Workload, tuple[int, int, int]], *, other: int = 0, lost: int = 0, growing: tuple[Workload, ...] = ()
) -> Gangs:
    """Returns the gangs beside pods without a workload that take `other`. `_A` has just `lost` that much."""

    def read_gang(workload: Workload) -> Gang | None:
        started, stated, size = workloads[workload]
        pods = [Pod("", _ONE.times(size))] * started
        gang = Gang(started=pods, waiting=(), stated={"": stated}, lost=_ONE.times(lost if workload == _A else 0))
        return gang if workload.can_be_gang else None

    held = {workload: started * size for workload, (started, _, size) in workloads.items()}
    by_services = sum(amount for workload, amount in held.items() if workload.is_service)
    taken = Taken(_ONE.times(sum(held.values()) + other), _ONE.times(by_services))
    started = {workload.name: workload for workload, amount in held.items() if amount}
    return Gangs(GpuBudget(namespace="lab", cores_percent=8), taken, started, read_gang=read_gang, growing=frozenset(growing))


@pytest.mark.parametrize(("pods", "rival"), [(3, None), (4, _A), (8, _A), (9, None)])
def test_gang_waits_for_a_split_one_unless_it_fits_whole_or_exceeds_the_budget(pods: int, rival: Workload | None) -> None:
    gangs = _gangs({_A: (1, 2, 4), _B: (0, pods, 1)}, other=1)

    assert gangs.find_rival(_B, "new", _ONE) == rival


def test_first_gang_may_be_split() -> None:
    assert _gangs({_B: (0, 8, 1)}, other=4).find_rival(_B, "new", _ONE) is None


def test_single_pod_waits_if_it_would_split_a_second_gang() -> None:
    gangs = _gangs({_A: (1, 8, 1), _B: (1, 7, 1)})

    assert gangs.find_rival(None, "new", _ONE) == _A


def test_gangs_that_are_both_split_already_go_on() -> None:
    assert _gangs({_A: (3, 8, 1), _B: (3, 8, 1)}).find_rival(_B, "new", _ONE) is None


@pytest.mark.parametrize(("holder", "rival"), [(_WEB, None), (_CACHE, None), (_LLM, _DB), (_A, _DB)])
def test_gang_that_cannot_fit_beside_a_service_holds_up_no_other(holder: Workload, rival: Workload | None) -> None:
    gangs = _gangs({holder: (1, 1, 1), _DB: (1, 2, 4), _B: (0, 4, 1)}, other=1)

    assert gangs.find_rival(_B, "new", _ONE) == rival


def test_stateful_set_is_not_stuck_beside_its_own_pods() -> None:
    assert _gangs({_DB: (1, 2, 4), _B: (0, 4, 1)}, other=1).find_rival(_B, "new", _ONE) == _DB


@pytest.mark.parametrize(("started", "stated", "rival"), [(0, 4, None), (0, 6, _A), (1, 5, _A)])
def test_stuck_gang_leaves_another_the_room_that_it_needs(started: int, stated: int, rival: Workload | None) -> None:
    gangs = _gangs({_WEB: (2, 2, 1), _A: (1, stated, 1), _B: (started, 7, 1)})

    assert gangs.find_rival(_B, "new", _ONE) == rival


def test_two_stateful_sets_do_not_make_each_other_stuck() -> None:
    assert _gangs({_DB: (1, 8, 1), _CACHE: (0, 8, 1)}).find_rival(_CACHE, "new", _ONE) == _DB


@pytest.mark.parametrize(("first", "rival"), [((1, 8, 1), _A), ((1, 2, 4), None)])
def test_stuck_gang_waits_for_an_earlier_one_only_while_that_can_use_the_room(
    first: tuple[int, int, int], rival: Workload | None
) -> None:
    assert _gangs({_WEB: (1, 1, 1), _A: first, _B: (0, 8, 1)}).find_rival(_B, "new", _ONE) == rival


@pytest.mark.parametrize("service", [0, 1], ids=["completable", "stuck"])
def test_planned_start_counts_for_later_pods(service: int) -> None:
    gangs = _gangs({_WEB: (service, 1, 1), _A: (0, 8, 1), _B: (0, 8, 1)})
    assert gangs.find_rival(_B, "second", _ONE) is None

    gangs.start(_A, "first", _ONE)

    assert gangs.find_rival(_B, "second", _ONE) == _A


def test_growing_gang_counts_as_split() -> None:
    assert _gangs({_A: (1, 1, 1), _B: (0, 8, 1)}, growing=(_A,)).find_rival(_B, "new", _ONE) == _A


@pytest.mark.parametrize(("lost", "rival"), [(1, _A), (0, None)])
def test_lost_room_is_kept_for_the_replacement(lost: int, rival: Workload | None) -> None:
    assert _gangs({_A: (7, 8, 1)}, lost=lost).find_rival(None, "new", _ONE) == rival
