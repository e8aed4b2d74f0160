"""Which workloads can be gangs, and what size they state."""

import pytest

from vgpu_kube.documents import Document
from vgpu_kube.pods.workloads import Member, Workload, can_be_gang, count_stated, read_job, read_member, read_stateful_set
from vgpu_testkit.webhook.queues import jobset_labels, leader_worker_metadata

_JOB, _STATEFUL_SET = Workload("batch", "Job", "train", "uid"), Workload("apps", "StatefulSet", "db", "uid")


def _object(spec: Document, status: Document | None = None) -> Document:
    return {"metadata": {"uid": "uid"}, "spec": spec, "status": status or {}}


def _member(owner: Workload, **metadata: Document) -> Member:
    reference = {"apiVersion": f"{owner.api_group}/v1", "kind": owner.kind, "name": owner.name, "uid": "uid", "controller": True}
    member = read_member({"metadata": {"ownerReferences": [reference], **metadata}, "spec": {}})
    assert member
    return member


@pytest.mark.parametrize(
    ("spec", "status", "is_gang"),
    [
        ({"parallelism": 4}, {}, True),
        ({"parallelism": 4, "completions": 4}, {"failed": 1, "failedIndexes": ""}, True),
        ({"parallelism": 4, "completions": 4}, {"failed": 1, "failedIndexes": "0"}, False),
        ({"parallelism": 4, "completions": 4}, {"succeeded": 1}, False),
        ({"parallelism": 4, "completions": 5}, {}, False),
    ],
)
def test_job_is_a_gang_only_while_all_its_pods_can_run_at_once(spec: Document, status: Document, is_gang: bool) -> None:
    assert can_be_gang(_JOB, lambda _: read_job(_object(spec, status))) is is_gang


@pytest.mark.parametrize(("policy", "is_gang"), [("Parallel", True), ("OrderedReady", False)])
def test_stateful_set_is_a_gang_only_if_it_creates_its_pods_at_once(policy: str, is_gang: bool) -> None:
    assert can_be_gang(_STATEFUL_SET, lambda _: read_stateful_set(_object({"podManagementPolicy": policy}))) is is_gang


@pytest.mark.parametrize(
    ("api_group", "kind", "is_gang", "is_service"),
    [
        ("apps", "ReplicaSet", False, True),
        ("apps", "DaemonSet", False, True),
        ("apps", "StatefulSet", True, True),
        ("batch", "Job", True, False),
        ("leaderworkerset.x-k8s.io", "LeaderWorkerSet", True, False),
        ("example.com", "ReplicaSet", True, False),
    ],
)
def test_kind_decides_without_a_controller(api_group: str, kind: str, is_gang: bool, is_service: bool) -> None:
    workload = Workload(api_group, kind, "name")

    assert (can_be_gang(workload, lambda _: None), workload.is_service) == (is_gang, is_service)


@pytest.mark.parametrize(("status", "stated"), [({}, {"workers": 6}), ({"failedIndexes": "1"}, {})])
def test_part_of_a_jobset_states_all_pods_of_its_jobs_until_one_fails_for_good(status: Document, stated: dict[str, int]) -> None:
    member = _member(_JOB, labels=jobset_labels("set", jobs=3))

    assert count_stated([member], lambda _: read_job(_object({"parallelism": 2}, status))) == stated


def test_leader_states_its_workers_and_is_no_member_of_its_stateful_set() -> None:
    member = _member(_STATEFUL_SET, **leader_worker_metadata("0", worker=0, size=4))

    assert (member.workload.kind, count_stated([member], lambda _: None)) == ("LeaderWorkerSet", {"": 3})
