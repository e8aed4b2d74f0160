"""Node hints with the real API server and scheduler. A queue forms while the scheduler is stopped.

VGPU_HINT_SEEDS=N compares N random queues with and without hints.
"""

from __future__ import annotations

import os
import re
import signal
import subprocess
import sys
from collections import Counter
from contextlib import ExitStack
from pathlib import Path

import pytest

from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.packing import TIMEOUT_S, new_site, node_of
from vgpu_testkit.cluster.queues import Scenario, Wanted, random_scenario, schedule
from vgpu_testkit.cluster.retries import create_retrying
from vgpu_testkit.cluster.vgpu.webhook import packing_webhook
from vgpu_testkit.kubectl.scheduling import share

_CONFIGURATION = "/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations/vgpu-manager-packing"
_MANUAL = Path(__file__).parents[2] / "docs/operate/large-clusters.md"
_SEEDS = range(int(os.environ["VGPU_HINT_SEEDS"])) if "VGPU_HINT_SEEDS" in os.environ else (4, 6)
_TRIALS = 3


@pytest.fixture(scope="module")
def running_cluster(cluster_with):
    """With WatchListClient, a scheduler that starts would queue the waiting pods in a random order."""
    with ExitStack() as stack:
        yield cluster_with(stack, WatchListClient=False)


@pytest.fixture(scope="module", autouse=True)
def webhook(running_cluster):
    """It fails closed. Otherwise a timeout on a busy machine would leave a pod unsteered, and so without a hint."""
    with packing_webhook(running_cluster, "--webhook-namespace=kube-public", "--node-hints=true") as process:
        entries = running_cluster.api.get(_CONFIGURATION)["webhooks"]
        strict = [{**entry, "failurePolicy": "Fail", "timeoutSeconds": 30} for entry in entries]
        running_cluster.api.patch(_CONFIGURATION, {"webhooks": strict})
        yield process


@pytest.fixture
def site(cluster):
    with new_site(cluster) as found:
        yield found


def _queue(site, pod):
    """Creates the pod. Returns its path when it has a hint."""
    path = f"{site.pods}/{create_retrying(site.api, site.pods, pod)['metadata']['name']}"
    site.api.wait_for(path, _hint, timeout_s=TIMEOUT_S)
    return path


def _hint(pod):
    return pod["status"].get("nominatedNodeName", "").rpartition("-")[2]


def _wait_bound(site, path):
    return node_of(site.api.wait_for(path, lambda pod: "nodeName" in pod["spec"], timeout_s=TIMEOUT_S))


def test_scheduler_follows_hints_to_the_best_fit_instead_of_the_most_pods(site):
    site.add_nodes("a", "b", groups=(0, 0))
    site.add_template("half", share(36, 45))
    site.place(site.pod(on="a"))
    site.place(site.pod(on="a"))
    site.place(site.pod("half", on="b"))
    site.cluster.kill("kube-scheduler")

    paths = [_queue(site, site.pod("half")) for _ in range(3)]
    hints = [_hint(site.api.get(path)) for path in paths]
    site.cluster.restart("kube-scheduler")

    assert hints == ["b", "a", "b"]
    assert [_wait_bound(site, path) for path in paths] == hints


def test_wrong_hints_misplace_no_pod_and_none_stays_on_an_unschedulable_pod(site):
    """The webhook does not evaluate anti-affinity across nodes. Cluster Autoscaler ignores a pod with a nominated node."""
    site.add_nodes("a", "b", groups=(0,))
    site.add_template("most", share(60, 60))
    site.api.patch(f"/api/v1/nodes/{site.name}-a", {"metadata": {"labels": {"rack": site.name}}})
    site.create("/api/v1/nodes", {"metadata": {"name": f"{site.name}-c", "labels": {"rack": site.name}}})
    term = {
        "topologyKey": "rack",
        "labelSelector": {"matchExpressions": [{"key": "manager.nvidia.com/packing", "operator": "Exists"}]},
    }
    repelling = {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}}
    main = [{"name": "main", "image": "none"}]
    create_retrying(
        site.api, site.pods, site.pod(nodeName=f"{site.name}-c", affinity=repelling, resourceClaims=[], containers=main)
    )
    site.cluster.kill("kube-scheduler")

    paths = [_queue(site, site.pod("most")) for _ in range(2)]
    assert [_hint(site.api.get(path)) for path in paths] == ["a", "b"]
    site.cluster.restart("kube-scheduler")

    def outcomes():
        pods = [site.api.get(path) for path in paths]
        failed = (pod for pod in pods if "nodeName" not in pod["spec"] and pod["status"].get("conditions") and not _hint(pod))
        return Counter([*(node_of(pod) for pod in pods if "nodeName" in pod["spec"]), *("no hint" for _ in failed)])

    wait_until(lambda: outcomes().total() == 2, "the scheduler has decided on both pods", timeout_s=TIMEOUT_S)
    assert outcomes() == {"b": 1, "no hint": 1}


def test_hint_is_withdrawn_when_its_node_is_cordoned_and_the_scheduler_can_then_preempt(site):
    site.add_nodes("a", "b", groups=(0,))
    site.create("/apis/scheduling.k8s.io/v1/priorityclasses", {"metadata": {"name": site.name}, "value": 1000})
    large = [{"name": "main", "image": "none", "resources": {"requests": {"cpu": "62"}}}]
    site.place(victim := site.pod(on="b", resourceClaims=[], containers=large, terminationGracePeriodSeconds=600))
    site.cluster.kill("kube-scheduler")
    path = _queue(site, site.pod(priorityClassName=site.name))
    assert _hint(site.api.get(path)) == "a"

    site.api.patch(f"/api/v1/nodes/{site.name}-a", {"spec": {"unschedulable": True}})

    site.api.wait_for(path, lambda pod: not _hint(pod), timeout_s=TIMEOUT_S)
    site.cluster.restart("kube-scheduler")
    site.api.wait_for(path, lambda pod: _hint(pod) == "b", timeout_s=TIMEOUT_S)
    site.place(site.pod(on="a", tolerations=[{"operator": "Exists"}]))
    assert _hint(site.api.get(path)) == "b"
    site.api.delete(f"{site.pods}/{victim['metadata']['name']}", grace_s=0)
    assert _wait_bound(site, path) == "b"


def test_command_of_the_manual_clears_only_the_hints_that_the_webhook_left(site, webhook):
    site.add_nodes("a", groups=(0,))
    site.cluster.kill("kube-scheduler")
    hinted = _queue(site, site.pod())
    nominated = f"{site.pods}/{create_retrying(site.api, site.pods, site.pod(policy='none'))['metadata']['name']}"
    webhook.send_signal(signal.SIGSTOP)
    try:
        site.api.patch(f"{nominated}/status", {"status": {"nominatedNodeName": f"{site.name}-a"}})
        path = f"{site.cluster.kubectl.parent}:{os.environ['PATH']}"
        environment = {**os.environ, "PATH": path, "KUBECONFIG": str(site.cluster.admin_kubeconfig)}
        command = re.search(r"^\$ (kubectl get pods.*?)```", _MANUAL.read_text(), re.DOTALL | re.MULTILINE)[1]
        assert _hint(site.api.get(hinted)) == "a"

        subprocess.run(["bash", "-o", "pipefail", "-c", command], env=environment, check=True)

        assert [_hint(site.api.get(hinted)), _hint(site.api.get(nominated))] == ["", "a"]
    finally:
        webhook.send_signal(signal.SIGCONT)


def test_hint_neither_blocks_an_older_pod_nor_makes_it_preempt(cluster):
    on_a = (Wanted(template="share", cpus=8, on="a", priority=-10), Wanted(template="whole", cpus=2, on="a"))
    running = (*on_a, *[Wanted(template="share", cpus=2, on="b")] * 2)
    older = (Wanted(template="", cpus=30, on="a"), Wanted(template="", cpus=40, on="b"))
    younger = (Wanted(template="share", cpus=30), Wanted(template="share", cpus=30))
    scenario = Scenario(cpus=dict.fromkeys("abcd", 64), running=running, queue=(*older, *younger))

    outcome = schedule(cluster, scenario, has_hints=True)

    assert list(outcome.results.values()) == ["running"] * 8
    assert outcome.hints == {"queued-02": "c", "queued-03": "c"}


def test_pair_gets_the_node_with_nvlink_instead_of_the_fuller_one(cluster):
    running = [
        Wanted(template=template, cpus=2, on=on) for template, on in (("whole", "a"), ("share", "a"), *[("share", "b")] * 2)
    ]
    scenario = Scenario(cpus=dict.fromkeys("ab", 64), running=tuple(running), queue=(Wanted(template="pair", cpus=1),))

    outcome = schedule(cluster, scenario, has_hints=True)

    assert (outcome.results["queued-00"], outcome.nodes["queued-00"]) == ("nvlink-numa", "b")


@pytest.mark.parametrize("seed", _SEEDS)
def test_no_pod_of_a_random_queue_is_worse_off_with_hints(cluster, seed):
    """The scheduler breaks ties at random, so a pod counts as harmed if it is worse off in each of several trials."""
    scenario, harmed = random_scenario(seed), None
    for _ in range(_TRIALS):
        hinted, control = (schedule(cluster, scenario, has_hints=has_hints) for has_hints in (True, False))
        sys.stdout.write(f"{scenario}\nwith hints: {hinted}\nwithout: {control}\n")
        assert control.hints == {}
        harmed = hinted.worse_than(control) if harmed is None else harmed & hinted.worse_than(control)
        if not (harmed and hinted.hints):
            break

    assert harmed == set() or not hinted.hints
