"""A workload is as large as it states, also with scheduling gates, and gets a lost pod's room back. The budget is 100 GiB."""

import pytest

from vgpu_testkit.messages import Mentions
from vgpu_testkit.webhook.bench import Bench
from vgpu_testkit.webhook.budgets import Team, start_retrying_replica
from vgpu_testkit.webhook.queues import allocated_to, gated, generated, jobset_labels, leader_worker_metadata, share
from vgpu_testkit.webhook.slices import Object


class _Team(Team):
    async def run(self, name: str, template: str, *, owner: str = "", **metadata: Object) -> None:
        """Creates a pod, and starts it after its workload has stopped growing."""
        pod = self.new_pod(name, template, owner=owner)
        self.server.put("pods", pod | {"metadata": pod["metadata"] | metadata})
        await self.retried(2.5)
        assert await self.attempt(name) == ()
        assert await self.allocate(f"{name}-{template}", name) == ()
        pod = self.server.get("pods", name, "lab")
        await self._bench.put("pods", pod | {"spec": pod["spec"] | {"nodeName": "node-a"}})

    async def release(self, name: str, template: str, *, owner: str = "", **metadata: Object) -> None:
        """Creates a pod with a scheduling gate, and its claim, and removes the gate."""
        pod = self.new_pod(name, template, owner=owner)
        self.server.put("pods", gated(pod | {"metadata": pod["metadata"] | metadata}))
        assert await self.attempt(name) == ()
        self.open_gates(name)

    async def evict(self, name: str, template: str) -> None:
        self.server.delete("pods", name, "lab")
        self.server.delete("resourceclaims", f"{name}-{template}", "lab")
        await self.retried()

    async def try_partial_job(self) -> tuple[str, ...]:
        """Returns the rejections for the first pod of a Job that needs the whole budget."""
        self.add("next-0", "g10", owner=self.add_job("next", 10))
        return await self.attempt("next-0")


@pytest.fixture
async def team(bench: Bench) -> _Team:
    found = _Team(bench)
    found.free()
    found.validator = (await start_retrying_replica(bench)).validator
    return found


@pytest.mark.parametrize("restarts", [False, True])
async def test_stateful_set_counts_with_its_replicas_until_it_is_scaled_down(bench: Bench, team: _Team, restarts: bool) -> None:
    await team.run("db-0", "g50", owner=team.add_stateful_set("db", 2))
    if restarts:
        team.validator = (await start_retrying_replica(bench)).validator
    assert await team.try_partial_job() == (Mentions("is held for StatefulSet db"),)
    await team.retried()

    team.add_stateful_set("db", 1)

    assert "next-0" in await team.retried()


@pytest.mark.parametrize("claim", ["generated", "named", "nvidia.com/gpu"])
@pytest.mark.parametrize(("owner", "retried"), [("apps/v1/ReplicaSet/web", ["next-0"]), ("batch/v1/Job/long", [])])
async def test_no_room_is_held_for_a_gang_that_cannot_fit_beside_a_service_however_that_got_its_gpu(
    team: _Team, claim: str, owner: str, retried: list[str]
) -> None:
    if claim == "generated":
        await team.run("other", "g10", owner=owner)
    else:
        pod = team.new_pod("other", owner=owner)
        team.server.put("pods", pod | {"spec": pod["spec"] | {"nodeName": "node-a"}})
        document = share("shared", 10) if claim == "named" else generated("other", "extended", 10)
        document["metadata"].pop("annotations", None)
        team.server.put("resourceclaims", allocated_to(document, "other"))
    await team.run("db-0", "g50", owner=team.add_stateful_set("db", 2))

    team.add("next-0", "g10", owner=team.add_job("next", 5))

    assert await team.retried(3) == retried


async def test_room_is_held_for_a_job_until_one_of_its_indexes_has_failed_for_good(team: _Team) -> None:
    await team.run("train-0", "g50", owner=team.add_job("train", 2))
    assert await team.try_partial_job() == (Mentions("is held for Job train"),)
    await team.retried()

    team.server.put("jobs", team.server.get("jobs", "train", "lab") | {"status": {"failedIndexes": "1"}})

    assert await team.retried() == ["next-0"]


async def test_jobset_counts_with_all_jobs_of_a_part_until_one_has_succeeded(team: _Team) -> None:
    await team.run("train-0", "g10", owner=team.add_job("train-workers-0", 2), labels=jobset_labels("train", jobs=5))
    assert await team.try_partial_job() == (Mentions("is held for JobSet train"),)
    await team.retried()

    team.note_success("train-workers-0")

    assert await team.retried() == ["next-0"]


@pytest.mark.parametrize(("workers", "rejections"), [(4, ()), (5, (Mentions("is held for JobSet train"),))])
async def test_each_part_of_a_jobset_has_its_own_amount(team: _Team, workers: int, rejections: tuple[str, ...]) -> None:
    await team.run("worker", "g10", owner=team.add_job("workers-0", 1), labels=jobset_labels("train", jobs=workers))
    await team.run("leader", "g50", owner=team.add_job("leader-0", 1), labels=jobset_labels("train", jobs=1, part="leader"))

    assert await team.try_partial_job() == rejections


async def test_gated_leader_leaves_the_room_to_the_worker_of_another_group(team: _Team) -> None:
    for group in "01":
        await team.release(f"llm-{group}", "g50", **leader_worker_metadata(group, worker=0, size=2))
    await team.retried(2.5)

    assert await team.allocate("llm-0-g50", "llm-0") == ()
    assert await team.allocate("llm-1-g50", "llm-1") == (Mentions("is held for LeaderWorkerSet llm"),)


@pytest.mark.parametrize(("worker", "size"), [(1, 2), (0, "many"), (0, "-3"), (0, "9" * 5000)], ids=lambda value: str(value)[:4])
async def test_no_room_is_held_for_a_leader_without_gpus_or_a_malformed_size(team: _Team, worker: int, size: int | str) -> None:
    await team.run("llm-0-1", "g50", **leader_worker_metadata("0", worker=worker, size=size))

    assert await team.try_partial_job() == ()


async def test_gated_pods_of_unstated_workloads_do_not_divide_the_budget(team: _Team) -> None:
    for name in ("a-0", "a-1", "b-0", "b-1"):
        await team.release(name, "g50", owner=f"kubeflow.org/v1/PyTorchJob/{name[0]}")
    await team.retried(2.5)

    assert await team.allocate("a-0-g50", "a-0") == ()
    assert await team.allocate("b-0-g50", "b-0") == (Mentions("is held for PyTorchJob a"),)
    assert await team.allocate("a-1-g50", "a-1") == ()


async def _lose_pod_beside_a_waiting_service(team: _Team, owner: str) -> None:
    for name in ("train-0", "train-1"):
        await team.run(name, "g50", owner=owner)
    team.add("web", "g50", owner="apps/v1/ReplicaSet/web", priority=5)
    await team.retried()
    await team.evict("train-1", "g50")


async def test_replacement_gets_the_lost_room_before_a_pod_of_higher_priority(team: _Team) -> None:
    await _lose_pod_beside_a_waiting_service(team, job := team.add_job("train", 2))
    assert await team.retried(20) == []
    assert await team.attempt("web") == (Mentions("is held for Job train"),)

    team.add("train-2", "g50", owner=job)

    assert await team.attempt("train-2") == ()


async def test_lost_room_is_free_after_half_a_minute_without_a_replacement(team: _Team) -> None:
    await _lose_pod_beside_a_waiting_service(team, team.add_job("train", 2))

    assert await team.retried(29) == []
    assert await team.retried(2) == ["web"]


@pytest.mark.parametrize("change", ["success", "scale-down", "last pod"])
async def test_room_that_a_workload_no_longer_needs_is_free_at_once(team: _Team, change: str) -> None:
    await _lose_pod_beside_a_waiting_service(team, (team.add_job if change == "success" else team.add_stateful_set)("train", 2))

    if change == "success":
        team.note_success("train")
    elif change == "scale-down":
        team.add_stateful_set("train", 1)
    else:
        await team.evict("train-0", "g50")

    assert await team.attempt("web") == ()


async def test_finished_step_of_a_workflow_holds_no_room_against_a_single_pod(team: _Team) -> None:
    await _lose_pod_beside_a_waiting_service(team, "argoproj.io/v1alpha1/Workflow/flow")

    assert await team.attempt("web") == ()
