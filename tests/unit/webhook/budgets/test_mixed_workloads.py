"""Workloads of every kind share a budget of 80 GiB, under a model of Kubernetes' controllers and two replicas with late watches.

`VGPU_BUDGET_SEEDS=100` runs more random mixes.
"""

import os
import random
from collections.abc import Iterator
from itertools import pairwise

import pytest

from vgpu_kube.connection import KubeApi
from vgpu_testkit.webhook.bench import Bench, Link
from vgpu_testkit.webhook.budgets import start_retrying_replica
from vgpu_testkit.webhook.controllers.control_plane import ControlPlane, Workload
from vgpu_testkit.webhook.queues import budget_namespace

# In seed 11, the gangs with a turn exceed the budget together with a claim that is not stored yet.
# In seed 23, a workload that is larger than the budget shrinks until it counts as a gang.
_SEEDS = sorted({11, 23, *range(int(os.environ.get("VGPU_BUDGET_SEEDS", "6")))})


async def _start(bench: Bench, dice: random.Random, lags_s: tuple[float, float] = (0.02, 0.4)) -> ControlPlane:
    bench.server.put("namespaces", budget_namespace(80))
    replicas = [await start_retrying_replica(bench, KubeApi(Link(bench, dice, lag_s).connect)) for lag_s in lags_s]
    control_plane = ControlPlane(bench, dice, replicas)
    await control_plane.start()
    await bench.time.advance(2)
    return control_plane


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
