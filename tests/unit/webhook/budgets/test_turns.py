"""Whose turn it is, and which new pods stay in their controller, without a cluster. The budget is 8."""

from functools import partial

import pytest

from vgpu_kube.budgets import Amount, GpuBudget
from vgpu_kube.pods.gangs import Gang, Gangs, Pod, Taken
from vgpu_kube.pods.workloads import Member, Workload
from vgpu_webhook.budgets.policy.backlog import select_admitted
from vgpu_webhook.budgets.policy.queue import Need, Queue, Room, WaitingPod

_BUDGET, _ONE = GpuBudget(namespace="lab", cores_percent=8), Amount(cores_percent=1)
_TRAIN, _DB = Workload("kubeflow.org", "PyTorchJob", "train"), Workload("apps", "StatefulSet", "db")


def _pod(name: str, size: int = 1, *, priority: int = 0, member: Member | None = None) -> WaitingPod:
    """Pods are as old as their names are in the alphabet."""
    templates, common = (str(size),), {"was_gated": False, "claims": frozenset[str](), "unresolved": frozenset({"gpu"})}
    need, rank = Need(templates, is_gated=False, group=""), (-priority, name, name)
    return WaitingPod(uid=name, name=name, version=1, member=member, templates=templates, rank=rank, need=need, **common)


def _room(used: int, *, now_s: float = 0, gang: Gang | None = None) -> Room:
    """Returns a room in which `_TRAIN` has started if there is a `gang`."""
    taken, started = Taken(_ONE.times(used), Amount()), {"started": _TRAIN} if gang else {}
    return Room(
        budget=_BUDGET,
        now_s=now_s,
        used=taken.total,
        holders=(),
        amount_of=lambda need: _ONE.times(int(need.templates[0])),
        has_claims=lambda _: False,
        job_of=lambda _: None,
        read_gangs=partial(Gangs, _BUDGET, taken, started, read_gang=lambda _: gang, growing=frozenset()),
        is_settled=True,
    )


def _queue(*pods: WaitingPod) -> Queue:
    queue = Queue()
    for pod in pods:
        queue.put(pod)
    return queue


def test_freed_room_goes_to_the_pods_that_fit_by_priority_and_age() -> None:
    queue = _queue(_pod("a", 3), _pod("b"), _pod("c"), _pod("d", priority=5))
    assert queue.advance(_room(8)) == []

    assert [pod.name for pod in queue.advance(_room(6))] == ["d", "b"]


def test_unused_turn_holds_room_for_15_seconds() -> None:
    old, young = _pod("a", 2), _pod("b")
    queue = _queue(old, young)
    queue.advance(_room(6))
    assert queue.find_obstacle(young, _room(6)) == old

    queue.advance(_room(6, now_s=15))

    assert queue.find_obstacle(young, _room(6)) is None


@pytest.mark.parametrize(("used", "lost", "is_idle"), [(7, 1, True), (7, 0, False), (8, 1, False)])
def test_room_is_idle_only_if_a_pod_that_fits_waits_for_a_gang(used: int, lost: int, is_idle: bool) -> None:
    gang = Gang(started=[Pod("", _ONE)], waiting=(), stated={"": 2}, lost=_ONE.times(lost))

    assert _queue(_pod("a")).leaves_room_idle(_room(used, gang=gang)) is is_idle


@pytest.mark.parametrize(
    ("member", "admitted"),
    [
        (Member(Workload("apps", "ReplicaSet", "web")), 8),
        (Member(_DB, number=1, controller=_DB), 8),
        (Member(Workload("argoproj.io", "Workflow", "flow")), 9),
    ],
    ids=["no gang", "stated size", "unstated size"],
)
def test_waiting_pods_exceed_the_budget_only_if_nothing_else_shows_the_size(member: Member, admitted: int) -> None:
    pods = [_pod(f"{number:02}", member=member) for number in range(20)]

    assert len(select_admitted(pods, Queue(), _room(8), ())) == admitted
