"""A Job of shares behind a slow API server, with the shipped timeouts. The control is a namespace without a limit."""

import asyncio

import pytest

from vgpu_testkit.webhook.bench import Bench
from vgpu_testkit.webhook.controllers.slow_cluster import SlowCluster
from vgpu_testkit.webhook.objects import metadata
from vgpu_testkit.webhook.queues import budget_namespace
from vgpu_testkit.webhook.slices import gpu, slice_of


async def start(bench: Bench, *, delay_s: float, jitter: float = 0.0, replicas: int = 2) -> SlowCluster:
    bench.server.put("resourceslices", slice_of("node-a", gpu(0)))
    bench.server.put("namespaces", {"metadata": {"name": "lab", "uid": "lab-uid"}})
    cluster = SlowCluster(bench, delay_s=delay_s, jitter=jitter)
    await cluster.start(replicas)
    return cluster


async def set_budget(bench: Bench, gib: int) -> None:
    await bench.put("namespaces", budget_namespace(gib))


async def set_quota(bench: Bench, gib: int) -> None:
    await bench.put("resourcequotas", {"metadata": metadata("gpus"), "spec": {"hard": {"manager.nvidia.com/memory": f"{gib}Gi"}}})


@pytest.mark.parametrize(
    ("delay_s", "jitter", "replicas", "most_ratio"), [(0.1, 0.0, 2, 2), (0.4, 0.0, 2, 3), (0.4, 0.05, 3, 3), (1.0, 0.3, 2, 3)]
)
async def test_budget_slows_a_job_by_a_bounded_factor(
    bench: Bench, delay_s: float, jitter: float, replicas: int, most_ratio: int
) -> None:
    cluster = await start(bench, delay_s=delay_s, jitter=jitter, replicas=replicas)
    control_s = await cluster.run_job(100, within_s=180)
    await set_budget(bench, 200)

    budget_s = await cluster.run_job(100, within_s=180)

    assert (len(cluster.scheduled), cluster.timeouts) == (100, [])
    assert control_s < budget_s <= most_ratio * control_s


async def test_quota_admits_a_job_at_one_second_per_request(bench: Bench) -> None:
    cluster = await start(bench, delay_s=1, jitter=0.3)
    control_s = await cluster.run_job(100, within_s=180)
    await set_quota(bench, 200)

    quota_s = await cluster.run_job(100, within_s=180)

    assert (len(cluster.scheduled), cluster.timeouts) == (100, [])
    assert control_s < quota_s <= 4 * control_s


@pytest.mark.parametrize("set_limit", [set_budget, set_quota])
async def test_job_is_scheduled_although_reviews_time_out(bench: Bench, set_limit) -> None:
    cluster = await start(bench, delay_s=2, jitter=0.1)
    await set_limit(bench, 200)

    await cluster.run_job(40, within_s=300)

    assert len(cluster.scheduled) == 40
    assert cluster.timeouts


@pytest.mark.parametrize("set_limit", [set_budget, set_quota])
@pytest.mark.parametrize("delay_s", [0.4, 2])
async def test_limit_is_filled_exactly(bench: Bench, set_limit, delay_s: float) -> None:
    cluster = await start(bench, delay_s=delay_s, jitter=0.5)
    await set_limit(bench, 10)

    await cluster.run_job(15, within_s=100 * delay_s)

    assert len(cluster.scheduled) == 10


async def test_job_continues_when_the_api_server_recovers(bench: Bench) -> None:
    cluster = await start(bench, delay_s=5)
    await set_budget(bench, 200)
    job = asyncio.create_task(cluster.run_job(15, within_s=300))
    await bench.time.advance(120)
    assert cluster.timeouts
    assert cluster.scheduled == []

    cluster.delay_s = 0.01

    assert await job < 135
    assert len(cluster.scheduled) == 15
