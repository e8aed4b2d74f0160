"""Pods with ordinary scheduling rules preempt on our nodes as on a control with a device plugin. No kubelet runs.

VGPU_PREEMPTION_PENDING=50 adds that many competing pods to each side, and runs one case at a time. With `-s`, the module prints
how long each side took.
"""

import os
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import asdict
from itertools import product

import pytest

from vgpu_kube import fields
from vgpu_kube.scheduling import holds
from vgpu_placement import control_plane
from vgpu_simulator.cluster.programs import Programs
from vgpu_testkit.kubectl.scheduling import share
from vgpu_testkit.logs.watched import assert_clean_logs
from vgpu_testkit.preemption.rig import DRA, PLAIN, TIMEOUT_S, programs, running_rig, wait_for
from vgpu_testkit.preemption.rule_cases import CASES, GKE_SCHEDULER, GROUPS, RuleSite

PENDING = int(os.environ.get("VGPU_PREEMPTION_PENDING") or 0)
HAS_GROUPS = os.environ.get("K8S") != "1.36"  # its PodGroups have another API
NAMES = [name for name, case in CASES.items() if HAS_GROUPS or not case.needs_groups]
FORBIDDEN = "example.com/forbidden"  # on a node that GKE's profile excludes


class _WithOptionalRules(Programs):
    @property
    def feature_gates(self):
        gates = ("TaintTolerationComparisonOperators", *(("GenericWorkload", "WorkloadWithJob") if HAS_GROUPS else ()))
        return super().feature_gates | dict.fromkeys(gates, True)

    @property
    def runtime_config(self):
        return (*super().runtime_config, *((f"{GROUPS}=true", "scheduling.k8s.io/v1alpha3=true") if HAS_GROUPS else ()))


@pytest.fixture(scope="module")
def rig():
    term = {"matchExpressions": [{"key": FORBIDDEN, "operator": "DoesNotExist"}]}
    added = {"addedAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [term]}}}
    gke = {"schedulerName": GKE_SCHEDULER, "pluginConfig": [{"name": "NodeAffinity", "args": added}]}
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(control_plane, "_CONTROLLERS", f"{control_plane._CONTROLLERS},job-controller")
        with running_rig(_WithOptionalRules(**asdict(programs()))) as running:
            running.plane.restart_scheduler({"profiles": [{"schedulerName": "default-scheduler"}, gke]})
            running.start()
            yield running


@pytest.fixture
def site(rig):
    with closing(RuleSite(rig)) as opened:
        yield opened


def _wait_rejected(site, path):
    site.api.wait_for(path, lambda pod: fields.sequence(pod, "status", "conditions"), timeout_s=TIMEOUT_S)


def _compete(site):
    spec = {"replicas": PENDING, "selector": {"matchLabels": {"app": "queued"}}, "template": site.pod("queued", PLAIN)}
    site.add("apps/v1", "ReplicaSet", "queued", is_namespaced=True, spec=spec)
    wait_for(lambda: sum("conditions" in pod["status"] for pod in site.pods("queued")) == PENDING, "the queue is rejected")


def _run(rig, case, is_control):
    """Returns the nodes of the case's pods, the victims, and the seconds until the last pod was bound."""
    with closing(RuleSite(rig, is_control=is_control)) as site:
        waiting = case.build(site)
        _compete(site)
        began_s = time.monotonic()
        paths = []
        for number, options in enumerate(waiting):
            pod = site.pod("new", PLAIN, **{"priority": 100} | options)
            pod["metadata"] |= {"name": f"new{number}", "namespace": site.name}
            paths.append(rig.create({"apiVersion": "v1", "kind": "Pod", **pod}))

        def nodes():
            site.provision()
            return sorted(pod["spec"]["nodeName"][-1] for pod in site.pods("new") if "nodeName" in pod["spec"])

        if case.nodes:
            wait_for(lambda: len(nodes()) == len(waiting), f"the pods of {site.name} are bound")
        elif is_control:
            _wait_rejected(site, paths[0])
        else:
            site.wait_event(holds.REASON_NOT_PREEMPTING, "new")
        took_s = time.monotonic() - began_s
        site.wait_released()
        return " ".join(nodes()), " ".join(site.victims()), took_s


@pytest.fixture(scope="module")
def runs(rig, request):
    """The futures of both sides of each selected case. They overlap, because most of their time is waiting."""
    items = (item for item in request.session.items if item.path == request.path and "runs" in item.fixturenames)
    selected = [item.callspec.params["name"] for item in items]
    for priority, policy in product((*range(6), 10, 100, 1000), ("PreemptLowerPriority", "Never")):
        rig.priority_class(priority, policy)  # The threads would race to create it.
    with ThreadPoolExecutor(2 if PENDING else 8) as pool:
        yield {name: [pool.submit(_run, rig, CASES[name], is_control) for is_control in (False, True)] for name in selected}


@pytest.mark.parametrize("name", NAMES)
def test_pod_is_bound_as_with_a_device_plugin_and_with_no_more_victims(runs, name):
    (nodes, victims, took_s), (control_nodes, control_victims, control_s) = (run.result() for run in runs[name])

    print(f"{name}: {took_s:.1f} s and [{victims}]; control {control_s:.1f} s and [{control_victims}]")
    assert (nodes, victims) == (CASES[name].nodes, CASES[name].victims)
    assert len(nodes.split()) == len(control_nodes.split())
    assert len(victims.split()) <= len(control_victims.split())


def test_job_preempts_a_share_although_its_pods_have_a_group(site):
    site.add_zone("a")
    site.run("old", share(70, 10))
    template = site.pod("job", share(40, 10), priority=100, restartPolicy="Never")

    site.add("batch/v1", "Job", "job", is_namespaced=True, spec={"template": template})

    assert (site.wait_bound("job"), site.victims()) == ("a", ["old"])
    assert ("schedulingGroup" in site.pods("job")[0]["spec"]) == HAS_GROUPS


@pytest.mark.parametrize("policy", [{"gang": {"minCount": 2}}] * HAS_GROUPS, ids=["gang"])
def test_gang_of_shares_preempts_none_and_starts_together(site, policy):
    site.add_zone("a")
    old = site.submit("old", share(30, 10), priority=0)
    site.wait_bound("old")
    group = site.add_group("gang", priority=100, policy=policy)
    for app in ("first", "second"):
        site.submit(app, share(30, 10), **group)
    site.wait_event(holds.REASON_NOT_PREEMPTING, "", "its PodGroup is a gang")
    assert [site.node_of(app) for app in ("first", "second", "old")] == ["", "", "a"]

    site.api.delete(old)

    assert ([site.wait_bound(app) for app in ("first", "second")], site.victims()) == (["a", "a"], [])


def test_pod_is_told_that_its_only_victim_is_stuck(site):
    site.add_zone("a")
    old = site.submit("old", PLAIN, priority=0, grace_s=1)
    site.wait_bound("old")
    site.api.patch(old, {"metadata": {"finalizers": ["example.com/stuck"]}})
    site.api.delete(old)

    site.submit("new", PLAIN)

    site.wait_event(holds.REASON_NOT_PREEMPTING, "new", f"stuck in Terminating on node {site.name}-a")
    site.api.patch(old, {"metadata": {"finalizers": None}})
    assert site.wait_bound("new") == "a"


def test_plain_pod_preempts_beside_an_older_class_of_another_driver(site):
    ours = site.api.get(f"{DRA}/deviceclasses/gpu-manager")["spec"]["selectors"]
    foreign = [{"cel": {"expression": "device.driver == 'gpu.example.com'"}}]
    for name, selectors in (("older", foreign), ("newer", ours)):
        spec = {"selectors": selectors, "extendedResourceName": "example.com/gpu"}
        site.add("resource.k8s.io/v1", "DeviceClass", name, spec=spec)
    site.api.patch(f"{DRA}/deviceclasses/older", {"metadata": {"labels": {"changed": "last"}}})
    site.fill("a")

    site.submit("new", {"example.com/gpu": "1"})

    assert (site.wait_bound("new"), site.victims()) == ("a", ["a0"])


def test_no_pod_is_preempted_on_a_message_that_is_older_than_the_nodes(site):
    """The scheduler allows b and c. Once b is cordoned, the controller counts two nodes as well, but those are a and c."""
    site.fill("a", "b", "c")
    site.api.patch(f"/api/v1/nodes/{site.name}-a", {"metadata": {"labels": {FORBIDDEN: "yes"}}})
    site.submit("new", PLAIN, schedulerName=GKE_SCHEDULER)
    site.wait_event(holds.REASON_NOT_PREEMPTING, "new", "a rule that the controller does not evaluate")

    site.api.patch(f"/api/v1/nodes/{site.name}-b", {"spec": {"unschedulable": True}})
    site.wait_event(holds.REASON_NOT_PREEMPTING, "new", "the nodes have changed")
    site.submit("selective", PLAIN, schedulerName=GKE_SCHEDULER, on="c")

    assert (site.wait_bound("selective"), site.victims()) == ("c", ["c0"])
    assert_clean_logs("controller")
