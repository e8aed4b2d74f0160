"""Workloads of every kind share a budget of 80 GiB, under a model of Kubernetes' controllers and two replicas with late watches.

`VGPU_BUDGET_SEEDS=100` runs more random mixes.
"""

import asyncio
import os
import random
from collections.abc import AsyncIterator, Iterator, Sequence
from copy import deepcopy
from itertools import pairwise
from math import inf

import pytest

from vgpu_kube.connection import KubeApi
from vgpu_testkit.webhook.bench import Bench, Link
from vgpu_testkit.webhook.budgets import start_retrying_replica
from vgpu_testkit.webhook.controllers.control_plane import ControlPlane, QuotaControlPlane, Workload
from vgpu_testkit.webhook.queues import budget_namespace
from vgpu_webhook.budgets.service import Budgets

# In seed 11, the gangs with a turn exceed the budget together with a claim that is not stored yet.
# In seed 23, a workload that is larger than the budget shrinks until it counts as a gang.
_SEEDS = sorted({11, 23, *range(int(os.environ.get("VGPU_BUDGET_SEEDS", "3")))})
_MORE_SEEDS = range(int(os.environ.get("VGPU_BUDGET_SEEDS", "6")))  # for the smaller mixes
_FEW_SEEDS = range(int(os.environ.get("VGPU_BUDGET_SEEDS", "2")))  # for the mixes that take an hour
_LAGS_S = (0.02, 0.4)
_HOUR_S = 3600


async def _start(
    bench: Bench, dice: random.Random, lags_s: tuple[float, float] = _LAGS_S, *, replicas_on: Bench | None = None
) -> ControlPlane:
    bench.server.put("namespaces", budget_namespace(80))
    control_plane = ControlPlane(bench, dice, await _start_replicas(replicas_on or bench, dice, lags_s))
    await control_plane.start()
    await bench.time.advance(2)
    return control_plane


async def _start_replicas(bench: Bench, dice: random.Random, lags_s: tuple[float, float]) -> list[Budgets]:
    return [await start_retrying_replica(bench, KubeApi(Link(bench, dice, lag_s).connect)) for lag_s in lags_s]


def _blocker(run_s: float) -> tuple[float, Workload]:
    return 0, Workload(name="blocker", kind="", pods=1, gib=80, run_s=run_s)


def _draw_mix(dice: random.Random) -> Iterator[tuple[float, Workload]]:
    """Workloads of every kind arrive, mostly while the budget is full."""
    yield _blocker(10)
    for number in range(14):
        kind, is_gang = dice.choice([("Job", True)] * 4 + [("Job", False), ("ReplicaSet", False), ("", False)])
        delay_s = dice.choice([2, dice.uniform(2, 60), 200])
        if number < 3:
            kind, is_gang, delay_s = "Operator", number > 0, dice.uniform(2, 5)
        gib = dice.choice([10, 10, 20, 30])
        pods = dice.randint(2, 80 // gib) if is_gang else dice.randint(1, 100 // gib)
        shape = {"pods": pods, "gib": gib, "priority": dice.choice([0, 0, 5, 9]), "run_s": dice.uniform(1, 8)}
        yield delay_s, Workload(name=f"w{number:02}", kind=kind, is_gang=is_gang, **shape)


def _draw_rush(dice: random.Random) -> Iterator[tuple[float, Workload]]:
    """Gangs arrive together in a free budget, so their claims are validated in batches."""
    for number in range(5):
        gib = dice.choice([10, 10, 20])
        shape = {"pods": dice.randint(50 // gib, 80 // gib), "gib": gib, "priority": dice.choice([0, 0, 5])}
        kind, pause_s = dice.choice(["Operator", "Operator", "Job"]), dice.uniform(0, 1)
        yield dice.uniform(0, 0.2), Workload(name=f"w{number}", kind=kind, is_gang=True, pause_s=pause_s, **shape)
    yield 100, Workload(name="whole", kind="", pods=1, gib=80)


@pytest.mark.parametrize("draw", [_draw_mix, _draw_rush])
@pytest.mark.parametrize("seed", _SEEDS)
async def test_every_workload_finishes_and_the_budget_is_never_exceeded(bench: Bench, seed: int, draw) -> None:
    dice = random.Random(seed)
    control_plane = await _start(bench, dice)

    assert await control_plane.run(list(draw(dice)), within_s=900) == []
    assert control_plane.peak_gib == 80


def _draw_services(dice: random.Random, pods: int, *, until_s: float) -> Iterator[tuple[float, Workload]]:
    """That many pods never end."""
    kind = dice.choice(["ReplicaSet", "StatefulSet", "Group", ""])
    yield dice.uniform(0, until_s), Workload(name="service", kind=kind, pods=pods, run_s=inf)


def _draw_gangs(dice: random.Random, room: int, *, from_s: float, count: int = 3) -> Iterator[tuple[float, Workload]]:
    """Gangs arrive together. Each fits into the room for that many pods, but no two do. Only a stated size allows long pauses."""
    for number in range(count):
        kind = dice.choice(["Job", "StatefulSet", "JobSet", "Group", "Operator"])
        shape = {"pods": dice.randint(room // 2 + 1, room), "priority": dice.choice([0, 0, 5]), "gate_s": dice.choice([0, 0, 5])}
        pause_s = dice.uniform(0, 1) if kind == "Operator" else dice.choice([0, 4])
        pause_s = 0 if kind == "StatefulSet" else pause_s  # It would be `OrderedReady`, which no gang can be.
        yield from_s + dice.uniform(0, 0.2), Workload(name=f"gang{number}", kind=kind, is_gang=True, pause_s=pause_s, **shape)


def _draw_gangs_beside_services(dice: random.Random) -> Iterator[tuple[float, Workload]]:
    yield from _draw_services(dice, pods := dice.randint(1, 4), until_s=dice.choice([0, 20]))
    yield from _draw_gangs(dice, 8 - pods, from_s=10)


def _draw_sweeps(dice: random.Random) -> Iterator[tuple[float, Workload]]:
    """Two workloads that are no gangs fit into the budget, but not beside the services. One of them runs in batches."""
    yield from _draw_services(dice, pods := dice.randint(1, 4), until_s=0)
    kind, gate_s = dice.choice(["Job", "JobSet", "Operator"]), dice.choice([0, 0, 5])
    yield 10, Workload(name="sweep", kind=kind, pods=dice.randint(9 - pods, 8), gate_s=gate_s)
    yield dice.uniform(5, 15), Workload(name="batches", kind="Job", pods=10, parallelism=dice.randint(2, 8))
    yield from _draw_gangs(dice, 8 - pods, from_s=dice.choice([5, 10, 15]), count=2)


def _draw_eviction(dice: random.Random) -> Iterator[tuple[float, Workload]]:
    """A running gang loses a pod while others wait. If it states its size, so can a service, which never returns room."""
    kind, pods = dice.choice(["Job", "StatefulSet", "JobSet", "Group", "Operator"]), dice.randint(5, 8)
    yield 0, Workload(name="first", kind=kind, pods=pods, is_gang=True, replace_s=dice.choice([0, 1, 10, 20]))
    if kind != "Operator" and dice.random() < 0.5:
        yield 10, Workload(name="service", kind="ReplicaSet", pods=9 - pods, priority=dice.choice([0, 5]), run_s=inf)
    else:
        yield from _draw_gangs(dice, 8, from_s=10, count=2)


@pytest.mark.parametrize("draw", [_draw_gangs_beside_services, _draw_sweeps, _draw_eviction])
@pytest.mark.parametrize("seed", _MORE_SEEDS)
async def test_every_workload_finishes_that_can_run_beside_the_pods_that_never_end(bench: Bench, seed: int, draw) -> None:
    """No ResourceQuota of the same size can finish more, in whichever order it admits the pods."""
    dice = random.Random(seed)
    control_plane = await _start(bench, dice)

    assert await control_plane.run(list(draw(dice)), within_s=400) == []
    assert control_plane.peak_gib <= 80


@pytest.mark.parametrize("seed", _MORE_SEEDS)
async def test_gangs_finish_beside_services_although_both_replicas_restart(bench: Bench, seed: int) -> None:
    dice, old = random.Random(seed), bench.branch()
    control_plane = await _start(bench, dice, replicas_on=old)
    running = asyncio.create_task(control_plane.run(list(_draw_gangs_beside_services(dice)), within_s=400))

    await bench.time.advance(dice.uniform(10, 25))
    control_plane.replicas = await _start_replicas(bench, dice, _LAGS_S)
    await old.close()

    assert await running == []
    assert control_plane.peak_gib <= 80


@pytest.mark.parametrize(("pods", "pause_s", "whole"), [(2, 0, 4), (2, 4, 4), (3, 4, 2), (4, 0, 2)])
async def test_as_many_serving_groups_are_whole_as_fit(bench: Bench, pods: int, pause_s: float, whole: int) -> None:
    control_plane = await _start(bench, random.Random(0))
    groups = [Workload(name=f"g{number}", kind="Group", pods=pods, run_s=inf, pause_s=pause_s) for number in range(8)]

    assert len(await control_plane.run([(0, group) for group in groups], within_s=25)) == 8 - whole


def _service(pods: int) -> tuple[float, Workload]:
    return 0, Workload(name="service", kind="ReplicaSet", pods=pods, run_s=inf)


def _draw_unready(dice: random.Random) -> tuple[list[tuple[float, Workload]], int]:
    """Like the next two, it returns workloads that never finish, and for how many pods of 10 GiB they leave room."""
    unready = Workload(name="unready", kind="StatefulSet", pods=dice.randint(4, 5), pause_s=inf, run_s=inf)
    return [_service(pods := dice.randint(2, 3)), (5, unready)], 7 - pods


def _draw_oversized(dice: random.Random) -> tuple[list[tuple[float, Workload]], int]:
    pods, gib = dice.choice([(1, 40), (2, 40), (3, 30)])
    kind, is_gang, run_s = dice.choice([("StatefulSet", False, inf), ("StatefulSet", False, inf), ("Job", True, 5)])
    oversized = Workload(name="oversized", kind=kind, pods=2, gib=gib, is_gang=is_gang, run_s=run_s)
    return [_service(pods), (5, oversized)], 8 - pods - gib // 10


def _draw_failed_indexes(dice: random.Random) -> tuple[list[tuple[float, Workload]], int]:
    failing = dice.randint(2, 4)
    return [_service(1), (5, Workload(name="failed", kind="Job", pods=7, failing=failing, run_s=inf))], failing


def _draw_work(dice: random.Random, room: int) -> Iterator[tuple[float, Workload]]:
    """Sweeps and workflows that need more than the room, and gangs that fit it. The pods of one gang run for an hour."""
    yield 20, Workload(name="sweep", kind="Job", pods=room + 1, priority=dice.choice([0, 5]))
    yield dice.uniform(20, 30), Workload(name="workflow", kind="Workflow", pods=dice.choice([room + 1, 9]))
    for number, run_s in enumerate(dice.sample([5, _HOUR_S], 2)):
        shape = {"pods": room - number, "priority": dice.choice([0, 5]), "run_s": run_s}
        yield dice.uniform(20, 30), Workload(name=f"gang{number}", kind="Job", is_gang=True, **shape)


@pytest.fixture
async def quota(bench: Bench) -> AsyncIterator[ControlPlane]:
    """Another cluster, with a ResourceQuota of the budget's size."""
    other = Bench(bench.time)
    control_plane = QuotaControlPlane(other, random.Random(0), 80)
    await control_plane.start()
    yield control_plane
    await other.close()


async def _run_in_both(
    budget: ControlPlane, quota: ControlPlane, submissions: Sequence[tuple[float, Workload]], *, within_s: float
) -> tuple[list[str], list[str]]:
    """Returns what has not finished under the budget, and under the ResourceQuota."""
    return await asyncio.gather(budget.run(submissions, within_s=within_s), quota.run(deepcopy(submissions), within_s=within_s))


@pytest.mark.parametrize("draw", [_draw_unready, _draw_oversized, _draw_failed_indexes])
@pytest.mark.parametrize("seed", _FEW_SEEDS)
async def test_what_finishes_under_a_resource_quota_finishes_beside_a_workload_that_is_never_completed(
    bench: Bench, quota: ControlPlane, seed: int, draw
) -> None:
    dice = random.Random(seed)
    lasting, room = draw(dice)
    budget, submissions = await _start(bench, dice), [*lasting, *_draw_work(dice, room)]

    under_budget, under_quota = await _run_in_both(budget, quota, submissions, within_s=_HOUR_S + 300)

    assert set(under_budget) <= set(under_quota)
    assert set(under_budget) <= {workload.name for _, workload in lasting}  # The quota can also leave the gangs in a deadlock.
    assert budget.peak_gib == 80


async def test_gangs_wait_an_hour_for_room_without_the_deadlock_of_a_resource_quota(bench: Bench, quota: ControlPlane) -> None:
    submissions = [
        (0, Workload(name="long", kind="Job", pods=1, gib=30, run_s=_HOUR_S)),
        (5, Workload(name="large", kind="Job", pods=2, gib=40, is_gang=True)),
        (10, Workload(name="small", kind="Job", pods=8, is_gang=True)),
    ]

    unfinished = await _run_in_both(await _start(bench, random.Random(0)), quota, submissions, within_s=_HOUR_S + 100)

    assert unfinished == [[], ["large", "small"]]


async def test_stateful_set_that_lacks_the_room_of_an_endless_job_holds_up_what_does_not_fit_whole(
    bench: Bench, quota: ControlPlane
) -> None:
    """This is the one case in which a ResourceQuota finishes more. Nothing tells that the Job never ends."""
    submissions = [
        (0, Workload(name="endless", kind="Job", pods=1, run_s=inf)),
        (5, Workload(name="large", kind="StatefulSet", pods=2, gib=40, run_s=inf)),
        (10, Workload(name="sweep", kind="Job", pods=2, gib=20)),
        (15, Workload(name="small", kind="Job", pods=3, is_gang=True)),
    ]

    unfinished = await _run_in_both(await _start(bench, random.Random(0)), quota, submissions, within_s=90)

    assert unfinished == [["large", "sweep"], ["large"]]


async def test_gangs_that_do_not_fit_beside_a_service_finish_after_its_deletion(bench: Bench) -> None:
    control_plane = await _start(bench, random.Random(0))
    service = Workload(name="service", kind="ReplicaSet", pods=4, run_s=60)
    gangs = [(5, Workload(name=f"gang{number}", kind="Job", pods=8, is_gang=True)) for number in range(2)]

    assert await control_plane.run([(0, service), *gangs], within_s=120) == []


async def test_jobs_and_pods_without_an_owner_start_in_the_order_of_their_submission(bench: Bench) -> None:
    control_plane = await _start(bench, random.Random(0), lags_s=(0.0, 0.02))
    shapes = [("", 34), ("Job", 4), ("", 8), ("ReplicaSet", 1), ("Job", 8), ("Operator", 8), ("Job", 2)]
    workloads = [Workload(name=f"w{9 - number}", kind=kind, pods=pods, run_s=10) for number, (kind, pods) in enumerate(shapes)]

    submissions = [(1.0 + 4 * number, workload) for number, workload in enumerate(workloads)]
    assert await control_plane.run([_blocker(120), *submissions], within_s=300) == []

    assert [workload.name for workload in workloads if workload.denials] == ["w8", "w5", "w3"]
    # Eight pods start at about the same time, every 10 s.
    for earlier, later in pairwise(workloads):
        assert max(earlier.started_s) < min(later.started_s) + 5


async def test_many_jobs_leave_few_pods_waiting(bench: Bench) -> None:
    control_plane = await _start(bench, random.Random(0), lags_s=(0.0, 0.02))
    jobs = [(2.0, Workload(name=f"job{number:02}", kind="Job", pods=12, run_s=1000)) for number in range(40)]

    await control_plane.run([_blocker(1000), *jobs], within_s=30)

    assert 32 <= control_plane.most_waiting <= 80
