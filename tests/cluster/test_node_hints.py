"""Node hints with the real API server and scheduler. A queue forms while the scheduler is stopped."""

from __future__ import annotations

from collections import Counter

import pytest

from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.packing import TIMEOUT_S, new_site, node_of
from vgpu_testkit.cluster.retries import create_retrying
from vgpu_testkit.cluster.vgpu.webhook import packing_webhook
from vgpu_testkit.kubectl.scheduling import share

_CONFIGURATION = "/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations/vgpu-manager-packing"


@pytest.fixture(scope="module", autouse=True)
def webhook(running_cluster):
    """It fails closed. Otherwise a timeout on a busy machine would leave a pod unsteered, and so without a hint."""
    with packing_webhook(running_cluster, "--webhook-namespace=kube-public", "--node-hints=true"):
        entries = running_cluster.api.get(_CONFIGURATION)["webhooks"]
        strict = [{**one, "failurePolicy": "Fail", "timeoutSeconds": 30} for one in entries]
        running_cluster.api.patch(_CONFIGURATION, {"webhooks": strict})
        yield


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
        failed = (one for one in pods if "nodeName" not in one["spec"] and one["status"].get("conditions") and not _hint(one))
        return Counter([*(node_of(one) for one in pods if "nodeName" in one["spec"]), *("no hint" for _ in failed)])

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
