"""The preemption job and its requests, on an in-memory API server with a virtual clock. The tests act as the scheduler."""

import asyncio
import socket
from contextlib import asynccontextmanager

import pytest
from prometheus_client import CollectorRegistry
from structlog.testing import capture_logs

from vgpu_controller import app, config
from vgpu_controller.preemption import service, writes
from vgpu_controller.preemption.cleanup import release_all
from vgpu_controller.preemption.policy.objects import read_pod
from vgpu_controller.preemption.service import Preemption
from vgpu_daemon import run
from vgpu_kube.errors import ApiNotFound, ApiUnavailable
from vgpu_kube.scheduling import holds
from vgpu_testkit.preemption.api_server import PreemptionServer
from vgpu_testkit.preemption.world import WHOLE, World, uid_of

pytestmark = pytest.mark.usefixtures("virtual_time", "freeze_caches")

KEY = "status-taint.cluster-autoscaler.kubernetes.io/vgpu-preemption"
BOTH = ["a/gpu-0", "a/vgpu-0"]
VICTIMS = ["old1", "old2"]
DRAIN = {"key": "example.com/drain", "effect": "NoSchedule"}


def _server(**options):
    """Returns a cluster in which the pod `new` needs the GPU of `old1` and `old2`."""
    world = World("a")
    for name in VICTIMS:
        world.run(name, "a", 30, terminationGracePeriodSeconds=600)
    world.wait("new", WHOLE)
    return PreemptionServer(world, **options)


@asynccontextmanager
async def _job(server, virtual_time):
    """Runs the job for two seconds and then during the block. Yields a function that reads the gauge of held devices."""
    registry = CollectorRegistry()
    async with run.background_tasks({"preemption": Preemption(server.client(), registry).serve()}):
        await virtual_time.advance(2)
        yield lambda: [
            registry.get_sample_value("vgpu_controller_held_devices", {"state": state}) for state in ("active", "stale")
        ]


def _bind(server, name):
    pod = server.get("pods", name, "default")
    server.put("pods", {**pod, "spec": {**pod["spec"], "nodeName": "a"}})


async def test_gpu_is_held_while_the_victims_exit_and_the_node_only_for_the_handover(virtual_time):
    server = _server()
    async with _job(server, virtual_time) as held:
        assert (server.terminating(), server.rules(), server.taints("a"), held()) == (VICTIMS, BOTH, [], [2, 0])

        server.finish(*VICTIMS)
        await virtual_time.advance(1)
        assert (server.rules(), server.taints("a")) == ([], [KEY])
        assert holds.attempts(server.get("pods", "new", "default")) == (server.get("nodes", "a")["spec"]["taints"][0]["value"],)

        _bind(server, "new")
        await virtual_time.advance(1)
        assert (server.rules(), server.taints("a"), held()) == ([], [], [0, 0])
    assert held() == [None, None]


async def test_job_acts_and_freezes_its_caches_only_when_it_has_listed_the_cluster(freeze_caches, virtual_time):
    server = _server()
    server.failures["list poddisruptionbudgets"] = 503
    async with _job(server, virtual_time):
        assert (server.rules(), freeze_caches.call_count) == ([], 0)

        server.failures.clear()
        await virtual_time.advance(10)
        assert (server.rules(), freeze_caches.call_count) == (BOTH, 1)


async def test_victims_are_marked_and_counted_and_both_sides_are_told(virtual_time):
    server, registry = _server(), CollectorRegistry()
    pod = server.get("pods", "old1", "default")
    server.put("pods", {**pod, "status": {"conditions": [{"type": "Ready"}, {"type": "DisruptionTarget", "status": "False"}]}})

    async with run.background_tasks({"preemption": Preemption(server.client(), registry).serve()}):
        await virtual_time.advance(5)

    conditions = server.get("pods", "old1", "default")["status"]["conditions"]
    assert [(entry["type"], entry.get("status")) for entry in conditions] == [("Ready", None), ("DisruptionTarget", "True")]
    assert registry.get_sample_value("vgpu_controller_preempted_pods_total") == 2
    assert [(event["involvedObject"]["name"], event["type"], event["message"]) for event in server.versions("events")] == [
        ("old1", "Warning", "preempted on node a for a GPU pod with priority 100"),
        ("old2", "Warning", "preempted on node a for a GPU pod with priority 100"),
        ("new", "Normal", "it preempts 2 pods of lower priority on node a"),
    ]


async def test_job_waits_for_lagging_watches_after_a_failed_write_and_creates_no_rule_twice(virtual_time):
    server = _server()
    server.failures["create devicetaintrules"] = 503
    async with _job(server, virtual_time):
        server.failures.clear()
        server.requests.clear()
        with server.watches_delayed():
            await virtual_time.advance(2)
            assert (server.requests.count("create devicetaintrules"), server.terminating()) == (2, [])

        await virtual_time.advance(2)
        assert server.terminating() == VICTIMS


async def test_lagging_watches_make_the_job_delete_no_victim_and_no_rule_twice(virtual_time):
    server = _server()
    server.failures["delete pods"] = 503
    async with _job(server, virtual_time):
        server.failures.clear()
        with server.watches_delayed():
            await virtual_time.advance(3)
            assert server.terminating() == ["old1"]
        await virtual_time.advance(2)
        assert (server.terminating(), len(server.events("VgpuPreempted"))) == (VICTIMS, 2)

        server.failures["delete devicetaintrules"] = 503
        server.finish("new")
        await virtual_time.advance(2)
        server.failures.clear()
        server.requests.clear()
        with server.watches_delayed():
            await virtual_time.advance(3)
        assert (server.rules(), server.requests.count("delete devicetaintrules")) == ([], 2)


@pytest.mark.parametrize("change", ["deleted", "terminating", "replaced", "bound"])
async def test_silent_watch_makes_the_job_delete_no_victim_for_a_pod_that_waits_no_more(change, virtual_time):
    server = _server(rules_version=None)
    server.failures["delete pods"] = 503
    async with _job(server, virtual_time):
        server.break_watches()
        pod = server.get("pods", "new", "default")
        if change == "bound":
            server.put("pods", {**pod, "spec": {**pod["spec"], "nodeName": "b"}})
        elif change == "terminating":
            server.put("pods", {**pod, "metadata": {**pod["metadata"], "deletionTimestamp": "2027-01-15T09:00:00Z"}})
        else:
            server.finish("new")
        if change == "replaced":
            server.put("pods", {**pod, "metadata": {**pod["metadata"], "uid": "other"}, "spec": {**pod["spec"], "priority": 0}})
        server.failures.clear()

        await virtual_time.advance(5)

        assert (set(server.terminating()) - {"new"}, server.taints("a")) == (set(), [])


async def test_replacement_that_takes_the_room_at_once_is_not_deleted_in_the_same_attempt(monkeypatch, virtual_time):
    world = World("a")
    world.run("old", "a", terminationGracePeriodSeconds=0)
    world.wait("new", WHOLE)
    server, delete = PreemptionServer(world), writes.delete

    async def delete_and_replace(api, victim, message):
        deleted, name = await delete(api, victim, message), f"after-{victim.name}"
        server.finish(victim.name)
        world.run(name, "a")
        server.put("pods", world.pods[name])
        server.put("resourceclaims", world.claims[name])
        return deleted

    monkeypatch.setattr(writes, "delete", delete_and_replace)
    async with _job(server, virtual_time):
        await virtual_time.advance(3)

        assert (sorted(server.names("pods")), server.rules()) == (["after-old", "new"], [])


async def test_event_that_cannot_be_written_is_logged_and_delays_no_preemption(virtual_time):
    server = _server()
    server.failures["create events"] = 403
    with capture_logs() as logs:
        async with _job(server, virtual_time):
            assert server.terminating() == VICTIMS

    assert [entry["event"] for entry in logs].count("a request for preemption failed") == 1


@pytest.mark.parametrize(
    ("request_", "status"), [("list devicetaintrules", 503), ("create devicetaintrules", 503), ("delete devicetaintrules", 403)]
)
async def test_failing_request_is_logged_and_retried_once_a_second(request_, status, virtual_time):
    server = _server()
    server.failures[request_] = status
    with capture_logs() as logs:
        async with _job(server, virtual_time):
            if server.terminating():
                server.finish("new")
            server.requests.clear()
            await virtual_time.advance(10)

    assert 8 <= server.requests.count(request_) <= 22  # a GPU has two rules
    assert "a request for preemption failed" in [entry["event"] for entry in logs]


async def test_rule_names_its_pod_and_is_owned_by_the_cluster_role(virtual_time):
    server = _server()
    async with _job(server, virtual_time):
        rule = server.get("devicetaintrules", server.names("devicetaintrules")[0])

    owner = {"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole", "name": "vgpu-controller-gpu-holds"}
    assert rule["metadata"]["ownerReferences"] == [{**owner, "uid": "uid-of-role"}]
    assert rule["metadata"]["name"].startswith(f"vgpu-preemption-{uid_of('new')}-")
    assert rule["spec"]["taint"] == {
        "key": KEY,
        "value": uid_of("new"),
        "effect": "NoSchedule",
        "timeAdded": "2027-01-15T08:00:00Z",
    }


@pytest.mark.parametrize(
    ("rules_version", "release", "rules", "taints"),
    [(None, "v1.36.5", [], [KEY]), ("v1beta2", "v1.36.2", [], [KEY]), ("v1beta2", "v1.36.3", BOTH, [])],
)
async def test_node_is_tainted_instead_where_the_scheduler_obeys_no_rules(rules_version, release, rules, taints, virtual_time):
    server = _server(rules_version=rules_version)
    server.version = release

    async with _job(server, virtual_time):
        assert (server.terminating(), server.rules(), server.taints("a")) == (VICTIMS, rules, taints)


@pytest.mark.parametrize("request_", ["create devicetaintrules", "get clusterroles"])
async def test_node_is_tainted_while_rules_are_denied(request_, monkeypatch, virtual_time):
    monkeypatch.setattr(service, "_RULES_RETRY_S", 5)
    server = _server()
    server.failures[request_] = 403
    with capture_logs() as logs:
        async with _job(server, virtual_time):
            assert (server.terminating(), server.rules(), server.taints("a")) == (VICTIMS, [], [KEY])

            server.failures.clear()
            await virtual_time.advance(5)
            assert (server.rules(), server.taints("a")) == (BOTH, [])

    assert [entry["event"] for entry in logs].count("GPUs cannot be held, so whole nodes are held instead") == 1


async def test_no_pod_is_deleted_until_its_rules_exist(virtual_time):
    server = _server()
    server.failures["create devicetaintrules"] = 503
    async with _job(server, virtual_time):
        await virtual_time.advance(5)
        assert (server.terminating(), "create devicetaintrules" in server.requests) == ([], True)

        server.failures.clear()
        await virtual_time.advance(5)
        assert (server.terminating(), server.rules()) == (VICTIMS, BOTH)


async def test_rule_of_an_administrator_drains_the_gpu_and_is_never_deleted(virtual_time):
    server = _server()
    server.put("devicetaintrules", {"metadata": {"name": "drain"}, "spec": {"deviceSelector": {"pool": "a"}, "taint": DRAIN}})
    async with _job(server, virtual_time):
        assert (server.terminating(), server.rules(), len(server.events("VgpuNotPreempting"))) == ([], ["a/"], 1)

        server.delete("devicetaintrules", "drain")
        await virtual_time.advance(5)
        assert server.terminating() == VICTIMS


async def test_rules_that_cannot_be_deleted_are_counted_as_stale(virtual_time):
    server = _server()
    async with _job(server, virtual_time) as held:
        server.failures["delete devicetaintrules"] = 403
        server.finish("new")
        await virtual_time.advance(3)
        assert (held(), server.rules()) == ([0, 2], BOTH)

        server.failures.clear()
        await virtual_time.advance(3)
        assert (held(), server.rules()) == ([0, 0], [])


@pytest.mark.parametrize("rules_version", ["v1", None])
async def test_no_pod_is_deleted_while_a_watch_fails_but_holds_are_released(rules_version, virtual_time):
    server = _server(rules_version=rules_version)
    server.failures["delete pods"] = 503  # The hold is then in place, and only the deletion is missing.
    server.failures["watch poddisruptionbudgets"] = 503
    async with _job(server, virtual_time):
        del server.failures["delete pods"]
        await virtual_time.advance(10)
        assert (server.terminating(), bool(server.rules() or server.taints("a"))) == ([], True)

        server.finish("new")
        await virtual_time.advance(3)
        assert (server.terminating(), server.rules(), server.taints("a")) == ([], [], [])


@pytest.mark.parametrize("denied", VICTIMS)
async def test_no_victim_is_deleted_if_the_deletion_of_one_is_denied(denied, virtual_time):
    server = _server()
    server.failures[f"delete pods {denied}"] = 403
    async with _job(server, virtual_time):
        await virtual_time.advance(5)

        assert (server.terminating(), server.rules(), server.requests.count("delete pods")) == ([], [], 2)


@pytest.mark.parametrize("rules_version", ["v1", None])
@pytest.mark.parametrize("request_", ["patch pods new", "patch nodes"])
async def test_no_victim_is_deleted_if_the_handover_would_be_denied(request_, rules_version, virtual_time):
    server = _server(rules_version=rules_version)
    server.failures[request_] = 403
    async with _job(server, virtual_time):
        assert (server.terminating(), server.rules(), server.taints("a")) == ([], [], [])
        assert server.events("VgpuNotPreempting") == [
            "it preempts no pod: the API server denies the controller a change of the pod or its node; see the controller's log"
        ]

        server.failures.clear()
        await virtual_time.advance(6)
        assert server.terminating() == VICTIMS


async def test_taking_and_releasing_a_hold_keeps_the_other_taints():
    server = _server()
    others = [DRAIN, {"key": "example.com/avoid", "effect": "PreferNoSchedule"}, {"key": "example.com/x", "effect": "NoExecute"}]
    server.put("nodes", {"metadata": {"name": "b"}, "spec": {"taints": others}})

    held = await writes.set_hold(server.client(), "b", "1")
    released = await writes.set_hold(server.client(), "b", None)

    assert held["spec"]["taints"] == [
        *others,
        {"key": KEY, "value": "1", "effect": "NoSchedule", "timeAdded": "2027-01-15T08:00:00Z"},
    ]
    assert released["spec"]["taints"] == others


async def test_pod_that_has_taken_the_victims_name_is_not_touched():
    server = _server()
    pod = server.get("pods", "old1", "default")
    server.delete("pods", "old1", "default")
    successor = server.put("pods", {**pod, "metadata": {**pod["metadata"], "uid": "another"}})

    with pytest.raises(ApiNotFound):
        await writes.delete(server.client(), read_pod(pod), "preempted")

    assert server.get("pods", "old1", "default") == successor


async def test_release_removes_all_holds_and_no_other_rule(virtual_time):
    server = _server()
    async with _job(server, virtual_time):
        await writes.set_hold(server.client(), "a", "1")
    server.put("devicetaintrules", {"metadata": {"name": "drain"}, "spec": {"deviceSelector": {"pool": "b"}, "taint": DRAIN}})
    assert (server.rules(), server.taints("a")) == ([*BOTH, "b/"], [KEY])

    await release_all(server.client())

    assert (server.rules(), server.taints("a")) == (["b/"], [])


def _controller_pod(name, *, value="true", node="b", **metadata):
    labels = {"app.kubernetes.io/name": "vgpu-manager", "app.kubernetes.io/component": "controller"}
    containers = [{"name": "controller", "env": [{"name": "VGPU_PREEMPTION", "value": value}]}, {"name": "injected-proxy"}]
    spec = {"nodeName": node, "containers": containers}
    return {"metadata": {"namespace": "vgpu-manager", "name": name, "labels": labels, **metadata}, "spec": spec}


async def _run_replica(server, monkeypatch, run_dir, before_stop=lambda: None):
    """Runs a replica for two seconds, and stops it as SIGTERM does."""
    monkeypatch.setattr(app, "KubeApi", lambda _connect, **_: server.client())
    monkeypatch.setattr(app.memory, "freeze_heap", lambda: None)
    settings = config.parse_config(["--preemption=true", "--http-listen=", f"--run-dir={run_dir}"], {})
    stop = asyncio.Event()
    serving = asyncio.create_task(app.App(settings).serve(stop))
    while not server.terminating():
        await asyncio.sleep(0.5)
    before_stop()
    stop.set()
    await serving


@pytest.mark.parametrize(
    ("pod", "taints"),
    [
        (_controller_pod("next"), [KEY]),
        (_controller_pod(socket.gethostname()), []),
        (_controller_pod("next", value="false"), []),
        (_controller_pod("next", node=""), []),
        (_controller_pod("next", deletionTimestamp="2027-01-15T08:00:30Z"), []),
    ],
    ids=["successor", "itself", "without preemption", "unscheduled", "terminating"],
)
async def test_stopped_replica_leaves_the_taint_only_to_a_successor(pod, taints, monkeypatch, short_dir):
    server = _server(rules_version=None)

    await _run_replica(server, monkeypatch, short_dir, lambda: server.put("pods", pod))

    assert server.taints("a") == taints
    assert server.requests[-1] == "update leases"


async def test_stopped_replica_leaves_its_rules(monkeypatch, short_dir):
    server = _server()

    await _run_replica(server, monkeypatch, short_dir)

    assert server.rules() == BOTH


async def test_stopped_replica_fails_if_a_taint_may_remain(monkeypatch, short_dir):
    server = _server(rules_version=None)

    with pytest.raises(ExceptionGroup) as raised:
        await _run_replica(server, monkeypatch, short_dir, lambda: server.failures.update({"patch nodes": 503}))

    assert raised.group_contains(ApiUnavailable)
    assert server.requests[-1] == "update leases"
