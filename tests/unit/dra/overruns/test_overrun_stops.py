"""Which container is stopped, and each known false positive. Stops are recorded, never sent.

A test that expects no stop ends with the change that causes one.
"""

from dataclasses import replace

import pytest
from structlog.testing import capture_logs

from vgpu_dra.claims.policy.extending import ShrinkPending
from vgpu_dra.overruns.sampler import Sampler
from vgpu_dra.settings import Ratios
from vgpu_dra.tree.ledger import QuarantinedClaim
from vgpu_gpus.use import ProcessUsage
from vgpu_simulator.node.manifests import Manifest, Share, whole
from vgpu_state.claims import ClaimState
from vgpu_state.errors import PreconditionFailed
from vgpu_state.ids import ClaimUid, RuntimeId
from vgpu_testkit.dra.extensions import extension
from vgpu_testkit.dra.overruns import GPU, OverrunNode, new_pod
from vgpu_testkit.dra.values import CLAIM_UID, MIB, gpu_uuid
from vgpu_testkit.messages import Mentions

MANY = 8  # polls


@pytest.fixture
def scene(node):
    return OverrunNode(node)


@pytest.fixture
def greedy(scene):
    """A share of 8Gi beside one of 64Gi. The GPU has 7351 MiB that belong to neither."""
    greedy = scene.start("greedy", "8Gi")
    scene.start("victim", "64Gi")
    return greedy


def incidents(scene, reason):
    return scene.metrics.registry.get_sample_value("vgpu_dra_events_total", {"reason": reason})


async def assert_stopped_at_the_third_poll(scene, pod="greedy"):
    await scene.poll(2)
    assert scene.stopped == []
    await scene.poll()
    assert scene.stopped_pods() == [pod]


async def test_offender_that_keeps_others_from_their_memory_is_stopped_and_told(scene, greedy):
    scene.use(greedy, 24876)

    await assert_stopped_at_the_third_poll(scene)

    assert scene.stopped[0].cgroup == f"/kubepods/burstable/pod{greedy.pod.uid}/{greedy.runtime_id}"
    assert scene.events.recorded[-1] == ("greedy", "VgpuOverrunStopped", Mentions("main was killed", "24876 MiB", "Request 30Gi"))
    assert incidents(scene, "overrun_stopped") == 1


async def test_nothing_is_stopped_unless_it_is_enabled(scene, greedy):
    scene.begin(kill=None)
    scene.use(greedy, 24876)

    await scene.poll(MANY)

    assert scene.events.take() == [("greedy", "VgpuMemoryOverrun"), ("victim", "VgpuNeighborOverrun")]


async def test_restarted_offender_gets_three_polls_again(scene, greedy):
    scene.use(greedy, 24876)
    await scene.poll(2)
    scene.end(greedy)
    again = scene.start_container(greedy.pod, greedy.record)
    scene.use(again, 24876)

    await assert_stopped_at_the_third_poll(scene)

    assert scene.stopped[0].runtime_id == again.runtime_id


async def test_restarted_dra_plugin_restarts_the_count(scene, greedy):
    scene.use(greedy, 24876)
    await scene.poll(2)

    scene.tree.restart()
    scene.begin()

    await assert_stopped_at_the_third_poll(scene)


@pytest.mark.parametrize(("second_mib", "expected"), [(3000, ["largest"]), (6000, ["largest", "second"])])
async def test_largest_offender_is_stopped_first_and_the_next_only_if_harm_remains(scene, second_mib, expected):
    second, largest = scene.start("second", "1Gi"), scene.start("largest", "1Gi")
    scene.start("victim", "74Gi")  # 3735 MiB are unallocated
    scene.use(second, second_mib)
    scene.use(largest, 20000)

    await assert_stopped_at_the_third_poll(scene, "largest")
    await scene.poll(2)  # the driver is still freeing the memory
    assert scene.stopped_pods() == ["largest"]
    scene.end(largest)
    await scene.poll()

    assert scene.stopped_pods() == expected


async def test_offender_on_two_gpus_is_stopped_once(scene):
    greedy = scene.start("greedy", "8Gi", gpus=(4, 5))
    scene.start("victim", "64Gi", gpus=(4, 5))
    scene.use(greedy, 24876)
    scene.use(greedy, 24876, gpu=gpu_uuid(4))

    await scene.poll(5)

    assert scene.stopped_pods() == ["greedy"]


async def test_each_gpu_counts_its_own_polls(scene):
    scene.start("victim", "64Gi", gpus=(3, 4, 5))
    early, late = scene.start("early", "8Gi"), scene.start("late", "8Gi", gpus=(4,))
    scene.use(early, 24876)
    await scene.poll()
    scene.use(late, 24876, gpu=gpu_uuid(4))

    await scene.poll(2)
    assert scene.stopped_pods() == ["early"]
    await scene.poll()
    assert scene.stopped_pods() == ["early", "late"]


async def test_overruns_that_fit_only_one_at_a_time_stop_the_largest(scene):
    smaller, larger = scene.start("smaller", "4Gi"), scene.start("larger", "4Gi")
    scene.start("victim", "64Gi")  # 7351 MiB are unallocated
    scene.use(smaller, 4096 + 3000)
    scene.use(larger, 4096 + 5000)

    await assert_stopped_at_the_third_poll(scene, "larger")


async def test_container_is_not_stopped_before_its_start_is_recorded(scene, monkeypatch):
    scene.start("victim", "64Gi")
    with monkeypatch.context() as patch:
        patch.setattr(scene.tree.partitions, "record_start", lambda *_: None)
        greedy = scene.start("greedy", "8Gi")
    scene.use(greedy, 24876)
    await scene.poll(MANY)
    assert (scene.gauge(), scene.stopped) == ({"greedy": 16684}, [])

    scene.tree.partitions.record_start(greedy.runtime_id, greedy.pid)
    await scene.poll()

    assert scene.stopped_pods() == ["greedy"]


async def test_failed_stop_is_logged_once_counted_and_retried_without_an_event(scene, greedy):
    def fail(_):
        raise PreconditionFailed("the node needs cgroup v2")

    scene.begin(kill=fail)
    scene.use(greedy, 24876)

    with capture_logs() as logs:
        await scene.poll(6)

    assert [line["reason"] for line in logs if line["log_level"] == "error"] == ["the node needs cgroup v2"]
    assert (incidents(scene, "overrun_stop_failed"), incidents(scene, "overrun_stopped")) == (2, None)
    assert ("greedy", "VgpuOverrunStopped") not in scene.events.take()


async def test_failed_stop_is_logged_again_for_the_next_overrun(scene, greedy):
    def fail(_):
        raise PreconditionFailed("the node needs cgroup v2")

    scene.begin(kill=fail)
    with capture_logs() as logs:
        for used_mib in (24876, 100, 24876):
            scene.use(greedy, used_mib)
            await scene.poll(6)

    assert [line["event"] for line in logs if line["log_level"] == "error"] == ["container with an overrun not stopped"] * 2


async def test_container_that_exited_by_itself_is_not_said_to_be_killed(scene, greedy):
    scene.begin(kill=lambda _: False)
    scene.use(greedy, 24876)

    await scene.poll(3)

    assert scene.events.take() == [("greedy", "VgpuMemoryOverrun"), ("victim", "VgpuNeighborOverrun")]


async def test_eager_container_is_stopped_only_once_it_is_recorded(scene):
    greedy = scene.start_eager("greedy", "8Gi")
    scene.start("victim", "64Gi")
    scene.use(greedy, 24876)
    await scene.poll(MANY)
    assert (scene.gauge(), scene.stopped) == ({"greedy": 16684}, [])

    scene.register(greedy)

    await assert_stopped_at_the_third_poll(scene)


async def test_contexts_of_a_full_share_are_reported_on_a_full_gpu_but_stop_nothing(scene):
    greedy = scene.start("greedy", "8Gi")
    scene.start("victim", f"{81079 - 8192}Mi")
    scene.use(greedy, 8192, 300, 300, 300)
    await scene.poll(MANY)
    assert (scene.gauge(), scene.stopped) == ({"greedy": 900}, [])

    scene.use(greedy, 8192, 300, 300, 425)

    await assert_stopped_at_the_third_poll(scene)


async def test_overrun_that_fits_into_unallocated_memory_is_only_named(scene, greedy):
    scene.use(greedy, 8192 + 7351)
    await scene.poll(MANY)
    assert (scene.gauge(), scene.stopped) == ({"greedy": 7351}, [])

    scene.start("newcomer", "1Gi")

    await assert_stopped_at_the_third_poll(scene)


async def test_spikes_of_one_poll_are_ignored(scene, greedy):
    for mib in (24876, 8000) * 4:
        scene.use(greedy, mib)
        await scene.poll()
    assert scene.events.recorded == []

    scene.use(greedy, 24876)

    await assert_stopped_at_the_third_poll(scene)


async def test_oversubscribed_share_is_named_above_its_resident_part_and_stopped_only_above_the_whole(scene):
    scene.configure(ratios=Ratios(memory_percent=200))
    greedy = scene.start("greedy", "8Gi")
    scene.start("victim", "150Gi")
    scene.use(greedy, 7468)
    await scene.poll(MANY)
    assert (scene.gauge(), scene.stopped) == ({"greedy": 7468 - 4096}, [])

    scene.use(greedy, 9217)

    await assert_stopped_at_the_third_poll(scene)


async def test_pending_shrink_is_no_overrun(scene):
    greedy = scene.start("greedy", "8Gi")
    scene.start("victim", "50Gi")
    more = extension(memory="20Gi", namespace="team-greedy", pod="greedy", pod_uid=greedy.pod.uid, container="main")
    scene.prepare(more)
    scene.use(greedy, 28000)
    scene.tree.node.gpu_processes = lambda _: [ProcessUsage(pid=greedy.pid, memory_bytes=28000 * MIB, compute_percent=0)]
    await scene.poll(MANY)
    with pytest.raises(ShrinkPending):
        scene.tree.claims.unprepare(ClaimUid(more.uid))
    await scene.poll(MANY)
    assert (scene.events.recorded, scene.stopped) == ([], [])

    scene.tree.node.gpu_processes = lambda _: []
    scene.tree.claims.unprepare(ClaimUid(more.uid))
    scene.start("newcomer", "20Gi")

    await assert_stopped_at_the_third_poll(scene)


async def test_extension_of_a_neighbor_is_allocated_memory_until_its_shrink_begins(scene):
    greedy, victim = scene.start("greedy", "8Gi"), scene.start("victim", "44Gi")
    more = extension(memory="20Gi", namespace="team-victim", pod="victim", pod_uid=victim.pod.uid, container="main")
    scene.prepare(more)
    scene.use(greedy, 24876)
    await assert_stopped_at_the_third_poll(scene)

    scene.tree.node.gpu_processes = lambda _: [ProcessUsage(pid=victim.pid, memory_bytes=50000 * MIB, compute_percent=0)]
    with pytest.raises(ShrinkPending):
        scene.tree.claims.unprepare(ClaimUid(more.uid))
    await scene.poll(MANY)

    assert scene.stopped_pods() == ["greedy"]


@pytest.mark.parametrize("change", [{"is_stale": True}, {"state": ClaimState.STARTED}], ids=["stale", "started"])
async def test_share_that_no_container_can_use_yet_is_unallocated_memory(scene, change):
    greedy = scene.start("greedy", "8Gi")
    waiting = scene.prepare(Manifest(name="waiting", shares=(Share(request="gpu", device="vgpu-5", memory="64Gi", cores="10"),)))
    scene.tree.ledger.note_record(replace(waiting, **change))
    scene.use(greedy, 24876)
    await scene.poll(MANY)
    assert (scene.gauge(), scene.stopped) == ({"greedy": 16684}, [])

    scene.tree.ledger.note_record(waiting)

    await assert_stopped_at_the_third_poll(scene)


async def test_mps_server_and_other_processes_without_a_share_are_not_offenders_and_harm_no_share(scene, greedy):
    scene.prepare(Manifest(name="mps", shares=(whole("gpu", "gpu-2"),)))
    scene.tree.run_container(RuntimeId("e" * 64), new_pod("vgpu-mps"), [7])
    scene.use(greedy, 8192 + 2000)
    scene.mib_by_pid[GPU] |= {7: 30000, 8: 30000}  # process 8 is the host's
    scene.mib_by_pid[gpu_uuid(2)] = {7: 80000}
    await scene.poll(MANY)
    assert (scene.gauge(), scene.stopped) == ({"greedy": 2000}, [])

    scene.use(greedy, 8192 + 8000)

    await assert_stopped_at_the_third_poll(scene)


async def test_memory_counted_twice_through_ipc_stops_no_container(scene, greedy):
    scene.use(greedy, 8000, 8000, 8000)
    scene.imported_mib = 16000
    await scene.poll(MANY)
    assert scene.stopped == []

    scene.imported_mib = 0

    await assert_stopped_at_the_third_poll(scene)


async def test_memory_of_a_dead_pid_counts_for_its_container(scene, greedy):
    scene.use(greedy, 8192)
    await scene.poll(MANY)
    scene.exit_process(greedy.pid)
    scene.use(greedy, 8194)  # a changed amount is located again
    await scene.poll(MANY)

    scene.use(greedy, 8194, 8192)

    await assert_stopped_at_the_third_poll(scene)


async def test_reused_pid_does_not_charge_its_former_memory_to_another_container(scene, greedy):
    other = new_pod("other")

    def exit_and_reuse_after_the_answer(gpu):
        memory = scene.read_memory(gpu)
        scene.tree.run_container(greedy.runtime_id, greedy.pod, [greedy.pid, 7])
        return memory

    scene.mib_by_pid[GPU] = {7: 24876}
    sampler = Sampler(lambda gpu: next(answers)(gpu), scene.tree.procfs, registered_in=lambda _: None)
    gpu = scene.tree.inventory.by_uuid(GPU)
    scene.tree.run_container(RuntimeId("e" * 64), other, [7])
    answers = iter([scene.read_memory, exit_and_reuse_after_the_answer, scene.read_memory])

    assert sampler.sample(gpu).containers == {}
    assert sampler.sample(gpu).containers[7].container_id == greedy.runtime_id  # it was there before this answer too


async def test_pid_of_another_namespace_in_the_registered_list_is_not_the_containers(scene, greedy):
    scene.tree.tree.write_pids(greedy.record.claim.uid, f"{greedy.pod.uid}_main", b"7\n100\n")
    scene.tree.run_container(RuntimeId("e" * 64), new_pod("other"), [7])
    scene.mib_by_pid[GPU] = {7: 24876}
    await scene.poll(MANY)
    assert scene.events.recorded == []

    scene.use(greedy, 24876)

    await assert_stopped_at_the_third_poll(scene)


@pytest.mark.parametrize(
    "unknown",
    [None, {100: 24876, 101: None}, {100: 24876, 200: None}],
    ids=["NVML fails", "a process of the offender", "a process of the neighbor"],
)
async def test_unknown_usage_restarts_the_count(scene, greedy, unknown):
    scene.use(greedy, 24876)
    await scene.poll(2)
    scene.mib_by_pid[GPU] = unknown
    await scene.poll()

    scene.mib_by_pid[GPU] = {greedy.pid: 24876}

    await assert_stopped_at_the_third_poll(scene)


async def test_no_container_is_stopped_while_nvml_omits_the_gpus_used_memory(scene, greedy):
    scene.begin(
        sampler=Sampler(
            lambda gpu: replace(scene.read_memory(gpu), used_bytes=None), scene.tree.procfs, registered_in=lambda _: None
        )
    )
    scene.use(greedy, 24876)
    await scene.poll(MANY)
    assert (scene.gauge(), scene.stopped) == ({"greedy": 16684}, [])

    scene.begin()

    await assert_stopped_at_the_third_poll(scene)


async def test_quarantined_claim_may_be_an_extension_so_no_container_is_stopped(scene, greedy):
    scene.tree.ledger.quarantine(CLAIM_UID, QuarantinedClaim(reason="checksum mismatch"))
    scene.use(greedy, 24876)
    await scene.poll(MANY)
    assert (scene.gauge(), scene.stopped) == ({"greedy": 16684}, [])

    scene.tree.ledger.drop_claim(CLAIM_UID, now_s=scene.tree.now_s)

    await assert_stopped_at_the_third_poll(scene)


async def test_gpu_with_unified_memory_has_no_known_size_so_no_container_is_stopped(scene, greedy):
    usual = scene.tree.inventory
    scene.tree.inventory = replace(usual, gpus=tuple(replace(gpu, memory_bytes=0) for gpu in usual.gpus))
    scene.use(greedy, 24876)
    await scene.poll(MANY)
    assert (scene.gauge(), scene.stopped) == ({"greedy": 16684}, [])

    scene.tree.inventory = usual

    await assert_stopped_at_the_third_poll(scene)
