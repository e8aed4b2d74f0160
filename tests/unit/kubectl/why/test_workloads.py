"""`why` for a workload: which pod it explains, and what it says if there is none."""

import json
from argparse import ArgumentTypeError

import pytest

from vgpu_kubectl.commands.why import why
from vgpu_kubectl.output.arguments.references import parse_pod_or_workload, workload_kind
from vgpu_testkit.kubectl.documents import Object, our_pod
from vgpu_testkit.kubectl.in_process import json_output
from vgpu_testkit.kubectl.tenant import NO_ROOM, Tenant
from vgpu_testkit.messages import Mentions
from vgpu_webhook.budgets.policy.sentences import explain_backlog

REJECTED = 'Error creating: admission webhook "short-form.manager.nvidia.com" denied the request: did you mean 8Gi?'
BACKLOG = f'Error creating: admission webhook "pods.manager.nvidia.com" denied the request: {explain_backlog("default")}'


def test_kinds_have_the_forms_of_kubectl() -> None:
    words = "deploy Deployments deployment.v1.apps sts ds rs rc jobs.batch cj job.volcano.sh team"

    assert list(map(workload_kind, words.split())) == [
        *["Deployment"] * 3,
        *("StatefulSet", "DaemonSet", "ReplicaSet", "ReplicationController", "Job", "CronJob", "", ""),
    ]


@pytest.mark.parametrize("text", ["deploy/", "deploy/a?watch=1", "job/a/b", "node/a", "job.volcano.sh/a"])
def test_invalid_reference_is_rejected(text: str) -> None:
    with pytest.raises(ArgumentTypeError):
        parse_pod_or_workload(text)


@pytest.mark.parametrize("typed", ["deploy/web", "deployments web", "-A deployment.apps/web"])
def test_waiting_pod_is_explained_instead_of_a_running_one(tenant: Tenant, typed: str) -> None:
    current = tenant.revision(tenant.workload("Deployment", "web", 25), 1, 25)
    tenant.running("web-a", 25, current)
    tenant.pending("web-b", 25, NO_ROOM, current)
    tenant.pending("stranger", 8, NO_ROOM)

    printed = tenant.terminal.type("why", *typed.split()).stdout

    assert printed.startswith("No GPU has room for 25Gi and 10 %")
    assert "This is about pod web-b of deployment/web." in printed.splitlines()


def test_pod_in_a_namespace_named_like_a_kind_is_still_found(tenant: Tenant) -> None:
    tenant.terminal.hidden = []
    tenant.workload("Job", "train", 8, suspend=True)
    tenant.add("Pod", "train", metadata={"namespace": "jobs"}, spec={"containers": []}, status={"phase": "Succeeded"})

    def phase(*typed: str) -> object:
        return json.loads(tenant.terminal.type("why", *typed, "-o", "json").stdout)["phase"]

    assert [phase("jobs/train"), phase("job/train"), phase("jobs/train", "-n", "default")] == ["Succeeded", None, None]


def test_missing_workload_is_an_error(tenant: Tenant) -> None:
    done = tenant.terminal.type("why", "sts/typo")

    assert (done.returncode, done.stderr) == (1, Mentions("statefulsets", "typo", "not found"))


def test_json_has_the_keys_of_the_pod_and_its_name(tenant: Tenant) -> None:
    cron_job = tenant.add("CronJob", "nightly", spec={"jobTemplate": {}})
    tenant.pending("nightly-1-a", 25, NO_ROOM, tenant.workload("Job", "nightly-1", 25, cron_job))

    of_workload, of_pod = (json_output(tenant.terminal, why, pod=name) for name in ("CronJob/nightly", "nightly-1-a"))

    assert of_workload == {"pod": "nightly-1-a", **of_pod}
    assert list(of_pod) == ["phase", "node", "fits", "fits_without", "reasons"]


@pytest.mark.parametrize(
    ("kind", "backoff"),
    [("StatefulSet", "17 minutes"), ("DaemonSet", "17 minutes"), ("ReplicaSet", "17 minutes"), ("Job", "one minute")],
)
def test_rejection_is_explained_without_a_pod(tenant: Tenant, kind: str, backoff: str) -> None:
    workload = tenant.workload(kind, "x", 8)
    workload["status"] = {"desiredNumberScheduled": 1}
    tenant.warn(workload, "FailedCreate", REJECTED)

    assert json_output(tenant.terminal, why, pod=f"{kind}/x") == {
        "pod": None,
        "phase": None,
        "node": None,
        "reasons": [
            f"the API server rejects its pods: FailedCreate: {REJECTED}",
            Mentions(backoff, f"annotate {kind.lower()}/x"),
        ],
    }


def test_cordon_that_keeps_the_webhook_down_comes_first_with_its_command(tenant: Tenant) -> None:
    webhook = our_pod("webhook", node="", port=9443)
    unschedulable = {"type": "PodScheduled", "status": "False", "message": "0/1 nodes: 1 node(s) were unschedulable."}
    tenant.objects["pods"].append(webhook | {"status": {"phase": "Pending", "conditions": [unschedulable]}})
    tenant.objects["nodes"] = [{"metadata": {"name": "node-a"}, "spec": {"unschedulable": True}}]
    tenant.terminal.hidden = []
    tenant.warn(tenant.workload("Job", "x", 8), "FailedCreate", "failed calling webhook")

    assert tenant.terminal.type("why", "job/x", "--context=b").stdout.splitlines()[:4] == [
        "The webhook has no node to run on, because of the cordon on node-a.",
        "  When the maintenance of node-a is finished, uncordon it:",
        "    kubectl uncordon node-a --context=b",
        "The API server rejects its pods: FailedCreate: failed calling webhook.",
    ]


def test_workload_behind_a_long_queue_for_the_budget_is_told_that_its_pods_come_by_themselves(tenant: Tenant) -> None:
    tenant.warn(tenant.workload("Job", "sweep", 8), "FailedCreate", BACKLOG)

    assert tenant.why("Job/sweep") == [
        "other pods already wait for the GPU budget of its namespace, so this workload's missing pods are not created yet; its "
        "controller creates them as the others start",
        "to start it sooner, stop or shrink other pods, or ask an administrator to raise the budget",
    ]


def test_waiting_pod_of_a_burst_is_explained_before_those_that_are_not_created(tenant: Tenant) -> None:
    job = tenant.workload("Job", "sweep", 25, parallelism=100)
    tenant.warn(job, "FailedCreate", BACKLOG)
    tenant.running("sweep-a", 25, job)
    tenant.pending("sweep-b", 25, NO_ROOM, job)

    found = json_output(tenant.terminal, why, pod="Job/sweep")

    assert (found["pod"], found["reasons"][0]) == ("sweep-b", Mentions("no GPU has room"))
    assert found["reasons"][-1] == Mentions("missing pods are not created yet")


def test_rejection_outlasts_its_event_in_the_current_replica_set(tenant: Tenant) -> None:
    web = tenant.workload("Deployment", "web", 8)
    failure = {"type": "ReplicaFailure", "status": "True", "reason": "FailedCreate", "message": REJECTED}
    tenant.revision(web, 10, 8)["status"] = {"conditions": [failure]}
    tenant.running("old", 8, tenant.revision(web, 9, 8))

    assert tenant.why("Deployment/web")[0] == Mentions("rejects its pods", "did you mean 8Gi")


@pytest.mark.parametrize(("replicas", "seen"), [(1, "2026-01-01T00:00:09Z"), (2, "2026-01-01T00:00:01Z")])
def test_rejection_that_is_over_is_not_reported(tenant: Tenant, replicas: int, seen: str) -> None:
    workload = tenant.workload("StatefulSet", "db", 25, replicas=replicas)
    tenant.warn(workload, "FailedCreate", REJECTED, lastTimestamp=seen)
    tenant.pending("db-0", 25, NO_ROOM, workload)["metadata"]["creationTimestamp"] = "2026-01-01T00:00:05Z"

    assert tenant.why("StatefulSet/db")[0] == Mentions("no GPU has room")


@pytest.mark.parametrize(
    ("kind", "fields", "fact"),
    [
        ("Deployment", {"spec": {"replicas": 0}}, "scaled to 0"),
        ("Deployment", {"spec": {}}, "no pods yet"),
        ("Job", {"spec": {"suspend": True}}, "suspended"),
        ("Job", {"spec": {"suspend": True}, "metadata": {"labels": {"kueue.x-k8s.io/queue-name": "gpus"}}}, "the queue gpus"),
        ("Job", {"spec": {}, "status": {"conditions": [{"type": "Complete", "status": "True"}]}}, "Complete"),
        ("DaemonSet", {"spec": {}, "status": {"desiredNumberScheduled": 0}}, "no node matches"),
        ("CronJob", {"spec": {"jobTemplate": {}}}, "no Job"),
    ],
)
def test_workload_without_pods_says_why(tenant: Tenant, kind: str, fields: Object, fact: str) -> None:
    tenant.add(kind, "x", **fields)

    assert tenant.why(f"{kind}/x") == [Mentions(fact)]


def test_suspended_job_of_a_cron_job_goes_before_the_pods_of_earlier_runs(tenant: Tenant) -> None:
    cron_job = tenant.add("CronJob", "nightly", spec={"jobTemplate": {}})
    tenant.running("done", 8, tenant.workload("Job", "nightly-1", 8, cron_job))["status"] = {"phase": "Succeeded"}
    tenant.workload("Job", "nightly-2", 8, cron_job, suspend=True)["metadata"]["creationTimestamp"] = "2026-01-01T00:00:00Z"

    assert tenant.why("CronJob/nightly") == [Mentions("suspended")]
