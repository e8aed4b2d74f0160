"""Who is told of an overrun, and when. Times are the shipped ones, on a virtual clock."""

import asyncio
from collections import Counter
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from types import SimpleNamespace

import pytest
from structlog.testing import capture_logs

from vgpu_daemon import run
from vgpu_dra.overruns import watch
from vgpu_dra.settings import Ratios
from vgpu_simulator.node.manifests import Manifest, Share
from vgpu_state.objects import overruns
from vgpu_testkit.dra.overruns import GPU, OverrunNode, new_pod
from vgpu_testkit.dra.values import GIB, MIB, gpu_uuid, h100
from vgpu_testkit.messages import Mentions

NAMED = [("greedy", "VgpuMemoryOverrun"), ("victim", "VgpuNeighborOverrun")]
ENDED = [("greedy", "VgpuOverrunEnded"), ("victim", "VgpuOverrunEnded")]


@pytest.fixture
def scene(node):
    scene = OverrunNode(node)
    scene.begin(kill=None)
    return scene


@pytest.fixture
def greedy(scene):
    return scene.start("greedy", "8Gi")


@pytest.fixture
def victim(scene, greedy):
    return scene.start("victim", "64Gi")


@pytest.fixture
async def advance(scene, virtual_time):
    """Lets time pass. The watch polls at 5 s, 10 s and so on, and the test begins at 0.1 s."""
    async with run.background_tasks({"overruns": scene.watch.serve()}):
        await virtual_time.advance(0.1)
        yield virtual_time.advance


async def test_overrun_is_named_within_ten_seconds_and_its_neighbors_get_no_name(scene, greedy, victim, advance):
    scene.start("elsewhere", "8Gi", gpus=(4,))
    scene.use(greedy, 24000, 876)

    await advance(5)
    assert (scene.events.recorded, scene.gauge()) == ([], {})
    await advance(5)

    assert scene.events.recorded == [
        ("greedy", "VgpuMemoryOverrun", Mentions("Container main uses 24876 MiB", GPU, "limit of 8192 MiB", "Request 30Gi")),
        ("victim", "VgpuNeighborOverrun", Mentions("16684 MiB more", GPU)),
    ]
    assert "greedy" not in scene.events.recorded[1][2]
    labels = {"namespace": "team-greedy", "pod": "greedy", "container": "main", "uuid": GPU}
    assert scene.metrics.registry.get_sample_value("vgpu_dra_memory_overrun_bytes", labels) == 16684 * MIB


@pytest.mark.parametrize(("excess_mib", "expected"), [(7351, NAMED[:1]), (7352, NAMED)])
async def test_neighbor_is_warned_only_if_the_overrun_exceeds_the_unallocated_memory(scene, greedy, victim, excess_mib, expected):
    scene.use(greedy, 8192 + excess_mib)

    await scene.poll(2)

    assert ("Other pods on this GPU can run out of memory" in scene.events.recorded[0][2]) == (expected == NAMED)
    assert (scene.events.take(), scene.gauge()) == (expected, {"greedy": excess_mib})


async def test_neighbor_is_warned_of_a_small_overrun_if_the_usage_is_uncertain(scene, greedy, victim):
    scene.use(greedy, 8192 + 2000)
    scene.use(victim, None)

    await scene.poll(2)

    assert scene.events.take() == NAMED


async def test_neighbors_warning_begins_and_ends_with_the_shortage_while_the_overrun_lasts(scene, greedy, victim, advance):
    scene.use(greedy, 8192 + 5000)
    await advance(100)
    assert scene.events.take() == NAMED[:1]

    third = scene.start("third", "4Gi")
    await advance(100)
    assert "can run out of memory" in scene.events.recorded[0][2]
    assert scene.events.take() == [*NAMED, ("third", "VgpuNeighborOverrun")]

    scene.end(third)
    scene.tree.claims.unprepare(third.record.claim.uid)
    await advance(100)
    assert "can run out of memory" not in scene.events.recorded[-1][2]
    assert scene.events.take() == [("victim", "VgpuOverrunEnded"), ("greedy", "VgpuMemoryOverrun")]


async def test_end_is_reported_and_a_return_is_named_again(scene, greedy, victim, advance):
    scene.use(greedy, 24876)
    await advance(100)
    assert scene.events.take() == NAMED

    scene.use(greedy, 8000)
    await advance(5)
    assert (scene.events.take(), scene.gauge()) == (ENDED, {"greedy": 0})

    scene.use(greedy, 17000)
    await advance(10)
    assert "uses 17000 MiB" in scene.events.recorded[0][2]
    assert (scene.events.take(), scene.gauge()) == (NAMED, {"greedy": 8808})

    scene.end(greedy)
    await advance(295)
    assert (scene.events.take(), scene.gauge()) == (ENDED, {"greedy": 0})
    await advance(10)
    assert (scene.events.take(), scene.gauge()) == ([], {})


async def test_end_of_a_short_overrun_waits_a_minute_and_has_the_true_time(scene, greedy, advance, virtual_time, monkeypatch):
    began = datetime(2026, 1, 1, 10, tzinfo=UTC)
    monkeypatch.setattr(watch, "datetime", SimpleNamespace(now=lambda _: began + timedelta(seconds=virtual_time.now_s)))
    scene.use(greedy, 24876)
    await advance(10)
    scene.use(greedy, 100)

    await advance(55)
    assert scene.events.take() == NAMED[:1]
    await advance(5)

    assert scene.events.recorded == [("greedy", "VgpuOverrunEnded", Mentions("ended at 2026-01-01T10:00:15Z"))]


async def test_end_waits_a_minute_after_the_later_of_a_pods_two_warnings(scene, greedy, advance):
    scene.use(greedy, 24876)
    await advance(40)
    second = scene.start("second", "64Gi")
    scene.use(second, 70000)
    await advance(10)
    assert [reason for pod, reason in scene.events.take() if pod == "greedy"] == ["VgpuMemoryOverrun"] * 2 + [
        "VgpuNeighborOverrun"
    ]
    for tenant in (greedy, second):
        scene.use(tenant, 100)

    await advance(55)
    assert scene.events.take() == []
    await advance(5)

    assert scene.events.take() == [("greedy", "VgpuOverrunEnded"), ("second", "VgpuOverrunEnded")]


async def test_lasting_overrun_repeats_one_message_until_it_has_grown(scene, greedy, advance):
    for step in range(40):
        scene.use(greedy, 24000 + step)
        await advance(10)
    scene.use(greedy, 30000)
    await advance(5)

    assert [overruns.parse_overrun(message).used_bytes // MIB for *_, message in scene.events.recorded] == [24000] * 3 + [30000]


@pytest.mark.parametrize(("excess_mib", "step_mib"), [(2000, 1024), (20000, 4000)], ids=["1 GiB", "20 percent"])
async def test_growth_is_reported_at_once_only_above_a_step(scene, greedy, excess_mib, step_mib):
    for growth_mib in (0, step_mib, step_mib + 1):
        scene.use(greedy, 8192 + excess_mib + growth_mib)
        await scene.poll(2)

    reported = [overruns.parse_overrun(message).used_bytes // MIB for *_, message in scene.events.recorded]
    assert [used_mib - 8192 - excess_mib for used_mib in reported] == [0, step_mib + 1]


async def test_pod_that_has_left_the_gpu_gets_no_event_for_the_end(scene, greedy, victim, advance):
    scene.use(greedy, 24876)
    await advance(100)
    assert scene.events.take() == NAMED

    scene.end(greedy)
    scene.tree.claims.unprepare(greedy.record.claim.uid)
    await advance(5)

    assert scene.events.take() == [("victim", "VgpuOverrunEnded")]


async def test_neighbor_gets_only_the_excess_on_its_own_gpu(scene, greedy, victim):
    scene.use(greedy, 8192 + 9000)
    scene.use(scene.start("elsewhere", "8Gi", gpus=(4,)), 8192 + 3000, gpu=gpu_uuid(4))

    await scene.poll(2)

    assert scene.events.recorded[2:] == [("victim", "VgpuNeighborOverrun", Mentions("9000 MiB more"))]


async def test_usage_that_goes_up_and_down_does_not_flood_the_api_server(scene, greedy, victim, advance):
    for step in range(40):
        scene.use(greedy, 24000 + step % 2 * 2000)
        await advance(10)
        scene.use(greedy, 100)
        await advance(5)

    assert Counter(scene.events.take()) == dict.fromkeys(NAMED + ENDED, 8)  # in ten minutes


@pytest.mark.parametrize("processes", [None, {100: None}], ids=["NVML fails", "NVML omits the memory"])
async def test_unknown_usage_is_logged_once_and_is_no_end(scene, greedy, victim, advance, processes):
    scene.use(greedy, 24876)
    await advance(100)
    scene.mib_by_pid[GPU] = processes

    with capture_logs() as logs:
        await advance(60)
    scene.use(greedy, 24876)
    await advance(10)

    assert (scene.events.take(), scene.gauge()) == (NAMED, {"greedy": 16684})
    assert [line["event"] for line in logs if line["log_level"] == "warning"] == [
        "GPU memory usage unknown, overruns may be missed"
    ]


async def test_failing_gpu_does_not_hide_an_overrun_on_another(scene, greedy):
    scene.start("elsewhere", "8Gi", gpus=(4,))
    scene.mib_by_pid[gpu_uuid(4)] = None
    scene.use(greedy, 24876)

    await scene.poll(2)

    assert scene.gauge() == {"greedy": 16684}


async def test_victim_is_told_although_it_has_failed_and_lost_its_claim(scene, greedy, victim):
    await scene.poll()
    scene.use(greedy, 24876)
    scene.end(victim)
    scene.tree.claims.unprepare(victim.record.claim.uid)

    await scene.poll(2)

    assert scene.events.take() == NAMED


async def test_pod_that_starts_during_an_overrun_is_told_at_the_next_poll(scene, greedy, victim):
    scene.use(greedy, 24876)
    await scene.poll(2)
    scene.start("late", "4Gi")

    await scene.poll()

    assert scene.events.take() == [*NAMED, ("late", "VgpuNeighborOverrun")]


async def test_two_offenders_are_each_told_of_the_other(scene, greedy):
    scene.use(greedy, 8192 + 2000)
    scene.use(scene.start("second", "8Gi"), 8192 + 3000)
    scene.start("victim", "60Gi")

    await scene.poll(2)

    told = {pod: overruns.parse_neighbor(message) for pod, reason, message in scene.events.recorded if "Neighbor" in reason}
    assert {pod: found.excess_bytes // MIB for pod, found in told.items()} == {"greedy": 3000, "second": 2000, "victim": 5000}


async def test_restarted_dra_plugin_names_the_overrun_from_its_files(scene, greedy, victim):
    scene.use(greedy, 24876)
    await scene.poll(2)
    scene.events.take()

    scene.tree.restart()
    scene.begin()
    await scene.poll(2)

    assert (scene.events.take(), scene.gauge(), scene.stopped) == (NAMED, {"greedy": 16684}, [])


async def test_limit_is_per_gpu_and_adds_the_shares_of_several_claims(scene):
    pod = new_pod("greedy")
    claims = [
        Manifest(name=name, namespace=pod.namespace, shares=(Share(request="gpu", device=device, cores="10"),))
        for name, device in (("a", "vgpu-5"), ("b", "vgpu-5"), ("c", "vgpu-4"))
    ]
    greedy = scene.start_container(pod, *map(scene.prepare, claims))
    scene.use(greedy, 16000)
    scene.use(greedy, 16000, gpu=gpu_uuid(4))

    await scene.poll(2)

    assert [overruns.parse_overrun(message) for *_, message in scene.events.recorded] == [
        overruns.Overrun(container="main", gpu_uuid=gpu_uuid(4), used_bytes=16000 * MIB, limit_bytes=8 * GIB, is_harmless=True)
    ]


@pytest.mark.parametrize(
    ("memory_percent", "used_mib", "advice"),
    [
        (100, 10240, "Request 12Gi"),
        (100, 10241, "Request 13Gi"),
        (200, 10240, "Request 24Gi"),
        (200, 60000, "Request 141Gi"),
        (100, 70000, "Request all memory of a GPU"),
    ],
)
async def test_advised_size_keeps_the_usage_on_the_gpu(scene, greedy, memory_percent, used_mib, advice):
    scene.configure(ratios=Ratios(memory_percent=memory_percent))
    scene.use(greedy, used_mib)

    await scene.poll(2)

    assert advice in scene.events.recorded[0][2]


async def test_advice_has_a_size_although_that_of_the_gpu_is_unknown(scene, greedy):
    scene.tree.inventory = replace(scene.tree.inventory, gpus=(replace(h100(5), memory_bytes=0),))
    scene.use(greedy, 10240)

    await scene.poll(2)

    assert scene.events.recorded == [("greedy", "VgpuMemoryOverrun", Mentions("Request 12Gi"))]


async def test_gpu_with_only_claims_from_before_a_reboot_does_not_hide_an_overrun_on_another(scene):
    scene.start("old", "8Gi", gpus=(4,))
    scene.tree.restart(boot_id="22222222-2222-4222-8222-222222222222")
    scene.begin()
    scene.use(scene.start("greedy", "8Gi"), 24876)

    await scene.poll(2)

    assert scene.gauge() == {"greedy": 16684}


async def test_eager_pod_is_not_charged_for_the_processes_of_another(scene):
    scene.use(scene.start_eager("greedy", "8Gi"), 24876)
    scene.use(scene.start_eager("modest", "8Gi"), 8000)

    await scene.poll(2)

    assert scene.gauge() == {"greedy": 16684}


async def test_container_is_not_named_while_one_of_its_claims_is_quarantined(scene, greedy):
    pod = new_pod("two-claims")
    shares = (Share(request="gpu", device="vgpu-5", cores="10"),)
    records = [scene.prepare(Manifest(name=name, namespace=pod.namespace, shares=shares)) for name in "ab"]
    scene.use(scene.start_container(pod, *records), 16000)
    scene.use(greedy, 24876)
    second = Path(scene.tree.agent.record(max(record.claim.uid for record in records)))
    await asyncio.to_thread(second.write_bytes, b"corrupt")
    scene.tree.restart()
    scene.begin()

    await scene.poll(2)

    assert scene.gauge() == {"greedy": 16684}


async def test_eager_container_that_never_registers_is_named(scene):
    scene.use(scene.start_eager("greedy", "8Gi"), 24876)
    scene.start_eager("victim", "64Gi")

    await scene.poll(2)

    assert "Container main uses 24876 MiB" in scene.events.recorded[0][2]
    assert scene.events.take() == NAMED


async def test_successor_of_a_registered_eager_container_is_named(scene):
    first = scene.start_eager("greedy", "8Gi")
    scene.register(first)
    scene.tree.end_container(first.runtime_id, first.pod)
    scene.use(scene.start_unregistered(first.pod, first.record), 24876)

    await scene.poll(2)

    assert scene.gauge() == {"greedy": 16684}


async def test_unregistered_containers_of_an_eager_pod_count_together(scene):
    greedy = scene.start_eager("greedy", "8Gi", containers=("main", "side"))
    side = scene.start_unregistered(greedy.pod, greedy.record)
    scene.use(greedy, 8000)
    scene.use(side, 8000)
    await scene.poll(2)
    assert scene.events.recorded == []

    scene.use(side, 12000)
    await scene.poll(2)
    scene.register(greedy)
    await scene.poll(2)

    assert [message.partition(" on GPU")[0] for *_, message in scene.events.recorded] == [
        "A container uses 20000 MiB",
        "Container side uses 12000 MiB",
    ]
