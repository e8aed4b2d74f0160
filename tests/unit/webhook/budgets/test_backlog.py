"""A burst beyond a budget stays in its controller while enough pods are ahead of it, if that controller is known to retry."""

from dataclasses import replace

import pytest

from vgpu_testkit.webhook.bench import Bench
from vgpu_testkit.webhook.budgets import Team, start_retrying_replica
from vgpu_testkit.webhook.objects import creation, template_of
from vgpu_testkit.webhook.queues import budget_namespace, gated, share
from vgpu_testkit.webhook.slices import Object
from vgpu_webhook.admission import AdmissionResponse, Review
from vgpu_webhook.budgets.backlog import Backlog

_CONTROLLER = "system:serviceaccount:kube-system:job-controller"
_WEB = "apps/v1/ReplicaSet/web"


class _Team(Team):
    backlog: Backlog

    async def review(
        self, pod: Object, *, user: str = _CONTROLLER, errors: tuple[str, ...] = (), is_dry_run: bool = False
    ) -> tuple[str, ...]:
        """Returns the errors for a new pod. `errors` are those of the pod's validation."""

        async def validate(_review: Review) -> AdmissionResponse:
            return AdmissionResponse(errors=errors)

        review = replace(creation("pods", pod, is_dry_run=is_dry_run), user=user)
        return (await self.backlog.validate_new_pod(validate, review)).errors

    async def burst(self, owner: str, template: str, pods: int, *, priority: int = 0, user: str = _CONTROLLER) -> int:
        """Creates a workload's pods until one is denied, and returns how many were admitted."""
        for number in range(pods):
            name = f"{owner.rpartition('/')[2]}-{self._created:03}"
            if await self.review(pod := self.new_pod(name, template, priority=priority, owner=owner), user=user):
                return number
            await self._bench.put("pods", pod)
        return pods

    async def fill_queue(self, pods: int = 32, template: str = "g10") -> None:
        for number in range(pods):
            self.add(f"bare-{number:03}", template)
        await self._bench.settle()

    async def retried_workloads(self, seconds: float) -> list[str]:
        await self._bench.time.advance(seconds)
        changed = (version["metadata"] for version in (*self.server.versions("jobs"), *self.server.versions("replicasets")))
        return [metadata["name"] for metadata in changed if "annotations" in metadata]


@pytest.fixture
async def team(bench: Bench) -> _Team:
    found = _Team(bench)
    found.server.put("replicasets", {"metadata": {"namespace": "lab", "name": "web"}, "spec": {"replicas": 100}})
    replica = await start_retrying_replica(bench)
    found.validator, found.backlog = replica.validator, replica.backlog
    return found


@pytest.mark.parametrize(
    ("owner", "user"),
    [
        (_WEB, _CONTROLLER),
        ("apps/v1/StatefulSet/web", "system:kube-controller-manager"),
        ("apps/v1/DaemonSet/web", _CONTROLLER),
        ("v1/ReplicationController/web", _CONTROLLER),
    ],
)
async def test_controller_keeps_its_further_pods_once_its_waiting_ones_would_fill_the_budget(
    team: _Team, owner: str, user: str
) -> None:
    assert await team.burst(owner, "g10", 100, user=user) == 10

    assert await team.review(team.new_pod("next", "g10", owner=owner), user=user) == (
        "exceeded quota (the GPU budget of namespace lab): enough pods already wait for it; this pod's controller creates it "
        "when some of them have started",
    )


async def test_workflow_gets_enough_pods_to_show_that_it_is_larger_than_the_budget(team: _Team) -> None:
    team.free(90)
    team.add("split-0", "g50", owner=team.add_job("split", 2))
    assert await team.attempt("split-0") == ()

    assert await team.burst("argoproj.io/v1alpha1/Workflow/flow", "g10", 100, user="system:serviceaccount:argo:argo") == 11
    assert await team.attempt("flow-002") == ()


@pytest.mark.parametrize(
    ("owner", "user"),
    [
        ("v1/Pod/spark-driver", "system:serviceaccount:lab:spark"),
        ("actions.github.com/v1alpha1/EphemeralRunner/runner", "system:serviceaccount:arc:controller"),
        ("ray.io/v1/RayCluster/ray", "system:serviceaccount:kube-system:kuberay"),
        ("batch.volcano.sh/v1alpha1/Job/train", "system:serviceaccount:kube-system:volcano"),
        ("batch/v1/Job/managed-by-another-program", "system:serviceaccount:lab:operator"),
    ],
)
async def test_controller_that_is_not_known_to_retry_is_never_denied(team: _Team, owner: str, user: str) -> None:
    await team.fill_queue()

    assert await team.burst(owner, "g10", 70, user=user) == 70


@pytest.mark.parametrize("is_job", [True, False])
async def test_workload_that_fits_gets_all_its_pods_however_many_it_has(bench: Bench, team: _Team, is_job: bool) -> None:
    await bench.put("resourceclaimtemplates", template_of(share("g1", 1)))
    await team.fill_queue(31, "g1")

    assert await team.burst(team.add_job("train", 100) if is_job else _WEB, "g1", 100) == 100


async def test_large_job_has_one_waiting_pod_until_another_pod_could_take_its_turns(team: _Team) -> None:
    job = team.add_job("sweep", 100)
    assert await team.burst(job, "g10", 100) == 1
    assert await team.retried_workloads(60) == []

    team.add("other", "g10", priority=-5)

    assert await team.retried_workloads(2.5) == ["sweep"]
    assert await team.burst(job, "g10", 100) == 9


@pytest.mark.parametrize(("budget_gib", "admitted"), [(600, 51), (1100, 100)])
async def test_pods_that_fit_do_not_count_as_waiting(bench: Bench, team: _Team, budget_gib: int, admitted: int) -> None:
    await bench.put("namespaces", budget_namespace(budget_gib))

    assert await team.burst(team.add_job("sweep", 100), "g10", 100) == admitted


async def test_each_pod_that_starts_makes_room_for_one_more(team: _Team) -> None:
    await team.burst(_WEB, "g10", 100)
    await team.retried()

    team.free(10)
    assert await team.retried() == ["web-000"]
    assert await team.attempt("web-000") == ()
    await team.retried()

    assert await team.burst(_WEB, "g10", 100) == 1


async def test_batch_is_counted_before_the_watch_shows_it(team: _Team) -> None:
    with team.server.watches_delayed():
        assert await team.burst(_WEB, "g10", 100) == 10
        assert await team.burst(team.add_job("sweep", 100), "g10", 100) == 1


async def test_dry_runs_take_no_place_and_pods_that_were_never_stored_lose_theirs(team: _Team) -> None:
    for number in range(10):
        assert await team.review(team.new_pod(f"dry-{number}", "g10", owner=_WEB), is_dry_run=True) == ()
        assert await team.review(team.new_pod(f"lost-{number}", "g10", owner=_WEB)) == ()
    assert await team.burst(_WEB, "g10", 100) == 0

    assert await team.retried_workloads(7) == ["web"]
    assert await team.burst(_WEB, "g10", 100) == 10


@pytest.mark.parametrize(("pods", "admitted"), [(1, [1] * 32), (5, [5] * 7), (100, [1, 10, 10, 10, 10])])
async def test_jobs_behind_32_waiting_pods_keep_all_their_pods(team: _Team, pods: int, admitted: list[int]) -> None:
    jobs = [team.add_job(f"job{number}", pods) for number in range(40)]

    assert [await team.burst(job, "g10", pods) for job in jobs] == admitted + [0] * (40 - len(admitted))


async def test_job_is_denied_only_for_pods_that_would_start_before_it(team: _Team) -> None:
    older = team.add_job("older", 1)
    await team.fill_queue(template="g50")

    assert await team.burst(older, "g50", 1) == 1
    assert await team.burst(team.add_job("urgent", 1), "g50", 1, priority=5) == 1
    assert await team.burst(team.add_job("smaller", 1), "g10", 1) == 1
    assert await team.burst(_WEB, "g50", 1) == 1
    assert await team.burst(team.add_job("larger", 1), "g60", 1) == 0


async def test_job_that_has_started_gets_its_further_pods_behind_any_queue(team: _Team) -> None:
    team.free(10)
    gang, sweep = team.add_job("gang", 2), team.add_job("sweep", 1, completions=5)
    team.note_success("sweep")
    team.add("gang-0", "g10", owner=gang)
    assert await team.attempt("gang-0") == ()
    await team.fill_queue()

    assert [await team.burst(job, "g10", 1, priority=-5) for job in (gang, sweep)] == [1, 1]


async def test_job_passes_a_long_queue_that_waits_for_a_split_gang(team: _Team) -> None:
    team.free(70)
    team.add("split-0", "g50", owner=team.add_job("split", 2))
    assert await team.attempt("split-0") == ()
    for number in range(4):
        assert await team.burst(team.add_job(f"gang{number}", 8), "g10", 8) == 8

    assert await team.burst(team.add_job("single", 1), "g10", 1) == 1


async def test_pods_whose_claims_fail_for_another_reason_keep_out_only_their_like(team: _Team) -> None:
    team.free()
    await team.fill_queue()
    await team.retried(20)

    assert await team.burst(team.add_job("like", 1), "g10", 1) == 0
    assert await team.burst(team.add_job("other", 1), "g50", 1) == 1


async def test_pods_that_do_not_join_the_queue_or_cannot_wait_elsewhere_are_admitted(team: _Team) -> None:
    await team.fill_queue()
    job = team.add_job("train", 100)
    placed, grouped, named, queued = (team.new_pod(name, "g10", owner=job) for name in ("placed", "grouped", "named", "queued"))
    placed["spec"]["nodeName"] = "node-a"
    grouped["spec"]["schedulingGroup"] = {"podGroupName": "gang"}
    named["spec"]["resourceClaims"] = [{"name": "gpu", "resourceClaimName": "running"}]
    pods = [team.new_pod("bare", "g10"), gated(queued), team.new_pod("unknown", "absent", owner=job), placed, grouped, named]

    assert [await team.review(pod, is_dry_run=True) for pod in pods] == [()] * 6
    assert await team.burst(job, "g10", 1) == 0


async def test_invalid_pod_gets_its_own_error(team: _Team) -> None:
    await team.burst(_WEB, "g10", 100)

    assert await team.review(team.new_pod("wrong", "g10", owner=_WEB), errors=("it is privileged",)) == ("it is privileged",)


async def test_job_that_cannot_be_read_counts_as_a_workload_of_unknown_size(team: _Team) -> None:
    team.server.failures["get jobs"] = 503
    with team.server.watches_delayed():
        assert await team.burst(team.add_job("sweep", 100), "g10", 100) == 10


async def test_denied_jobs_are_retried_by_priority_and_age_as_places_become_free(team: _Team) -> None:
    await team.fill_queue()
    jobs = {name: team.add_job(name, 1) for name in ("patient", "z-old", "a-young")}
    for name, priority in (("patient", -5), ("a-young", 0), ("z-old", 0)):
        assert await team.burst(jobs[name], "g10", 1, priority=priority) == 0
    assert await team.retried_workloads(601) == []

    for name in ("bare-000", "bare-001"):
        team.server.delete("pods", name, "lab")

    assert await team.retried_workloads(2) == ["z-old", "a-young"]


async def test_denied_job_starts_before_the_pods_that_came_while_it_had_none(team: _Team) -> None:
    await team.fill_queue()
    job = team.add_job("train", 1)
    assert await team.burst(job, "g10", 1) == 0
    team.add("younger", "g10")
    for number in range(32):
        team.server.delete("pods", f"bare-{number:03}", "lab")
    await team.retried()
    assert await team.burst(job, "g10", 1) == 1
    await team.retried()

    team.free(10)

    assert await team.retried() == ["train-035"]


@pytest.mark.parametrize("labels", [{}, {"manager.nvidia.com/gpu-memory-budget": "110Gi"}], ids=["removed", "raised"])
async def test_workload_is_retried_once_when_its_pod_is_admitted(team: _Team, labels: dict[str, str]) -> None:
    await team.burst(_WEB, "g10", 100)

    team.server.put("namespaces", {"metadata": {"name": "lab", "labels": labels}})

    assert await team.retried_workloads(2.5) == ["web"]
    assert await team.retried_workloads(60) == ["web"]


async def test_workload_costs_no_request_unless_its_controller_was_denied_recently(team: _Team) -> None:
    await team.fill_queue()
    await team.burst(team.add_job("old", 1), "g10", 1)
    await team.retried_workloads(1010)
    await team.burst(team.add_job("recent", 1), "g10", 1)
    team.server.requests.clear()

    team.server.put("namespaces", {"metadata": {"name": "lab"}})

    assert await team.retried_workloads(60) == ["recent"]
    assert team.server.requests.count("get jobs") == 1
