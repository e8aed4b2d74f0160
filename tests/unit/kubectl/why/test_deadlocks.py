"""`why` and the page name the partly started workloads that hold a budget or the GPUs. The only GPU has 80 GiB."""

import pytest

from vgpu_testkit.advice.card import Card
from vgpu_testkit.advice.shapes import find_shape
from vgpu_testkit.kubectl.documents import CLASSES, Object, our_pod, share_device, slice_of
from vgpu_testkit.kubectl.in_process import waiting_on_page
from vgpu_testkit.kubectl.tenant import NO_ROOM, Tenant
from vgpu_testkit.kubectl.terminal import Terminal
from vgpu_testkit.messages import Mentions
from vgpu_testkit.webhook.queues import jobset_labels, leader_worker_metadata

DENIED = 'admission webhook "memory-budget.manager.nvidia.com" denied the request: namespace default is limited to 80Gi'
SUSPEND = """--type=merge -p '{"spec":{"suspend":true}}'"""


def start(tenant: Tenant, name: str, started: int, size: int, **shape) -> list[Object]:
    """Returns the pods of a workload that is younger than all others. They have 20 GiB each, unless `shape` has `gib`."""
    kind, gib = shape.pop("kind", "Job"), shape.pop("gib", 20)
    shape = ({"parallelism": size} if kind == "Job" else {"replicas": size}) | shape
    owner = tenant.workload(kind, name, gib, **({"podManagementPolicy": "Parallel"} if kind == "StatefulSet" else {}) | shape)
    spec = {"restartPolicy": "Never" if kind == "Job" else "Always"}
    pods = [tenant.running(f"{name}-{number}", gib, owner, **spec) for number in range(started)]
    for pod_name in (f"{name}-{number}" for number in range(started, size)):
        if tenant.objects["namespaces"][0]["metadata"].get("labels"):
            pods.append(tenant.unclaimed(pod_name, gib, owner, **spec))
            tenant.warn(pods[-1], "FailedResourceClaimCreation", DENIED)
        else:
            pods.append(tenant.pending(pod_name, gib, NO_ROOM, owner, **spec))
    for pod in pods:
        pod["metadata"]["creationTimestamp"] = f"2026-01-01T00:00:{len(tenant.objects['pods']):02}Z"
    return pods


def show_cluster(tenant: Tenant) -> None:
    tenant.objects |= {"nodes": [{"metadata": {"name": "node-a"}}], "deviceclasses": list(CLASSES), "devicetaintrules": []}
    tenant.objects["resourceslices"] = [slice_of("node-a", share_device(0))]
    tenant.objects["pods"].append(our_pod("dra-plugin", node="node-a", port=9401))
    tenant.terminal.hidden = []


def test_deadlock_under_a_budget_is_the_verdict_with_the_command_that_ends_it(tenant: Tenant) -> None:
    tenant.set_budget(memory="80Gi")
    start(tenant, "older", 2, 3)
    start(tenant, "newer", 2, 3)

    deadlock = (
        "Job default/older has 2 of 3 pods, and Job default/newer has 2 of 3 pods; if their pods need each other, this is a "
        "deadlock, and neither of them can finish; to end such a deadlock, suspend Job default/newer, which stops its running "
        f"pods: `kubectl patch job/newer -n default {SUSPEND}`"
    )
    assert tenant.why("older-2")[:2] == [deadlock, Mentions("it waits for the GPU budget")]
    assert waiting_on_page(tenant.terminal)["default/newer-2"][0] == deadlock


def test_deadlock_between_two_teams_on_a_full_gpu_is_the_verdict(tenant: Tenant) -> None:
    start(tenant, "ours", 2, 3)
    start(tenant, "theirs", 2, 3)
    for document in (document for documents in tenant.objects.values() for document in documents):
        if document["metadata"]["name"].startswith("theirs"):
            document["metadata"]["namespace"] = "other"
    show_cluster(tenant)

    deadlock = Mentions("Job default/ours has 2 of 3 pods, and Job other/theirs has 2 of 3", "patch job/theirs -n other")
    assert tenant.why("ours-2")[0] == deadlock
    assert waiting_on_page(tenant.terminal)["default/ours-2"][0] == deadlock


def test_tenant_on_full_gpus_gets_its_own_count_and_the_pointer_to_kueue(tenant: Tenant) -> None:
    start(tenant, "train", 2, 3)

    assert (
        "Job default/train has 2 of 3 pods; if they need each other, it can deadlock with another team's workload that has also "
        "started only some; Kueue starts a workload only as a whole: docs/operate/queues.md"
    ) in tenant.why("train-2")


@pytest.mark.parametrize("has_budget", [True, False])
@pytest.mark.parametrize("way_out", ["whole Job", "terminating pod", "batches", "success"])
def test_no_deadlock_is_named_while_a_holder_can_end(tenant: Tenant, way_out: str, has_budget: bool) -> None:
    tenant.set_budget(**{"memory": "80Gi"} if has_budget else {})
    start(tenant, "first", 2, 3)
    start(tenant, "second", 1, 3)
    third = start(tenant, "third", 1, 1 if way_out == "whole Job" else 3, **{"completions": 9} if way_out == "batches" else {})
    if way_out == "terminating pod":
        third[0]["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z"
    tenant.objects["jobs"][-1]["status"] = {"succeeded": int(way_out == "success")}
    show_cluster(tenant)

    assert "need each other" not in str(tenant.why("first-2"))


@pytest.mark.parametrize(
    ("kind", "marks", "name", "command"),
    [
        ("StatefulSet", lambda _: {}, "StatefulSet default/newer", "scale statefulset/newer -n default --replicas=0"),
        (
            "Job",
            lambda _: {"labels": jobset_labels("set", jobs=1)},
            "JobSet default/set",
            f"patch jobset/set -n default {SUSPEND}",
        ),
        (
            "StatefulSet",
            lambda number: leader_worker_metadata("1", worker=number, size=3),
            "group 1 of LeaderWorkerSet default/llm",
            "delete pod/newer-0 -n default --timeout=5m",
        ),
    ],
    ids=["StatefulSet", "JobSet", "LeaderWorkerSet"],
)
def test_each_kind_is_stopped_as_a_whole(tenant: Tenant, kind: str, marks, name: str, command: str) -> None:
    tenant.set_budget(memory="80Gi")
    start(tenant, "older", 2, 3)
    for number, pod in enumerate(start(tenant, "newer", 2, 3, kind=kind)):
        pod["metadata"] |= marks(number)

    assert tenant.why("older-2")[0] == Mentions(f"{name} has 2 of 3 pods", f"`kubectl {command}`")
    assert find_shape(f"kubectl {command}").stops_pods


def test_gang_that_fills_the_budget_beside_a_service_is_named_to_a_small_job(tenant: Tenant) -> None:
    tenant.set_budget(memory="80Gi")
    start(tenant, "web", 1, 1, kind="ReplicaSet")
    start(tenant, "large", 3, 4)
    start(tenant, "small", 0, 1)

    assert tenant.why("small-0")[1] == (
        "Job default/large has 3 of 4 pods, and the others do not fit beside pods that never end (replicaset/web); if its pods "
        "need each other, it can never finish; in that case, suspend Job default/large, which stops its running pods: "
        f"`kubectl patch job/large -n default {SUSPEND}`"
    )


def test_lone_workload_is_not_told_to_stop_itself(tenant: Tenant) -> None:
    tenant.set_budget(memory="80Gi")
    start(tenant, "db", 4, 5, kind="StatefulSet")

    assert tenant.why("db-4")[1] == (
        "StatefulSet default/db has 4 of 5 pods, and the others do not fit; if its pods need each other, it can never finish"
    )


@pytest.mark.parametrize(
    ("kind", "step", "command"),
    [
        ("Job", "suspend Job default/large, which stops its running pods", f"patch job/large -n default {SUSPEND}"),
        (
            "StatefulSet",
            "scale StatefulSet default/large down, which deletes its pods with the highest ordinals",
            "scale statefulset/large -n default --replicas=1",
        ),
    ],
)
def test_gang_that_lacks_the_room_of_a_job_is_named_with_the_way_out(tenant: Tenant, kind: str, step: str, command: str) -> None:
    tenant.set_budget(memory="80Gi")
    start(tenant, "web", 1, 1, kind="ReplicaSet", gib=10)
    start(tenant, "endless", 1, 1)
    start(tenant, "large", 1, 2, gib=30, kind=kind)
    start(tenant, "small", 0, 3, gib=10)

    held = (
        f"the GPU budget of its namespace has room for it, but holds that room for {kind} default/large (1 of 2 pods started); "
        "otherwise two workloads could each wait forever for the other's part; that workload waits for the room of job/endless; "
        f"if that room is never freed, this wait never ends; in that case, {step}: `kubectl {command}`"
    )
    assert tenant.why("small-0")[:2] == [held, Mentions("to start it sooner")]
    assert waiting_on_page(tenant.terminal)["default/small-0"][0] == held
    assert find_shape(f"kubectl {command}").stops_pods


@pytest.mark.parametrize(
    ("holder", "shape"),
    [("ReplicaSet", {}), ("Job", {"kind": "StatefulSet", "podManagementPolicy": "OrderedReady"})],
    ids=["beside a service", "OrderedReady"],
)
def test_workload_for_which_no_room_is_held_is_not_blamed(tenant: Tenant, holder: str, shape: dict[str, str]) -> None:
    tenant.set_budget(memory="80Gi")
    start(tenant, "holder", 1, 1, kind=holder, gib=10)
    start(tenant, "large", 1, 2, gib=40, **shape)
    start(tenant, "small", 0, 2)

    assert tenant.why("small-0")[0] == Mentions("has room for it now, so it starts within a minute")


@pytest.mark.parametrize(
    ("kind", "verdict"),
    [
        ("StatefulSet", Mentions("StatefulSet default/db (1 of 3 pods started)", "if its other pods never start, scale")),
        ("ReplicaSet", Mentions("within a minute")),
    ],
)
def test_room_is_held_for_pods_that_are_only_stated(tenant: Tenant, kind: str, verdict: str) -> None:
    tenant.set_budget(memory="80Gi")
    start(tenant, "db", 1, 1, kind=kind)
    tenant.objects[f"{kind.lower()}s"][0]["spec"]["replicas"] = 3
    start(tenant, "sweep", 0, 2, gib=40)

    assert tenant.why("sweep-0")[0] == verdict


@pytest.mark.parametrize(("kind", "is_advised"), [("Deployment", True), ("StatefulSet", False)])
def test_fewer_replicas_are_not_advised_for_a_possible_gang(terminal: Terminal, kind: str, is_advised: bool) -> None:
    card = Card(terminal, 40)
    owner = card.web(16, kind=kind, replicas=3)
    for name in ("web-0", "web-1"):
        card.run(name, 16, owner, peak_mib=14300)
    card.pending("web-2", 16, NO_ROOM, owner)

    reasons = str(card.why("web-2"))

    assert ("add a GPU" in reasons, "run 2 replicas" in reasons) == (True, is_advised)
