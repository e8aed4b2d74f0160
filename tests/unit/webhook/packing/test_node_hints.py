"""`NodeHints` nominates nodes for waiting pods. The tests act as the scheduler; tests/cluster has the real one."""

from __future__ import annotations

import asyncio

import pytest
from structlog.testing import capture_logs

from vgpu_kube.requests.topology import with_preferences
from vgpu_testkit.dra.values import h100
from vgpu_testkit.kubectl.scheduling import ATTRIBUTES, claim_for, published, request, share
from vgpu_testkit.webhook.api_server import patch_status
from vgpu_webhook.cluster.leader import Election
from vgpu_webhook.metrics import Metrics
from vgpu_webhook.packing.hints.policy import planner
from vgpu_webhook.packing.hints.service import NodeHints

DRIVER = "manager.nvidia.com"
PREFERRED, REQUIRED = "preferredDuringSchedulingIgnoredDuringExecution", "requiredDuringSchedulingIgnoredDuringExecution"
TERM = {"labelSelector": {"matchLabels": {f"{DRIVER}/packing": "binpack"}}, "topologyKey": "kubernetes.io/hostname"}
THIRD, MOST, WHOLE = share(24, 30), share(60, 70), request("gpu-manager")
VOLUME = {"volumes": [{"name": "model", "persistentVolumeClaim": {"claimName": "model"}}]}
ON_A, ON_B, NO_GPU = {"nodeSelector": {"name": "a"}}, {"nodeSelector": {"name": "b"}}, {"resourceClaims": []}
NO_VICTIMS = "0/2 nodes are available. preemption: 0/2 nodes are available: 2 No preemption victims found for incoming pod."


class Site:
    def __init__(self, bench):
        self.bench, self.server, self.metrics = bench, bench.server, Metrics()

    async def start(self, identity="one"):
        """Returns the task of a new replica."""
        election = Election(self.bench.api, namespace="ours", name="hints", identity=identity)
        await self.bench.start({identity: NodeHints(self.bench.api, self.bench.view, election, self.metrics).serve()})
        return next(one for one in asyncio.all_tasks() if one.get_name() == identity)

    async def add_node(self, name, *, gpus=1, cpus=64, **spec):
        for number, one in enumerate(published(name, *map(h100, range(gpus)))):
            self.server.put("resourceslices", {**one, "metadata": {"name": f"{name}-{number}"}})
        status = {"allocatable": {"cpu": str(cpus), "pods": "110"}}
        await self.bench.put("nodes", {"metadata": {"name": name, "labels": {"name": name}}, "spec": spec, "status": status})

    def put_pod(self, name, *, cpus=1, metadata=None, **spec):
        container = {"name": "main", "resources": {"requests": {"cpu": str(cpus)}}}
        defaults = {"containers": [container], "schedulerName": "default-scheduler"}
        defaults["resourceClaims"] = [{"name": "gpu", "resourceClaimName": name}]
        identity = {"namespace": "default", "name": name, "labels": {f"{DRIVER}/packing": "binpack"}}
        self.server.put("pods", {"metadata": identity | (metadata or {}), "spec": defaults | spec})

    async def queue(self, name, *requests, **fields):
        """A waiting pod with a claim of its name. Returns its hint."""
        self.server.put("resourceclaims", claim_for(*(requests or [THIRD]), name=name))
        self.put_pod(name, **fields)
        return await self.hint(name)

    async def hint(self, name):
        await self.bench.settle()
        return self.pod(name).get("status", {}).get("nominatedNodeName", "")

    def pod(self, name):
        return self.server.get("pods", name, "default")

    async def allocate(self, name, node, *, percent=30, gpu=0):
        consumed = {"cores": str(percent), "memory": f"{percent * 800}Mi"}
        result = {"driver": DRIVER, "pool": node, "device": f"vgpu-{gpu}", "consumedCapacity": consumed}
        status = {"allocation": {"devices": {"results": [result]}}, "reservedFor": [{"uid": self.pod(name)["metadata"]["uid"]}]}
        await self.bench.put("resourceclaims", {**claim_for(THIRD, name=name), "status": status})

    async def bind(self, name, node, **share):
        await self.allocate(name, node, **share)
        pod = self.pod(name)
        await self.bench.put("pods", {**pod, "spec": {**pod["spec"], "nodeName": node}, "status": {}})

    async def run(self, name, node, *, percent=30, gpu=0, **fields):
        self.put_pod(name, nodeName=node, **fields)
        await self.allocate(name, node, percent=percent, gpu=gpu)

    def report(self, name, *, message=None, reason="Unschedulable", **status):
        if message is not None:
            status["conditions"] = [{"type": "PodScheduled", "status": "False", "reason": reason, "message": message}]
        self.server.put("pods", patch_status(self.pod(name), status, manager="kube-scheduler"))

    def results(self):
        value = self.metrics.registry.get_sample_value
        return {one: value("vgpu_webhook_node_hints_total", {"result": one}) for one in ("followed", "missed")}


@pytest.fixture
async def site(bench):
    """Nodes a and b, with one GPU each."""
    found = Site(bench)
    await bench.start_view()
    found.leader = await found.start()
    for name in "ab":
        await found.add_node(name)
    return found


async def test_hints_fill_one_node_after_the_other_and_stop_when_all_is_promised(site):
    assert [await site.queue(f"pod-{number}") for number in range(7)] == ["a", "a", "a", "b", "b", "b", ""]


async def test_share_goes_where_it_leaves_least_of_a_gpu(site):
    await site.add_node("c", gpus=2)
    await site.run("small", "b", percent=20)
    await site.run("large", "c", percent=65)

    assert [await site.queue("first"), await site.queue("second")] == ["c", "b"]


async def test_whole_gpus_avoid_shared_ones_and_spare_the_largest_empty_node(site):
    await site.add_node("0-large", gpus=4)
    await site.run("small", "a", percent=5)

    assert [await site.queue("one", WHOLE), await site.queue("four", request("gpu-manager", count=4))] == ["b", "0-large"]
    assert await site.queue("most", share(79, 100)) == ""


async def test_pod_with_much_cpu_goes_where_it_strands_no_gpu(site):
    for name, cpus in (("c", 24), ("d", 1)):
        await site.add_node(name, gpus=4)
        await site.run(f"on-{name}", name, percent=100, cpus=cpus)

    assert [await site.queue("hungry", WHOLE, cpus=30), await site.queue("too-large", WHOLE, cpus=65)] == ["d", ""]


async def test_selectors_of_pod_and_claim_are_respected(site):
    await site.add_node("c", gpus=2)

    assert await site.queue("by-label", nodeSelector={"name": "b"}) == "b"
    assert await site.queue("by-device", share(1, 1, f"{ATTRIBUTES}.minor > 0")) == "c"


@pytest.mark.parametrize("effect", ["NoSchedule", "PreferNoSchedule"])
async def test_tainted_node_is_only_for_pods_that_tolerate_it(site, effect):
    await site.add_node("a", taints=[{"key": "large-jobs", "effect": effect}])

    assert await site.queue("tolerant", tolerations=[{"key": "large-jobs", "operator": "Exists"}]) == "a"
    assert await site.queue("other") == "b"


@pytest.mark.parametrize("rule", [{PREFERRED: [{"weight": 1, "podAffinityTerm": TERM}]}, {REQUIRED: [TERM]}])
async def test_node_of_a_pod_that_repels_this_one_is_avoided(site, rule):
    await site.run("spread", "a", affinity={"podAntiAffinity": rule})

    assert await site.queue("packed") == "b"


@pytest.mark.parametrize(
    "fields",
    [
        {"metadata": {"labels": {}}},
        {"metadata": {"labels": {f"{DRIVER}/packing": "spread"}}},
        {"metadata": {"deletionTimestamp": "2026-01-01T00:00:00Z"}},
        {"affinity": {"nodeAffinity": {PREFERRED: [{"weight": 1, "preference": {}}]}}},
        {"affinity": {"podAffinity": {REQUIRED: [TERM]}}},
        {"schedulerName": "volcano"},
        {"preemptionPolicy": "Never"},
        {"initContainers": [{"name": "sidecar", "restartPolicy": "Always", "ports": [{"hostPort": 80}]}]},
        {"schedulingGates": [{"name": "kueue.x-k8s.io/admission"}]},
        {"schedulingGroup": {"podGroupName": "gang"}},
        VOLUME,
        {"containers": [{"name": "main", "ports": [{"hostPort": 80}]}]},
        {"resourceClaims": [{"name": "gpu", "resourceClaimTemplateName": "not-generated-yet"}]},
        {"resourceClaims": [{"name": "gpu", "resourceClaimName": "missing"}]},
        {"cpus": "9" * 70},
    ],
    ids=str,
)
async def test_pod_with_preferences_or_rules_that_are_not_evaluated_gets_no_hint(site, fields):
    assert [await site.queue("special", **fields), await site.queue("plain")] == ["", "a"]


@pytest.mark.parametrize(
    "requests",
    [
        [[MOST, THIRD]],
        [request("mig-manager")],
        [request("gpu-manager", allocationMode="All")],
        [request("gpu-manager", adminAccess=True)],
        [THIRD, request("nic.example.com")],
        [share(1, 1)] * 3,
        [share("9" * 70, 1)],
    ],
    ids=["alternatives", "mig", "all", "admin", "other driver", "three requests", "too many digits"],
)
async def test_unusual_claim_gets_no_hint(site, requests):
    assert [await site.queue("special", *requests, **ON_B), await site.queue("plain", share(1, 1), share(2, 2))] == ["", "a"]


async def test_claim_with_the_nvlink_preference_gets_no_hint(site):
    """Nor does another pod on its nodes, because that can change the node that the scheduler prefers for it."""
    for name in "cde":
        await site.add_node(name, gpus=2)
    assert await site.queue("as-written", request("gpu-manager", count=2)) == "c"
    claim = claim_for(request("gpu-manager", count=2), name="pair")
    site.server.put("resourceclaims", {**claim, "spec": with_preferences(claim["spec"], "r0")})
    site.put_pod("pair")

    assert [await site.hint("pair"), await site.hint("as-written")] == ["", ""]


@pytest.mark.parametrize(
    "fields",
    [
        NO_GPU,
        VOLUME,
        {"schedulerName": "second-profile"},
        {"schedulingGates": [{"name": "queue"}]},
        {"resourceClaims": [{"name": "gpu", "resourceClaimTemplateName": "not-generated-yet"}]},
        {"containers": [{"name": "main", "resources": {"requests": {"cpu": "40", "nvidia.com/gpu": "1"}}}], **NO_GPU},
    ],
    ids=str,
)
async def test_hint_leaves_the_cpu_that_an_older_pod_needs(site, fields):
    await site.run("running", "a")
    await site.queue("older", cpus=40, **ON_A, **fields)

    assert await site.queue("younger", cpus=30) == "b"


async def test_hints_leave_room_for_all_older_pods_together_also_for_unschedulable_ones(site):
    for name in ("first", "second"):
        site.put_pod(name, cpus=20, **ON_A, **NO_GPU)
    site.report("first", message=NO_VICTIMS)

    assert [await site.queue(name, share(1, 1), cpus=12) for name in ("one", "two", "three")] == ["a", "a", "b"]


@pytest.mark.parametrize("fields", [{"cpus": 65}, {"cpus": 40, "nodeSelector": {"name": "elsewhere"}}], ids=str)
async def test_older_pod_that_can_never_use_the_node_is_ignored(site, fields):
    await site.queue("older", **fields, **VOLUME)

    assert await site.queue("younger", cpus=30) == "a"


@pytest.mark.parametrize(
    "rule",
    [
        {"affinity": {"podAntiAffinity": {REQUIRED: [TERM]}}},
        {"topologySpreadConstraints": [{"topologyKey": "zone", "whenUnsatisfiable": "DoNotSchedule"}]},
    ],
    ids=str,
)
async def test_older_pod_whose_rules_count_other_pods_has_its_nodes_to_itself(site, rule):
    assert [await site.queue("older", **ON_A, **rule), await site.queue("younger")] == ["", "b"]


async def test_pod_that_loses_its_hint_is_protected_from_younger_ones(site):
    assert [await site.queue("older", cpus=30, **ON_A), await site.queue("younger", cpus=30)] == ["a", "a"]

    await site.run("urgent", "a", cpus=10)
    site.report("older", message=NO_VICTIMS)

    assert [await site.hint("older"), await site.hint("younger")] == ["", "b"]


@pytest.mark.parametrize("fields", [{"cpus": 40, **NO_GPU}, VOLUME], ids=str)
async def test_younger_pod_moves_a_hint_only_if_no_empty_node_is_left_for_it(site, fields):
    await site.run("running", "a")
    assert await site.queue("older", cpus=30) == "a"

    await site.queue("flexible", **fields)
    assert await site.hint("older") == "a"

    site.server.delete("pods", "flexible", "default")
    await site.queue("pinned", **ON_A, **fields)
    assert await site.hint("older") == "b"


async def test_queue_that_does_not_fit_has_no_hints_until_it_does(site):
    assert [await site.queue(name, MOST) for name in ("one", "two", "three")] == ["a", "b", ""]
    assert [await site.hint("one"), await site.hint("two")] == ["", ""]
    patches = site.server.requests.count("patch pods")

    await site.bench.time.advance(2)
    await site.add_node("without-gpus", gpus=0)
    assert site.server.requests.count("patch pods") == patches

    await site.bench.time.advance(2)
    site.report("three", message=NO_VICTIMS)
    assert [await site.hint("one"), await site.hint("two")] == ["a", "b"]


async def test_new_leader_knows_the_older_pod_by_its_creation_time(site):
    site.leader.cancel()
    await site.queue("a-younger", cpus=30, metadata={"creationTimestamp": "2026-01-01T00:00:01Z"})
    site.put_pod("z-older", cpus=40, metadata={"creationTimestamp": "2026-01-01T00:00:00Z"}, **ON_A, **NO_GPU)
    site.report("z-older", message=NO_VICTIMS)

    await site.start()

    assert (await site.hint("a-younger"), site.server.requests.count("patch pods")) == ("b", 1)


async def test_hints_end_while_too_many_different_pods_wait(site):
    for number in range(128):
        site.put_pod(f"other-{number}", nodeSelector={"name": f"elsewhere-{number}"}, **NO_GPU)
    assert await site.queue("pod") == "a"

    site.put_pod("one-more", nodeSelector={"name": "elsewhere"}, **NO_GPU)

    assert await site.hint("pod") == ""


async def test_pod_gets_its_hint_when_its_claim_exists_and_its_gate_is_removed(site):
    site.put_pod("late", schedulingGates=[{"name": "queue"}])
    site.report("late", message="", reason="SchedulingGated")
    pod = site.pod("late")
    await site.bench.put("pods", {**pod, "spec": {**pod["spec"], "schedulingGates": []}})
    assert await site.hint("late") == ""

    await site.bench.put("resourceclaims", claim_for(THIRD, name="late"))

    assert await site.hint("late") == "a"


async def test_higher_priority_is_planned_first(site):
    site.leader.cancel()
    await site.queue("earlier", MOST)
    await site.queue("urgent", MOST, priority=10)

    await site.start()

    assert [await site.hint("earlier"), await site.hint("urgent")] == ["b", "a"]


async def test_hints_move_or_end_when_another_pod_takes_the_room_and_the_lowest_priority_moves_first(site):
    assert [await site.queue("low"), await site.queue("high", priority=10)] == ["a", "a"]

    await site.run("first", "a", percent=60)
    assert [await site.hint("low"), await site.hint("high")] == ["b", "a"]

    await site.run("second", "b", percent=90)
    assert [await site.hint("low"), await site.hint("high")] == ["", ""]


@pytest.mark.parametrize("resource", ["nodes", "resourceslices"])
async def test_hint_moves_when_its_node_is_gone_and_the_node_is_used_again_when_it_is_back(site, resource):
    assert await site.queue("first", MOST) == "a"

    for name in site.server.names(resource):
        if name.startswith("a"):
            site.server.delete(resource, name)
    assert await site.hint("first") == "b"

    await site.add_node("a")
    assert await site.queue("second", MOST) == "a"


async def test_followed_hint_counts_once_and_its_room_returns_when_the_pod_ends(site):
    assert [await site.queue(name) for name in ("one", "two", "three")] == ["a", "a", "a"]

    await site.allocate("three", "a")
    await site.bind("one", "a")
    assert [await site.hint("two"), await site.hint("three")] == ["a", "a"]
    assert site.results() == {"followed": 1, "missed": 0}

    site.server.delete("pods", "two", "default")
    assert await site.queue("four") == "a"
    site.server.delete("resourceclaims", "one", "default")
    assert [await site.queue("five"), await site.queue("six")] == ["a", "b"]


@pytest.mark.parametrize(
    ("report", "has_victim", "kept"),
    [
        ({"message": NO_VICTIMS}, True, ""),
        ({"message": "0/2 nodes are available. preemption: not eligible due to preemptionPolicy=Never."}, True, ""),
        ({"message": "the budget is used up", "reason": "SchedulerError"}, True, ""),
        ({"message": "0/2 nodes are available."}, False, ""),
        ({"message": "0/2 nodes are available."}, True, "a"),
        ({"message": "0/2 nodes are available. preemption: found a potential placement for pod on node a"}, False, "a"),
        ({"message": "preemption: not eligible due to a terminating pod on the nominated node."}, True, "a"),
        ({"message": NO_VICTIMS, "nominatedNodeName": "b"}, False, "b"),
    ],
)
async def test_hint_of_an_unschedulable_pod_is_withdrawn_unless_the_scheduler_preempts(site, report, has_victim, kept):
    await site.run("neighbor", "a", priority=0 if has_victim else 10)
    assert await site.queue("important", priority=10) == "a"

    site.report("important", **report)

    assert await site.hint("important") == kept


async def test_node_that_the_scheduler_frees_for_another_pod_is_left_alone(site):
    assert await site.queue("low") == "a"

    site.put_pod("preemptor", priority=10)
    site.report("preemptor", message="preemption: found a potential placement", nominatedNodeName="a")

    assert [await site.hint("low"), await site.hint("preemptor")] == ["b", "a"]


async def test_late_hint_does_not_overwrite_the_schedulers_nomination(site):
    await site.run("full", "a", percent=100)
    assert await site.queue("pod") == "b"
    patches = site.server.requests.count("patch pods")
    site.server.failures["patch pods"] = 503
    await site.run("other", "b", percent=100)

    with site.server.watches_delayed():
        site.report("pod", nominatedNodeName="a")
        del site.server.failures["patch pods"]
        await site.bench.time.advance(1.5)

    assert site.server.requests.count("patch pods") == patches + 2
    assert await site.hint("pod") == "a"


async def test_withdrawal_is_retried_and_the_failure_is_logged_once(site):
    assert await site.queue("pod") == "a"
    site.server.failures["patch pods"] = 403

    with capture_logs() as logs:
        site.report("pod", message=NO_VICTIMS)
        await site.bench.time.advance(3.5)
        del site.server.failures["patch pods"]
        await site.bench.time.advance(1)

    assert await site.hint("pod") == ""
    assert [one["event"] for one in logs] == ["a node hint cannot be written"]


async def test_node_is_skipped_for_a_minute_after_the_scheduler_has_missed_it_twice(site):
    await site.add_node("c")
    assert [await site.queue(name) for name in ("one", "two", "three")] == ["a", "a", "a"]

    await site.bind("one", "c", percent=50)
    assert await site.hint("three") == "a"
    await site.bind("two", "c", percent=50)
    assert await site.hint("three") == "b"
    assert site.results() == {"followed": 0, "missed": 2}

    await site.bench.time.advance(61)
    assert await site.queue("four", WHOLE) == "a"


async def test_standby_watches_nothing_and_withdraws_the_hints_of_a_leader_that_has_exited(site):
    await site.start("two")
    assert await site.queue("pod") == "a"
    await site.bench.time.advance(60)
    assert site.server.requests.count("list nodes") == 1

    site.leader.cancel()
    site.report("pod", message=NO_VICTIMS)
    await site.bench.time.advance(21)

    assert await site.hint("pod") == ""
    assert site.server.get("leases", "hints", "ours")["spec"]["holderIdentity"] == "two"


async def test_leader_stops_when_another_has_the_lease_and_resumes_when_that_expires(site):
    lease = site.server.get("leases", "hints", "ours")
    await site.bench.put("leases", {**lease, "spec": {"holderIdentity": "two"}})
    await site.bench.time.advance(6)
    assert await site.queue("pod") == ""

    await site.bench.time.advance(20)

    assert await site.hint("pod") == "a"


async def test_bug_in_the_hints_does_not_stop_the_webhook(site, monkeypatch):
    with monkeypatch.context() as patch, capture_logs() as logs:
        patch.setattr(planner.Planner, "_plan", lambda *_: 1 / 0)
        assert await site.queue("pod") == ""

    await site.bench.time.advance(61)

    assert [one["event"] for one in logs] == ["node hints failed, and restart in a minute"]
    assert await site.hint("pod") == "a"
