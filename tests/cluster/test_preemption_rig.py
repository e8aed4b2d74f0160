"""components/preemption with the real API server, scheduler and ReplicaSet controller, and without kubelet.

VGPU_PREEMPTION_SEEDS=200 compares that many random clusters with brute force.
"""

import os
from collections import Counter
from contextlib import ExitStack, closing
from urllib.request import urlopen

import pytest

from vgpu_kube import fields
from vgpu_kube.scheduling import holds
from vgpu_simulator.polling import wait_until
from vgpu_state import driver
from vgpu_testkit.cluster.users import denial
from vgpu_testkit.kubectl.scheduling import claim_for, request, share
from vgpu_testkit.logs.watched import assert_clean_logs
from vgpu_testkit.preemption.rig import DRA, TIMEOUT_S, Site, programs, running_rig, wait_for
from vgpu_testkit.preemption.scenarios import run_scenarios

SEEDS = range(int(os.environ.get("VGPU_PREEMPTION_SEEDS") or 6))
WHOLE, MOST, HALF = request("gpu-manager"), share(70, 10), share(39, 10)
REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
LONG_S = 600  # a grace period that the test ends itself


@pytest.fixture(scope="module")
def rig():
    with running_rig() as running:
        running.start()
        yield running


@pytest.fixture
def new_site(rig):
    with ExitStack() as stack:
        yield lambda *nodes, **options: stack.enter_context(closing(Site(rig, *nodes, **options)))


def _held_site(new_site, cpu=1):
    """Returns a site in which the pod `new` waits for its terminating victim `old`. With 10 CPUs each, the node is tainted."""
    site = new_site("a")
    site.run("old", MOST, grace_s=LONG_S, cpu=cpu)
    site.submit("new", HALF, cpu=cpu)
    site.wait_event(holds.REASON_PREEMPTING, "new")
    return site


@pytest.mark.timeout(1800)
def test_victims_of_random_clusters_are_those_of_brute_force(rig):
    outcomes = {}
    for first in range(0, len(SEEDS), 20):
        outcomes |= run_scenarios(rig, SEEDS[first : first + 20])

    total = sum(outcomes.values(), Counter())
    print(dict(total), {seed: dict(+found) for seed, found in outcomes.items() if found["useless"] or found["above_minimum"]})
    assert total["victims"] >= len(SEEDS) // 2
    assert [seed for seed, found in outcomes.items() if found["wrong"]] == []
    assert total["useless"] <= 0.01 * total["victims"]
    assert total["above_minimum"] <= 0.05 * len(SEEDS)
    assert_clean_logs("controller")


def test_both_sides_are_told_and_the_victim_is_counted(rig, new_site):
    def counted():
        with urlopen(f"http://{rig.http}/metrics") as response:
            lines = response.read().decode().splitlines()
        return next(float(line.split()[1]) for line in lines if line.startswith("vgpu_controller_preempted_pods_total"))

    before = counted()
    site = _held_site(new_site)

    told = f"preempted on node {site.name}-a for a GPU pod with priority 100"
    assert site.events(holds.REASON_PREEMPTED, "old") == [told]
    assert site.events(holds.REASON_PREEMPTING) == [f"it preempts 1 pod of lower priority on node {site.name}-a"]
    (victim,) = wait_for(lambda: [pod for pod in site.pods() if "deletionTimestamp" in pod["metadata"]], "it terminates")
    assert victim["metadata"]["deletionGracePeriodSeconds"] == LONG_S
    conditions = {condition["type"]: condition.get("message") for condition in victim["status"]["conditions"]}
    assert conditions == {"PodScheduled": None, "DisruptionTarget": told}
    wait_until(lambda: counted() == before + 1, "the victim is counted")  # the page is cached for a second


def test_burst_of_pods_shares_a_hold(new_site):
    site = new_site("a", gpus=3)
    # With DRAPreemption, kube-scheduler preempts whole GPUs first. It holds no node, so it also preempts their replacements.
    held = MOST if programs().feature_gates.get("DRAPreemption") else WHOLE
    for number in range(3):
        site.run(f"old{number}", held, priority=number, grace_s=2 - number % 2)

    for number in range(4):
        site.submit(f"new{number}", HALF)

    assert [site.wait_bound(f"new{number}") for number in range(4)] == ["a"] * 4
    assert site.victims() == ["old0", "old1"]


def test_pod_of_higher_priority_that_arrives_during_a_hold_gets_the_room(new_site):
    site = _held_site(new_site)

    site.submit("higher", MOST, priority=1000)
    wait_for(lambda: site.is_held_for("higher"), "the room is held for it")
    site.finish_victims()

    assert site.wait_bound("higher") == "a"
    site.wait_released()
    assert site.node_of("old") == ""


def test_scheduler_frees_the_cpu_once_the_gpu_is_free(new_site):
    site = new_site("a")
    site.run("gpu", MOST)
    site.run("cpu", None, cpu=14)

    site.submit("new", HALF, cpu=8)

    assert site.wait_bound("new") == "a"
    assert site.victims() == ["cpu", "gpu"]


def _volume_on(site, short):
    term = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [f"{site.name}-{short}"]}]}
    common = {"accessModes": ["ReadWriteOnce"], "storageClassName": ""}
    spec = {
        "capacity": {"storage": "1Gi"},
        "local": {"path": "/none"},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [term]}},
    }
    site.create({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": site.name}, "spec": common | spec})
    metadata = {"name": "data", "namespace": site.name, "annotations": {"pv.kubernetes.io/bind-completed": "yes"}}
    spec = {"volumeName": site.name, "resources": {"requests": {"storage": "1Gi"}}}
    site.create({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": common | spec})
    return {"volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]}


def _taint_rule(site, short):
    spec = {"deviceSelector": {"pool": f"{site.name}-{short}"}, "taint": {"key": "example.com/drain", "effect": "NoSchedule"}}
    site.create({"apiVersion": site.rig.rules_version, "kind": "DeviceTaintRule", "metadata": {"name": site.name}, "spec": spec})
    return {}


def test_cheapest_node_is_skipped_if_the_pod_cannot_run_there(new_site):
    port = {"ports": [{"containerPort": 80, "hostPort": 80}]}
    term = {"topologyKey": "kubernetes.io/hostname", "labelSelector": {"matchLabels": {"app": "neighbor"}}}
    taint = {"spec": {"taints": [{"key": "example.com/team", "effect": "NoSchedule"}]}}
    exclusions = {
        "taint": lambda site: site.api.patch(f"/api/v1/nodes/{site.name}-a", taint) and {},
        "anti-affinity": lambda _: {"affinity": {"podAntiAffinity": {REQUIRED: [term]}}},
        "port": lambda _: {"container": port},
        "volume": lambda site: _volume_on(site, "b"),
        "DeviceTaintRule": lambda site: _taint_rule(site, "a"),
    }
    sites = {cause: new_site("a", "b") for cause in exclusions}
    for site in sites.values():
        site.replicate("cheap", MOST, on="a")
        site.replicate("costly", MOST, on="b", priority=10)
        site.replicate("neighbor", None, on="a", priority=1000, container=port)
    for site in sites.values():
        assert [site.wait_bound(app) for app in ("cheap", "costly", "neighbor")] == ["a", "b", "a"]

    for site, options in [(site, exclusions[cause](site)) for cause, site in sites.items()]:
        site.submit("new", HALF, **options)

    outcomes = {cause: (site.wait_bound("new"), site.victims()) for cause, site in sites.items()}
    assert outcomes == dict.fromkeys(exclusions, ("b", ["costly"]))


def test_resized_pod_is_preempted_and_its_companion_is_not(new_site):
    site = new_site("a")
    site.run("target", share(10, 10))
    (target,) = site.pods("target")
    parameters = {"apiVersion": "manager.nvidia.com/v1", "kind": "Extension", "container": "main"}
    parameters |= {"pod": target["metadata"]["name"], "podUID": target["metadata"]["uid"]}
    claim = {"metadata": {"name": "extension"}, "spec": claim_for(share(60, 10))["spec"]}
    claim["spec"]["devices"]["config"] = [{"opaque": {"driver": "manager.nvidia.com", "parameters": parameters}}]
    site.api.create(site.claims, claim)
    companion = site.submit("companion", None, priority=0, resourceClaims=[{"name": "gpu", "resourceClaimName": "extension"}])
    site.wait_bound("companion")

    site.submit("new", WHOLE)
    wait_until(lambda: target["metadata"]["uid"] in site.rig.removed, "the target is gone", timeout_s=TIMEOUT_S)
    site.api.delete(companion)  # as the garbage collector does

    assert site.wait_bound("new") == "a"
    assert site.victims() == ["target"]


def test_hold_stays_while_the_victims_process_outlives_its_pod(new_site):
    site = _held_site(new_site)
    slices = site.api.get(f"{DRA}/resourceslices?fieldSelector=spec.nodeName={site.name}-a")["items"]
    (published,) = (document for document in slices if document["spec"].get("devices"))
    path, devices = f"{DRA}/resourceslices/{published['metadata']['name']}", published["spec"]["devices"]
    taints = [{"key": driver.STILL_IN_USE_TAINT, "effect": "NoSchedule"}]
    site.api.patch(path, {"spec": {"devices": [{**device, "taints": taints} for device in devices]}})
    site.finish_victims()
    wait_until(lambda: not any(map(fields.allocation, site.api.get(site.claims)["items"])), "the victim's claim is released")

    site.api.patch(path, {"spec": {"devices": devices}})

    assert (site.wait_bound("new"), site.victims(), len(holds.attempts(site.pods("new")[0]))) == ("a", ["old"], 1)


def test_replacement_that_tolerates_every_taint_is_preempted_at_growing_intervals_until_the_pod_is_bound(new_site):
    """The node is cordoned in the first two attempts, and the replacement's claim tolerates the rules. So it wins those."""
    site = new_site("a")
    everything = [{"operator": "Exists"}]
    site.run("old", share(70, 10, tolerations=everything), grace_s=LONG_S, tolerations=everything)
    site.submit("new", HALF)
    node = f"/api/v1/nodes/{site.name}-a"

    for attempt, delay_s in ((1, 5), (2, 10)):
        site.wait_terminating()
        site.api.patch(node, {"spec": {"unschedulable": True}})
        site.finish_victims()
        site.wait_bound("old")
        site.api.patch(node, {"spec": {"unschedulable": None}})
        assert site.wait_event(holds.REASON_NOT_PREEMPTING, "new", f"attempt {attempt} failed").endswith(f"in {delay_s} s")

    site.wait_terminating()
    site.api.delete(f"/apis/apps/v1/namespaces/{site.name}/replicasets")
    site.api.delete(f"{site.path}/pods?labelSelector=app=old")
    site.finish_victims()
    assert site.wait_bound("new") == "a"
    site.wait_released()
    assert site.victims() == ["old"] * 3


def test_forged_toleration_neither_preempts_nor_keeps_the_node_held(new_site):
    site = _held_site(new_site, cpu=10)
    forged = [{"key": holds.KEY, "value": site.holds()[0]["value"]}]
    forger = site.submit("forger", WHOLE, priority=0, tolerations=forged)
    site.api.wait_for(forger, lambda pod: fields.sequence(pod, "status", "conditions"), timeout_s=TIMEOUT_S)

    site.api.delete(f"{site.path}/pods/new")

    site.wait_released()
    assert site.victims() == ["old"]


def test_victim_with_a_named_claim_is_not_replaced_on_its_gpu(new_site):
    site = new_site("a")
    site.api.create(site.claims, {"metadata": {"name": "named"}, "spec": claim_for(MOST)["spec"]})
    site.run("old", MOST, grace_s=LONG_S, resourceClaims=[{"name": "gpu", "resourceClaimName": "named"}])
    site.submit("new", HALF)
    wait_for(lambda: any("PodScheduled" in str(pod["status"]) for pod in site.pods("old")[1:]), "the replacement has been tried")

    site.finish_victims()

    assert (site.wait_bound("new"), site.victims(), site.node_of("old")) == ("a", ["old"], "")


def test_two_pods_for_one_gpu_are_bound_as_their_victims_exit(new_site):
    site = new_site("a")
    for number in range(2):
        site.run(f"old{number}", HALF, grace_s=LONG_S)
    site.replicate("pending", HALF, replicas=50, cpu=0)
    for number in range(2):
        site.submit(f"new{number}", HALF)

    site.rig.finish(site.wait_terminating(2)[0])
    wait_for(lambda: site.node_of("new0") or site.node_of("new1"), "one is bound")
    wait_for(lambda: not (site.rig.has_rules and site.holds()), "the node is open again")
    site.finish_victims()

    assert ([site.wait_bound("new0"), site.wait_bound("new1")], site.victims()) == (["a", "a"], ["old0", "old1"])


def test_denied_deletion_spares_all_victims_and_releases_the_node(new_site):
    site = new_site("a")
    site.run("free", HALF)
    site.run("guarded", HALF)
    rule = {"apiGroups": [""], "apiVersions": ["v1"], "resources": ["pods"], "operations": ["DELETE"]}
    match = {"resourceRules": [rule], "objectSelector": {"matchLabels": {"app": "guarded"}}}
    head = {"apiVersion": "admissionregistration.k8s.io/v1", "metadata": {"name": site.name}}
    expression = "!request.userInfo.username.endsWith(':vgpu-controller')"
    spec = {"matchConstraints": match, "validations": [{"expression": expression}]}
    site.create({**head, "kind": "ValidatingAdmissionPolicy", "spec": spec})
    site.create(
        {**head, "kind": "ValidatingAdmissionPolicyBinding", "spec": {"policyName": site.name, "validationActions": ["Deny"]}}
    )
    guarded = f"{site.path}/pods/{site.pods('guarded')[0]['metadata']['name']}"
    wait_until(lambda: denial(site.rig.as_controller, "DELETE", guarded), "the policy is active")

    site.submit("new", WHOLE)

    site.wait_event(holds.REASON_NOT_PREEMPTING, "new")
    site.wait_released()
    assert (site.victims(), site.rig.logged("a pod cannot be preempted")) == ([], 1)


def test_policy_allows_only_the_writes_of_a_preemption(rig, new_site):
    site = new_site("a", gpus=2)
    gpu, cpu = site.submit("gpu", WHOLE, grace_s=30), site.submit("cpu", None)
    system = site.submit("system", WHOLE, priorityClassName="system-cluster-critical")
    waiting = site.submit("waiting", WHOLE, schedulingGates=[{"name": "example.com/gate"}])
    assert [site.wait_bound(app) for app in ("gpu", "cpu", "system")] == ["a"] * 3
    node, other = f"/api/v1/nodes/{site.name}-a", {"key": "example.com/other", "effect": "NoSchedule"}
    site.api.patch(node, {"spec": {"taints": [other]}})
    ours = {"key": holds.KEY, "value": "x", "effect": "NoSchedule"}

    def with_toleration(path, toleration):
        return "PATCH", path, {"spec": {"tolerations": [*site.api.get(path)["spec"]["tolerations"], toleration]}}

    def with_condition(path, name):
        conditions = [*site.api.get(path)["status"]["conditions"], {"type": name, "status": "True"}]
        return "PATCH", f"{path}/status", {"status": {"conditions": conditions}}

    allowed = [
        ("PATCH", node, {"spec": {"taints": [other, ours]}}),
        with_toleration(waiting, ours),
        with_condition(gpu, "DisruptionTarget"),
        ("DELETE", gpu, None),
    ]
    denied = [
        ("PATCH", node, {"spec": {"taints": [ours]}}),
        ("PATCH", node, {"spec": {"taints": [other, {**ours, "effect": "NoExecute"}]}}),
        ("PATCH", node, {"spec": {"taints": [other, {**ours, "key": "example.com/new"}]}}),
        ("PATCH", node, {"spec": {"unschedulable": True}}),
        ("PATCH", node, {"metadata": {"labels": {"short": None}}}),
        with_toleration(waiting, {"operator": "Exists"}),
        with_toleration(gpu, ours),
        ("PATCH", waiting, {"spec": {"schedulingGates": None}}),
        ("PATCH", waiting, {"spec": {"activeDeadlineSeconds": 1}}),
        ("PATCH", f"{gpu}/status", {"metadata": {"labels": {"app": "other"}}}),
        ("PATCH", f"{gpu}/status", {"status": {"phase": "Failed"}}),
        with_condition(gpu, "Ready"),
        *(with_condition(path, "DisruptionTarget") for path in (cpu, system, waiting)),
        *(("DELETE", path, None) for path in (cpu, system, waiting)),
        ("DELETE", gpu, {"gracePeriodSeconds": 29, "dryRun": ["All"]}),
    ]

    assert [denial(rig.as_controller, *write) for write in allowed] == [""] * len(allowed)
    assert [write for write in denied if "denied request: the controller may" not in denial(rig.as_controller, *write)] == []


def test_policy_allows_only_the_rules_of_a_hold(rig, new_site):
    site = new_site()
    role = rig.api.get(f"/apis/rbac.authorization.k8s.io/v1/clusterroles/{holds.RULE_OWNER}")
    owner = {"apiVersion": role["apiVersion"], "kind": "ClusterRole", "name": holds.RULE_OWNER, "uid": role["metadata"]["uid"]}
    selector = {"driver": "manager.nvidia.com", "pool": "a", "device": "gpu-0"}

    def creation(*, taint=None, selector=selector, **metadata):
        spec = {"deviceSelector": selector, "taint": {"key": holds.KEY, "effect": "NoSchedule", **(taint or {})}}
        return (
            "POST",
            rig.rules_path,
            {"metadata": {"name": "vgpu-preemption-1", "ownerReferences": [owner], **metadata}, "spec": spec},
        )

    def stored(name, key):
        document = creation(name=name, taint={"key": key})[2]
        return site.create({"apiVersion": rig.rules_version, "kind": "DeviceTaintRule", **document})

    allowed = [creation(), creation(name="vgpu-preemption-1-all", selector={**selector, "device": None})]
    denied = [
        creation(name="drain"),
        creation(taint={"key": "example.com/drain"}),
        *(creation(taint={"effect": effect}) for effect in ("NoExecute", "None")),
        creation(selector=None),
        creation(selector={**selector, "driver": "dra.net"}),
        *(creation(selector={**selector, field: None}) for field in selector),
        creation(name="vgpu-preemption-1-all", selector={"driver": "manager.nvidia.com"}),
        creation(finalizers=["example.com/keep"]),
        creation(ownerReferences=[]),
        creation(ownerReferences=[owner, {**owner, "name": "admin", "uid": "1"}]),
        ("DELETE", stored("drain", holds.KEY), None),
        ("DELETE", drain := stored("vgpu-preemption-drain", "example.com/drain"), None),
    ]

    assert [denial(rig.as_controller, *write) for write in allowed] == ["", ""]
    assert [write for write in denied if "denied request: the controller may" not in denial(rig.as_controller, *write)] == []
    assert "cannot patch" in denial(rig.as_controller, "PATCH", drain, {"spec": {"taint": {"effect": "NoExecute"}}})


_CRASH = """
import os, sys
from vgpu_controller import app
from vgpu_kube.connection import KubeApi

request, left = KubeApi.request, [int(sys.argv.pop())]

async def counting(self, method, path, **options):
    response = await request(self, method, path, **options)
    left[0] -= method != "GET" and "/leases" not in path and "/events" not in path and "dryRun" not in str(options)
    return response if left[0] else os._exit(1)

KubeApi.request = counting
app.main()
"""


_WRITES = ("first rule", "second rule", "condition", "first deletion", "condition", "second deletion")
_WRITES += ("toleration", "taint", "first release", "second release")


@pytest.mark.parametrize("writes", range(1, len(_WRITES) + 1), ids=_WRITES)
def test_new_controller_continues_after_each_write(rig, new_site, writes):
    rig.kill()
    site = new_site("a")
    for app, grace_s in (("old1", 1), ("old2", 2)):
        site.run(app, HALF, grace_s=grace_s)
    site.submit("new", WHOLE)
    assert rig.launch("-c", _CRASH, str(writes if rig.has_rules else min(writes, 6))).wait(TIMEOUT_S) == 1

    rig.start()

    assert site.wait_bound("new") == "a"
    site.wait_released()
    assert site.victims() == ["old1", "old2"]


def test_stopped_controller_leaves_no_taint_and_the_next_takes_it_again(rig, new_site):
    site = _held_site(new_site, cpu=10)

    rig.process.terminate()

    assert (rig.process.wait(TIMEOUT_S), site.holds()) == (0, [])
    rig.start()
    wait_until(site.holds, "the node is held again", timeout_s=TIMEOUT_S)
    site.finish_victims()
    assert (site.wait_bound("new"), site.victims()) == ("a", ["old"])


def test_release_command_stops_the_controller_and_removes_its_holds(rig, new_site):
    site = _held_site(new_site, cpu=10)

    assert rig.launch("-m", "vgpu_controller.release").wait(TIMEOUT_S) == 0

    assert (site.holds(), site.held_devices(), rig.logged("another replica has taken over")) == ([], [], 1)
    rig.kill()
    rig.api.delete("/apis/coordination.k8s.io/v1/namespaces/vgpu-manager/leases/vgpu-controller")
    rig.start()
