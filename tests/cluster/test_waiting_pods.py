"""No pod waits while there is room for it: the real control plane, and two replicas of the webhook with the shipped deadlines."""

import json
import shlex
from collections import defaultdict
from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from functools import partial

import pytest

from vgpu_dra.settings import PublishSettings, Ratios
from vgpu_simulator.cluster.api import ApiError, Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.vgpu.rollout import kubectl
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.fan_out import (
    MEMORY_BUDGET,
    WORKLOADS,
    add_idle_node,
    create_job,
    finish_pods,
    label_namespace,
    pod_with,
    run_pods,
    wait_running,
    workload,
)
from vgpu_testkit.cluster.packing import DRA, TIMEOUT_S, Site, new_site
from vgpu_testkit.cluster.retries import create_retrying
from vgpu_testkit.cluster.vgpu.deployment import kubectl_vgpu
from vgpu_testkit.cluster.vgpu.webhook import has_denied, two_webhooks
from vgpu_testkit.dra.values import h100
from vgpu_testkit.kubectl.scheduling import claim_for, published, share

_MEMORY = "manager.nvidia.com/memory"


@pytest.fixture(scope="module")
def running_cluster(control_plane: Cluster) -> Cluster:
    return control_plane


@pytest.fixture(scope="module", autouse=True)
def replicas(running_cluster: Cluster) -> Iterator[None]:
    with two_webhooks(running_cluster, "--webhook-namespace=kube-public"):
        yield


@pytest.fixture
def site(cluster: Cluster) -> Iterator[Site]:
    with new_site(cluster) as found:
        add_idle_node(found)
        yield found


def _set_budget(site: Site, gib: int) -> None:
    """Returns when the API server knows it."""

    def is_limited() -> bool:
        try:
            site.api.create(f"{site.claims}?dryRun=All", {"metadata": {"name": "x"}, "spec": claim_for(share(70, 1))["spec"]})
        except ApiError as error:
            return f"is limited to {gib}Gi" in str(error)
        return False

    label_namespace(site, {MEMORY_BUDGET: f"{gib}Gi"})
    wait_until(is_limited, "the budget applies")


def _wait_bound(site: Site, count: int) -> list[Object]:
    path = f"{site.pods}?fieldSelector=spec.nodeName!="
    return site.api.wait_for(path, lambda pods: len(pods["items"]) == count, timeout_s=TIMEOUT_S)["items"]


def _add_workload(site: Site, resource: str, replicas: int) -> str:
    """Returns the path of a new workload whose pods request 1Gi. It is named after its resource."""
    collection = f"{WORKLOADS[resource]}/namespaces/{site.name}/{resource}"
    site.api.create(collection, workload(resource, resource, pod_with(site, {_MEMORY: "1Gi"})["spec"], replicas=replicas))
    return f"{collection}/{resource}"


def _wait_denied(site: Site, name: str, reason: str, text: str) -> None:
    events = f"/api/v1/namespaces/{site.name}/events?fieldSelector=involvedObject.name={name},reason={reason}"
    site.api.wait_for(events, lambda found: any(text in event["message"] for event in found["items"]), timeout_s=TIMEOUT_S)


def _count_allocated(site: Site, *, since: str, claims: int) -> list[int]:
    """Returns the number of allocated claims after each change, until that many have been deleted."""
    allocated, counts, deleted = set(), [], 0
    with closing(site.api.watch(site.claims, since=since, timeout_s=TIMEOUT_S)) as events:
        while deleted < claims:
            event = next(events)
            deleted += event["type"] == "DELETED"
            is_allocated = event["type"] != "DELETED" and "allocation" in event["object"]["status"]
            (allocated.add if is_allocated else allocated.discard)(event["object"]["metadata"]["name"])
            counts.append(len(allocated))
    return counts


def test_job_with_room_for_two_of_its_twenty_pods_completes_within_the_budget(site: Site) -> None:
    _set_budget(site, 20)
    since = site.api.get(site.claims)["metadata"]["resourceVersion"]
    job = create_job(site, {_MEMORY: "10Gi"}, pods=20)
    _wait_bound(site, 2)

    run_pods(site, count=20)

    site.api.wait_for(job, lambda found: found["status"].get("succeeded") == 20, timeout_s=TIMEOUT_S)
    assert max(_count_allocated(site, since=since, claims=20)) == 2


def test_burst_stays_in_its_controllers_until_the_budget_has_room(site: Site) -> None:
    _set_budget(site, 1)
    site.place(pod_with(site, {_MEMORY: "1Gi"}))

    paths = [_add_workload(site, resource, 4) for resource in ("jobs", "replicasets", "replicationcontrollers")]
    for path in paths:
        _wait_denied(site, path.rpartition("/")[2], "FailedCreate", "exceeded quota (the GPU budget")
    assert len(site.api.get(site.pods)["items"]) < 13

    label_namespace(site, {MEMORY_BUDGET: "13Gi"})
    _wait_bound(site, 13)
    for path in paths:
        site.api.delete(f"{path}?propagationPolicy=Background")


def test_large_pod_that_the_small_pods_of_a_job_pass_starts_by_the_words_of_why(site: Site) -> None:
    def wait_active(*, bound: int, total: int) -> list[str]:
        """Returns the names of the unfinished pods with a node."""

        def names(pods: Object) -> list[str]:
            return [pod["metadata"]["name"] for pod in pods["items"] if "nodeName" in pod["spec"]]

        def holds(pods: Object) -> bool:
            return (len(names(pods)), len(pods["items"])) == (bound, total)

        return names(site.api.wait_for(f"{site.pods}?fieldSelector=status.phase=Pending", holds, timeout_s=TIMEOUT_S))

    def finish(name: str) -> None:
        site.api.patch(f"{site.pods}/{name}/status", {"status": {"phase": "Succeeded"}})

    def is_passed() -> bool:
        finish(wait_active(bound=2, total=4)[0])
        wait_active(bound=2, total=4)
        return "have passed it" in why()

    why = partial(kubectl_vgpu, site.cluster, "why", "large", f"--namespace={site.name}")
    _set_budget(site, 20)
    job = f"{WORKLOADS['jobs']}/namespaces/{site.name}/jobs/sweep"
    sweep = workload("jobs", "sweep", pod_with(site, {_MEMORY: "10Gi"})["spec"], replicas=3)
    site.api.create(job.removesuffix("/sweep"), sweep | {"spec": sweep["spec"] | {"completions": 1000}})
    wait_active(bound=2, total=3)
    create_retrying(site.api, site.pods, pod_with(site, {_MEMORY: "20Gi"}) | {"metadata": {"name": "large"}})
    wait_until(is_passed, "a later pod of the Job holds a part of the budget", timeout_s=TIMEOUT_S)
    assert "wait for job/sweep, or set spec.suspend to true there until this pod has started" in why()

    site.api.patch(job, {"spec": {"suspend": True}})
    assert wait_active(bound=1, total=1) == ["large"]

    site.api.patch(job, {"spec": {"suspend": False}})
    assert wait_active(bound=1, total=2) == ["large"]
    finish("large")
    wait_active(bound=2, total=3)
    site.api.delete(f"{job}?propagationPolicy=Background")


def test_twenty_training_jobs_behind_a_full_budget_all_finish(site: Site) -> None:
    def find_whole_job(pods: Object) -> list[str]:
        """Returns the pods of a Job whose four workers are bound."""
        assert len(pods["items"]) <= 8
        workers = defaultdict(list)
        for pod in pods["items"]:
            workers[pod["metadata"]["labels"]["job-name"]].append(pod["metadata"]["name"])
        return next((names for names in workers.values() if len(names) == 4), [])

    _set_budget(site, 8)
    site.place(blocker := pod_with(site, {_MEMORY: "8Gi"}))
    for number in range(20):
        create_job(site, {_MEMORY: "1Gi"}, pods=4, name=f"train-{number:02}", completionMode="Indexed")
    _wait_denied(site, "train-19", "FailedCreate", "exceeded quota (the GPU budget")

    site.api.delete(f"{site.pods}/{blocker['metadata']['name']}", grace_s=0)

    bound = f"{site.pods}?labelSelector=job-name&fieldSelector=spec.nodeName!=,status.phase=Pending"
    for _ in range(20):
        for name in find_whole_job(site.api.wait_for(bound, find_whole_job, timeout_s=TIMEOUT_S)):
            site.api.patch(f"{site.pods}/{name}/status", {"status": {"phase": "Succeeded"}})
    assert len(site.api.get(f"{site.pods}?fieldSelector=status.phase=Succeeded")["items"]) == 80


def test_training_job_that_has_started_gets_the_rest_before_an_urgent_one_is_split(site: Site) -> None:
    site.create("/apis/scheduling.k8s.io/v1/priorityclasses", {"metadata": {"name": site.name}, "value": 5})
    _set_budget(site, 10)
    site.place(blocker := pod_with(site, {_MEMORY: "2Gi"}))
    create_job(site, {_MEMORY: "5Gi"}, pods=2, name="first")
    _wait_bound(site, 2)
    urgent = workload("jobs", "urgent", pod_with(site, {_MEMORY: "2Gi"})["spec"] | {"priorityClassName": site.name}, replicas=4)
    site.api.create(f"{WORKLOADS['jobs']}/namespaces/{site.name}/jobs", urgent)
    why = partial(kubectl_vgpu, site.cluster, "why", "job/urgent", f"--namespace={site.name}")
    wait_until(lambda: "/first (1 of 2 pods started)" in " ".join(why().split()), "why names the Job", timeout_s=TIMEOUT_S)

    site.api.delete(f"{site.pods}/{blocker['metadata']['name']}", grace_s=0)

    assert [pod["metadata"]["labels"]["job-name"] for pod in _wait_bound(site, 2)] == ["first", "first"]
    run_pods(site, count=6)


def test_two_jobs_finish_one_after_the_other_beside_a_service(site: Site) -> None:
    _set_budget(site, 5)
    spec = pod_with(site, {_MEMORY: "1Gi"})["spec"]
    site.api.create(f"{WORKLOADS['replicasets']}/namespaces/{site.name}/replicasets", workload("replicasets", "web", spec))
    _wait_bound(site, 1)
    # The first Job gets three shares. The fourth becomes free while the second, of higher priority, waits.
    site.place(blocker := pod_with(site, {_MEMORY: "1Gi"}))
    create_job(site, {_MEMORY: "1Gi"}, pods=4, name="first")
    wait_running(site, "job-name", [3])
    site.create("/apis/scheduling.k8s.io/v1/priorityclasses", {"metadata": {"name": site.name}, "value": 5})
    create_job(site, {}, pods=4, name="second", template={"spec": spec | {"priorityClassName": site.name}})
    site.api.wait_for(site.pods, lambda pods: len(pods["items"]) == 10, timeout_s=TIMEOUT_S)

    site.api.delete(f"{site.pods}/{blocker['metadata']['name']}", grace_s=0)

    for job in ("first", "second"):
        assert wait_running(site, "job-name", [4]) == [job]
        next(count for count in finish_pods(site.api, f"{site.pods}?labelSelector=job-name={job}&", 0) if count == 4)


def test_stateful_set_gets_the_room_of_an_evicted_pod_back(site: Site) -> None:
    _set_budget(site, 4)
    site.create("/apis/scheduling.k8s.io/v1/priorityclasses", {"metadata": {"name": site.name}, "value": 5})
    for name, priority in (("first", {}), ("second", {"priorityClassName": site.name})):
        document = workload("statefulsets", name, pod_with(site, {_MEMORY: "1Gi"})["spec"] | priority, replicas=4)
        document["spec"]["podManagementPolicy"] = "Parallel"
        site.api.create(f"{WORKLOADS['statefulsets']}/namespaces/{site.name}/statefulsets", document)
        wait_running(site, "app", [4])
    site.api.wait_for(site.pods, lambda pods: len(pods["items"]) == 8, timeout_s=TIMEOUT_S)

    site.api.delete(f"{site.pods}/first-1", grace_s=0)

    assert wait_running(site, "app", [4]) == ["statefulsets-first"]
    site.api.delete(f"{WORKLOADS['statefulsets']}/namespaces/{site.name}/statefulsets")


def _add_service(site: Site, resource: str, replicas: int, gib: int, **spec: str) -> None:
    document = workload(resource, resource, pod_with(site, {_MEMORY: f"{gib}Gi"})["spec"], replicas=replicas)
    document["spec"] |= spec
    site.api.create(f"/apis/apps/v1/namespaces/{site.name}/{resource}", document)


def _finish(site: Site, label: str, pods: int) -> None:
    finished = finish_pods(site.api, f"{site.pods}?labelSelector={label}&", 0)
    wait_until(lambda: next(finished) == pods, f"{pods} pods have run", timeout_s=TIMEOUT_S)


def test_workflow_finishes_beside_a_stateful_set_that_does_not_fit_beside_a_deployment(site: Site) -> None:
    _set_budget(site, 40)
    _add_service(site, "deployments", 1, 16)
    _wait_bound(site, 1)
    _add_service(site, "statefulsets", 2, 16, podManagementPolicy="Parallel")
    _wait_bound(site, 2)
    owner = {"apiVersion": "argoproj.io/v1alpha1", "kind": "Workflow", "name": "flow", "uid": "flow", "controller": True}

    for number in range(3):
        metadata = {"name": f"step-{number}", "labels": {"step": ""}, "ownerReferences": [owner]}
        create_retrying(site.api, site.pods, pod_with(site, {_MEMORY: "4Gi"}) | {"metadata": metadata})

    _wait_bound(site, 4)
    _finish(site, "step", 3)


def test_job_finishes_beside_a_stateful_set_that_never_becomes_ready(site: Site) -> None:
    _set_budget(site, 8)
    _add_service(site, "statefulsets", 6, 1)
    _wait_bound(site, 1)
    _add_service(site, "deployments", 3, 1)
    _wait_bound(site, 4)

    create_job(site, {_MEMORY: "1Gi"}, pods=6)

    _finish(site, "job-name", 6)


def test_advice_of_why_ends_the_wait_behind_a_stateful_set_that_lacks_the_room_of_an_endless_job(site: Site) -> None:
    commands: list[str] = []

    def names_the_job() -> bool:
        """Keeps the command of that very answer, because a later one can catch a pod in the midst of a retry."""
        output = kubectl_vgpu(site.cluster, "why", "job/sweep", f"--namespace={site.name}", "--output=json")
        verdict = json.loads(output)["reasons"][0]
        commands[:] = verdict.split("`")[1::2]
        return "waits for the room of job/endless" in verdict and bool(commands)

    _set_budget(site, 40)
    create_job(site, {_MEMORY: "16Gi"}, pods=1, name="endless", backoffLimit=0)
    _wait_bound(site, 1)
    _add_service(site, "statefulsets", 2, 16, podManagementPolicy="Parallel")
    _wait_bound(site, 2)
    create_job(site, {_MEMORY: "4Gi"}, pods=3)
    wait_until(names_the_job, "why names the Job", timeout_s=TIMEOUT_S)
    assert has_denied(site.cluster, site.name, "is held for StatefulSet statefulsets")

    kubectl(site.cluster, *shlex.split(commands[0])[1:])

    _finish(site, "job-name=sweep", 3)
    assert wait_running(site, "app", [1]) == ["statefulsets-statefulsets"]


def test_spark_driver_that_fails_at_a_denial_gets_all_its_executors(site: Site) -> None:
    _set_budget(site, 8)
    driver = site.api.create(site.pods, pod_with(site, {}))["metadata"]
    owner = {"apiVersion": "v1", "kind": "Pod", "name": driver["name"], "uid": driver["uid"], "controller": True}

    for _ in range(50):
        executor = pod_with(site, {_MEMORY: "1Gi"})
        site.api.create(site.pods, executor | {"metadata": executor["metadata"] | {"ownerReferences": [owner]}})

    _wait_bound(site, 1 + 8)


def test_deployment_starts_before_younger_tasks_without_an_owner(site: Site) -> None:
    def add_tasks(prefix: str, count: int) -> None:
        for number in range(count):
            task = pod_with(site, {_MEMORY: "1Gi"}) | {"metadata": {"name": f"{prefix}-{number:02}", "labels": {"task": prefix}}}
            create_retrying(site.api, site.pods, task)

    _set_budget(site, 8)
    site.place(blocker := pod_with(site, {_MEMORY: "8Gi"}))
    add_tasks("a", 66)  # Within one second, names decide the order.
    deployments = f"/apis/apps/v1/namespaces/{site.name}/deployments"
    site.api.create(deployments, workload("deployments", "b", pod_with(site, {_MEMORY: "1Gi"})["spec"]))
    site.api.wait_for(f"{site.pods}?labelSelector=app", lambda pods: pods["items"], timeout_s=TIMEOUT_S)
    add_tasks("c", 16)

    site.api.delete(f"{site.pods}?labelSelector=task=a&gracePeriodSeconds=0")
    site.api.delete(f"{site.pods}/{blocker['metadata']['name']}", grace_s=0)

    assert "".join(pod["metadata"]["name"][0] for pod in _wait_bound(site, 8)) == "bccccccc"
    assert any("manager.nvidia.com/retry" in pod["metadata"]["annotations"] for pod in site.api.get(site.pods)["items"])
    site.api.delete(f"{deployments}/b?propagationPolicy=Background")


def test_raised_budget_starts_pods_by_priority_and_age_and_a_removed_one_starts_all(site: Site) -> None:
    site.create("/apis/scheduling.k8s.io/v1/priorityclasses", {"metadata": {"name": site.name}, "value": 5})
    _set_budget(site, 30)
    site.place(pod_with(site, {_MEMORY: "30Gi"}))
    for name, memory, priority in (("a-large", "30Gi", ""), ("b", "10Gi", ""), ("c", "10Gi", ""), ("d", "9Gi", site.name)):
        pod = pod_with(site, {_MEMORY: memory})
        create_retrying(site.api, site.pods, {"metadata": {"name": name}, "spec": pod["spec"] | {"priorityClassName": priority}})
    # Not its Event: the controller writes those one by one, and drops them after a burst like that of the tests above.
    wait_until(lambda: has_denied(site.cluster, site.name, "this one requests 9Gi"), "the claim of the last pod is denied")

    label_namespace(site, {MEMORY_BUDGET: "50Gi"})
    assert [pod["metadata"]["name"] for pod in _wait_bound(site, 3)][:2] == ["b", "d"]

    label_namespace(site, {MEMORY_BUDGET: None})
    _wait_bound(site, 5)


def test_cores_ratio_lets_small_shares_fill_the_memory_of_an_l40s(site: Site) -> None:
    def publish(ratio: int) -> None:
        for document in published(f"{site.name}-a", l40s, settings=PublishSettings(ratios=Ratios(cores_percent=ratio))):
            document["spec"]["pool"]["generation"] = ratio
            site.create(f"{DRA}/resourceslices", {**document, "metadata": {"generateName": f"{site.name}-"}})

    def count_unschedulable(pods: Object) -> int:
        return sum("Unschedulable" in str(pod["status"].get("conditions")) for pod in pods["items"])

    l40s = replace(h100(0), name="NVIDIA L40S", memory_bytes=46068 << 20, reserved_bytes=609 << 20)
    publish(100)
    create_job(site, {_MEMORY: "2000Mi"}, pods=23)
    site.api.wait_for(site.pods, lambda pods: count_unschedulable(pods) == 13, timeout_s=TIMEOUT_S)
    _wait_bound(site, 10)

    publish(300)

    _wait_bound(site, 22)
