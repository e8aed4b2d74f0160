"""Pods that are alike share an evaluation on the page, and no pod gets the cause of another."""

import json

import pytest

from vgpu_kubectl.commands.ui import list_reader
from vgpu_kubectl.commands.ui.likeness import SharedAnswers
from vgpu_testkit.kubectl.documents import CLASSES, share_device, slice_of
from vgpu_testkit.kubectl.in_process import waiting_on_page
from vgpu_testkit.kubectl.tenant import NO_ROOM, Tenant
from vgpu_testkit.kubectl.ui.zones import bind_volume, node_in

DENIAL = 'admission webhook "gpu-budget.manager.nvidia.com" denied the claim of pod {}'


@pytest.fixture
def tenant(terminal) -> Tenant:
    tenant = Tenant(terminal)
    terminal.hidden = []
    tenant.objects |= {"nodes": [node_in("a", "node-a")], "resourceslices": [slice_of("node-a", share_device(0))]}
    tenant.objects |= {"deviceclasses": list(CLASSES), "persistentvolumeclaims": [], "persistentvolumes": []}
    return tenant


def test_replica_is_not_given_the_volume_of_its_sibling(tenant) -> None:
    database = tenant.workload("StatefulSet", "db", 8)
    for name, zone in (("db-0", "b"), ("db-1", "c")):
        bind_volume(tenant, tenant.pending(name, 8, NO_ROOM, database), zone=zone)

    assert [reasons[0] for reasons in waiting_on_page(tenant.terminal).values()] == [
        f"it cannot be scheduled to any GPU node (node-a: its PersistentVolume data-{name} cannot be used there)"
        for name in ("db-0", "db-1")
    ]


def test_replica_is_not_given_the_ephemeral_volume_of_its_sibling(tenant) -> None:
    """The replicas' specs are equal. Only the name of each leads to its volume."""
    job = tenant.workload("Job", "train", 8)
    for name, zone in (("train-0", "b"), ("train-1", "c")):
        bind_volume(tenant, tenant.pending(name, 8, NO_ROOM, job), zone=zone, is_ephemeral=True)

    assert [reasons[0] for reasons in waiting_on_page(tenant.terminal).values()] == [
        f"it cannot be scheduled to any GPU node (node-a: its PersistentVolume {name}-data cannot be used there)"
        for name in ("train-0", "train-1")
    ]


@pytest.mark.parametrize(
    "read",
    [
        lambda pod: pod["metadata"]["name"].upper(),
        lambda pod: pod["metadata"].get("creationTimestamp"),
        lambda pod: len(pod["metadata"]["labels"]),
        lambda pod: sorted(pod["metadata"]["labels"]),
        lambda pod: "only-second" in pod["metadata"]["labels"],
        lambda pod: pod["metadata"]["labels"] == {"app": "train"},
        lambda pod: pod["metadata"]["labels"] != {"app": "train"},
        lambda pod: (pod["metadata"]["labels"] | {}).get("only-second"),
        lambda pod: bool(pod["metadata"]["annotations"]),
        lambda pod: pod["spec"]["containers"][0]["image"],
        lambda pod: json.dumps(pod["spec"]),
        lambda pod: repr(pod["spec"]),
        lambda pod: {**pod["spec"]}["hostname"],
    ],
)
def test_whatever_an_evaluation_reads_tells_pods_apart(read) -> None:
    def pod(name: str, labels: dict[str, str]):
        metadata = {"name": name, "creationTimestamp": name, "labels": {"app": "train", **labels}, "annotations": labels}
        return {"metadata": metadata, "spec": {"hostname": f"{name}x", "containers": [{"image": f"{name}:1"}]}}

    pods, answers = [pod("first", {}), pod("second", {"only-second": "x"})], SharedAnswers(limit=2)

    found = [answers.find(each, [], lambda pod, _claims: hash(str(read(pod)))) for each in pods]

    assert found == [hash(str(read(each))) for each in pods]
    assert found[0] != found[1]


def test_replica_is_not_given_the_denial_of_its_sibling(tenant) -> None:
    job = tenant.workload("Job", "train", 8)
    for name in ("train-0", "train-1"):
        tenant.warn(tenant.unclaimed(name, 8, job), "FailedResourceClaimCreation", DENIAL.format(name))

    assert [reasons[0].rpartition(" ")[2] for reasons in waiting_on_page(tenant.terminal).values()] == ["train-0", "train-1"]


@pytest.mark.parametrize("kind", ["Job", "StatefulSet", "ReplicaSet"])
@pytest.mark.parametrize(
    ("obstacle", "evaluator"),
    [
        ("room", "evaluate_pending"),
        ("hidden room", "evaluate_pending"),
        ("budget", "explain_limits"),
        ("quota", "explain_limits"),
    ],
)
def test_replicas_are_evaluated_once(tenant, monkeypatch, kind, obstacle, evaluator) -> None:
    """They differ in all that real replicas do."""
    evaluate, calls = getattr(list_reader, evaluator), []
    monkeypatch.setattr(list_reader, evaluator, lambda *args, **kwargs: calls.append(args) or evaluate(*args, **kwargs))
    tenant.set_budget(memory="20Gi" if obstacle == "budget" else "1Pi")
    if obstacle == "hidden room":
        tenant = Tenant(tenant.terminal)
    owner = tenant.workload("Deployment" if kind == "ReplicaSet" else kind, "train", 50)
    owner = tenant.revision(owner, 1, 50) if kind == "ReplicaSet" else owner
    tenant.running("train-first", 50, owner)
    for index in range(110):
        name, indexed = f"train-{index}", {"batch.kubernetes.io/job-completion-index": str(index)}
        spec = {"hostname": name, "volumes": [{"name": f"token-{index}", "projected": {}}]}
        if obstacle == "quota":
            pod = tenant.unclaimed(name, 50, owner, **spec)
            tenant.warn(pod, "FailedResourceClaimCreation", "exceeded quota: gpus")
        else:
            message = NO_ROOM if obstacle == "hidden room" else NO_ROOM.replace("1", str(index))
            pod = tenant.pending(name, 50, message, owner, **spec)
        pod["metadata"] |= {field: (pod["metadata"][field] or {}) | indexed for field in ("labels", "annotations")}
        pod["metadata"]["creationTimestamp"] = f"2026-01-01T00:00:{index % 60:02}Z"

    causes = {reasons[0] for reasons in waiting_on_page(tenant.terminal).values()}

    assert (len(causes), len(calls)) == (1, 1)


def test_workloads_without_a_scheduled_replica_are_evaluated_once(tenant, monkeypatch) -> None:
    evaluate, calls = list_reader.evaluate_pending, []
    monkeypatch.setattr(list_reader, "evaluate_pending", lambda *args, **kwargs: calls.append(args) or evaluate(*args, **kwargs))
    for name in ("first", "second"):
        tenant.pending(f"{name}-0", 90, NO_ROOM, tenant.workload("Job", name, 90))

    assert (len(waiting_on_page(tenant.terminal)), len(calls)) == (2, 1)
