"""A replica that starts makes Kubernetes retry the pods and claims that were rejected while it was unavailable."""

import pytest
from structlog.testing import capture_logs

from vgpu_testkit.webhook.bench import Bench
from vgpu_testkit.webhook.budgets import start_retrying_replica
from vgpu_testkit.webhook.objects import template_of
from vgpu_testkit.webhook.queues import budget_namespace, pending_pod, share
from vgpu_testkit.webhook.slices import Object

_OUTAGE = 'Error creating: Internal error occurred: failed calling webhook "short-form.manager.nvidia.com": connection refused'
_CLAIM_OUTAGE = 'PodResourceClaim g60: Internal error occurred: failed calling webhook "memory-budget.manager.nvidia.com": EOF'
_UNTRANSLATED = "PodResourceClaim g60: ValidatingAdmissionPolicy 'vgpu-manager-nvidia-claims' with binding"
_DENIED = 'PodResourceClaim g60: admission webhook "memory-budget.manager.nvidia.com" denied the request'
_OF_ANOTHER = 'Internal error occurred: failed calling webhook "sidecar.example.com": connection refused'
_ONE_OF_TWO = {"spec": {"replicas": 2}, "status": {"replicas": 1}}


def _add_event(bench: Bench, kind: str, name: str, message: str) -> None:
    reason = "FailedResourceClaimCreation" if kind == "Pod" else "FailedCreate"
    metadata = {"namespace": "lab", "name": f"{kind}-{name}"}
    about = {"kind": kind, "name": name}
    bench.server.put("events", {"metadata": metadata, "involvedObject": about, "reason": reason, "message": message})


def _add_workload(bench: Bench, kind: str = "ReplicaSet", state: Object = _ONE_OF_TWO, message: str = _OUTAGE) -> None:
    bench.server.put(f"{kind.lower()}s", {"metadata": {"namespace": "lab", "name": "web"}, **state})
    _add_event(bench, kind, "web", message)


def _add_waiting_pod(bench: Bench, message: str) -> None:
    bench.server.put("resourceclaimtemplates", template_of(share("g60", 60)))
    bench.server.put("pods", pending_pod("waiting", "g60"))
    _add_event(bench, "Pod", "waiting", message)


def _count_retries(bench: Bench, resource: str = "replicasets") -> int:
    annotations = (version["metadata"].get("annotations", {}) for version in bench.server.versions(resource))
    return len({found.get("manager.nvidia.com/retry") for found in annotations} - {None})


@pytest.mark.parametrize(
    ("kind", "spec", "status", "retries"),
    [
        ("ReplicaSet", {"replicas": 1}, {}, 1),
        ("ReplicaSet", {"replicas": 1}, {"replicas": 1}, 0),
        ("ReplicationController", {"replicas": 2}, {"replicas": 1}, 1),
        ("StatefulSet", {"replicas": 2}, {"replicas": 1}, 1),
        ("StatefulSet", {"replicas": 0}, {}, 0),
        ("DaemonSet", {}, {"desiredNumberScheduled": 2, "updatedNumberScheduled": 1}, 1),
        ("DaemonSet", {}, {"desiredNumberScheduled": 2, "updatedNumberScheduled": 2}, 0),
        ("Job", {"parallelism": 2}, {"active": 1}, 1),
        ("Job", {"parallelism": 2, "completions": 9}, {"active": 2}, 0),
        ("Job", {"parallelism": 2, "completions": 9}, {"active": 1, "succeeded": 8}, 0),
        ("Job", {"parallelism": 1}, {"conditions": [{"type": "Failed", "status": "True"}]}, 0),
        ("Job", {"parallelism": 1}, {"conditions": [{"type": "Suspended", "status": "False"}]}, 1),
    ],
)
async def test_workload_is_retried_if_it_lacks_pods(bench: Bench, kind: str, spec: Object, status: Object, retries: int) -> None:
    _add_workload(bench, kind, {"spec": spec, "status": status})

    await start_retrying_replica(bench)
    await bench.time.advance(3)

    assert bench.server.requests.count(f"get {kind.lower()}s") == 1
    assert _count_retries(bench, f"{kind.lower()}s") == retries


async def test_retries_end_when_the_workload_has_its_pods(bench: Bench) -> None:
    _add_workload(bench)
    await start_retrying_replica(bench)
    await bench.time.advance(6)

    bench.server.put("replicasets", bench.server.get("replicasets", "web", "lab") | {"status": {"replicas": 2}})
    await bench.time.advance(120)

    assert (_count_retries(bench), bench.server.requests.count("get replicasets")) == (2, 3)


async def test_retries_of_a_workload_that_stays_rejected_end_after_a_minute(bench: Bench) -> None:
    _add_workload(bench)
    await start_retrying_replica(bench)
    await bench.time.advance(61)
    assert _count_retries(bench) == 7

    await bench.time.advance(600)

    assert _count_retries(bench) == 7


async def test_nothing_is_retried_before_the_replica_is_ready(bench: Bench) -> None:
    _add_workload(bench)
    bench.server.failures["list namespaces"] = 503
    await start_retrying_replica(bench)
    await bench.time.advance(120)
    assert _count_retries(bench) == 0

    bench.server.failures.clear()
    await bench.time.advance(13)

    assert _count_retries(bench) > 0


@pytest.mark.parametrize("request_name", ["list events", "get replicasets", "patch replicasets"])
async def test_unavailable_api_server_delays_the_retry(bench: Bench, request_name: str) -> None:
    _add_workload(bench)
    bench.server.failures[request_name] = 503
    await start_retrying_replica(bench)
    await bench.time.advance(3)

    bench.server.failures.clear()
    await bench.time.advance(3)

    assert _count_retries(bench) == 1


@pytest.mark.parametrize(
    ("request_name", "expected"),
    [
        ("list events", "what was rejected during an outage cannot be retried"),
        ("patch replicasets", "a workload whose pods were rejected cannot be retried"),
    ],
)
async def test_missing_permission_is_logged_once(bench: Bench, request_name: str, expected: str) -> None:
    _add_workload(bench)
    bench.server.failures[request_name] = 403

    with capture_logs() as logs:
        await start_retrying_replica(bench)
        await bench.time.advance(120)

    assert [entry["event"] for entry in logs if entry["log_level"] != "info"] == [expected]


async def test_deleted_workload_and_odd_events_do_not_stop_the_others(bench: Bench) -> None:
    for kind, name in (("ReplicaSet", "deleted"), ("ReplicaSet", ""), ("CloneSet", "web"), ("ReplicaSet", "a/b?c")):
        _add_event(bench, kind, name, _OUTAGE)
    _add_workload(bench)

    await start_retrying_replica(bench)
    await bench.time.advance(6)

    assert (_count_retries(bench), bench.server.requests.count("get replicasets")) == (2, 4)


@pytest.mark.parametrize("message", [_CLAIM_OUTAGE, _DENIED, _UNTRANSLATED], ids=["outage", "denied", "untranslated"])
async def test_waiting_pod_is_retried_in_a_cluster_without_budgets(bench: Bench, message: str) -> None:
    bench.server.put("namespaces", {"metadata": {"name": "lab"}})
    _add_waiting_pod(bench, message)

    await start_retrying_replica(bench)
    await bench.time.advance(4)

    assert _count_retries(bench, "pods") == 1


async def test_waiting_pod_is_not_retried_until_its_budget_has_room(bench: Bench) -> None:
    bench.server.put("namespaces", budget_namespace(50))
    _add_waiting_pod(bench, _CLAIM_OUTAGE)
    await start_retrying_replica(bench)
    await bench.time.advance(60)
    assert _count_retries(bench, "pods") == 0

    bench.server.put("namespaces", budget_namespace(60))
    await bench.time.advance(1)

    assert _count_retries(bench, "pods") == 1


async def test_rejections_by_others_cost_only_two_lists_of_events(bench: Bench) -> None:
    _add_workload(bench, message=_OF_ANOTHER)
    _add_waiting_pod(bench, _OF_ANOTHER)
    await start_retrying_replica(bench)
    bench.server.requests.clear()

    await bench.time.advance(120)

    assert bench.server.requests == ["list events", "list events"]
