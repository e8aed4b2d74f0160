"""Node hints with the real control plane, and two replicas of the webhook. A queue forms while the scheduler is stopped.

VGPU_HINT_SEEDS=N compares N random queues with and without hints.
"""

import os
import re
import signal
import subprocess
import sys
from collections import Counter
from contextlib import ExitStack
from itertools import count
from pathlib import Path

import pytest

from vgpu_simulator.cluster.programs import DEFAULT_RELEASE
from vgpu_simulator.cluster.vgpu.rollout import kubectl
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.packing import DRA, TIMEOUT_S, new_site, node_of
from vgpu_testkit.cluster.queues import Scenario, Wanted, create_with_claims, random_scenario, schedule, versions_until
from vgpu_testkit.cluster.retries import create_retrying
from vgpu_testkit.cluster.users import client_of, denial
from vgpu_testkit.cluster.vgpu.webhook import hints_webhooks
from vgpu_testkit.kubectl.scheduling import request, share

_OTHER_DRIVER = {"cel": {"expression": "device.driver == 'network.example.com'"}}
_MANUAL = Path(__file__).parents[2] / "docs/operate/large-clusters.md"
_SEEDS = range(int(os.environ["VGPU_HINT_SEEDS"])) if "VGPU_HINT_SEEDS" in os.environ else (4, 6)
_TRIALS = 3


@pytest.fixture(scope="module")
def running_cluster(cluster_with):
    """With WatchListClient, a scheduler that starts queues the waiting pods in a random order. Kubernetes 1.38 locks it on."""
    gates = {"WatchListClient": False} if (os.environ.get("K8S") or DEFAULT_RELEASE) < "1.38" else {}
    with ExitStack() as stack:
        yield cluster_with(stack, **gates)


@pytest.fixture(scope="module", autouse=True)
def replicas(running_cluster):
    with hints_webhooks(running_cluster) as found:
        _wait_for_early_hints(running_cluster)
        yield found


@pytest.fixture
def site(cluster):
    with new_site(cluster) as found:
        yield found


def _wait_for_early_hints(cluster):
    """Returns when both replicas give early hints. Pods take turns between them."""
    with new_site(cluster) as site:
        site.add_nodes("a", groups=(0,))

        def is_hinted():
            pod = create_with_claims(site, site.pod())
            site.api.delete(f"{site.pods}/{pod['metadata']['name']}", grace_s=0)
            return bool(_hint(pod))

        wait_until(lambda: is_hinted() and is_hinted(), "both replicas give early hints", timeout_s=TIMEOUT_S)


def _place(site, pod):
    """Returns the pod's early hint and its node."""
    return _hint(create_with_claims(site, pod)), _wait_bound(site, f"{site.pods}/{pod['metadata']['name']}")


def _calls(cluster):
    """Returns how often the API server has called the entry for early hints."""
    lines = kubectl(cluster, "get", "--raw", "/metrics").splitlines()
    counts = (line for line in lines if line.startswith("apiserver_admission_webhook_request_total{") and '"node-hints.' in line)
    return sum(int(line.split()[-1]) for line in counts)


def _queue(site, pod):
    """Creates the pod. Returns its path when it has a hint."""
    path = f"{site.pods}/{create_retrying(site.api, site.pods, pod)['metadata']['name']}"
    site.api.wait_for(path, _hint, timeout_s=TIMEOUT_S)
    return path


def _hint(pod):
    return pod["status"].get("nominatedNodeName", "").rpartition("-")[2]


def _wait_bound(site, path):
    return node_of(site.api.wait_for(path, lambda pod: "nodeName" in pod["spec"], timeout_s=TIMEOUT_S))


def test_single_pods_have_their_hint_before_the_running_scheduler_sees_them_whichever_replica_is_called(site):
    """Without hints, packing would choose node a, which has more pods."""
    site.add_nodes("a", "b", groups=(0, 0))
    site.add_template("half", share(36, 45))
    for pod in (site.pod(on="a"), site.pod(on="a"), site.pod("half", on="b")):
        site.place(pod)

    assert [_place(site, site.pod("half")) for _ in range(2)] == [("b", "b"), ("a", "a")]


def test_entry_is_called_only_for_the_update_that_names_the_last_claim_of_a_packed_gpu_pod(site):
    site.add_nodes("a", groups=(0,))
    site.create(f"{DRA}/deviceclasses", {"metadata": {"name": site.name}, "spec": {"selectors": [_OTHER_DRIVER]}})
    site.add_template("network", request(site.name))
    site.cluster.kill("kube-scheduler")
    main, gate = [{"name": "main", "image": "none"}], [{"name": "example.com/queue"}]
    plain = [{"name": "main", "image": "none", "resources": {"limits": {"nvidia.com/gpu": 1}}}]
    others = [site.pod(resourceClaims=[], containers=containers) for containers in (main, plain)]
    others += [site.pod("network"), site.pod(policy="none"), site.pod(policy="spread"), site.pod(schedulingGates=gate)]
    before = _calls(site.cluster)

    for pod in others:
        path = f"{site.pods}/{create_with_claims(site, pod)['metadata']['name']}"
        site.api.patch(f"{path}/status", {"status": {"message": "another update"}})
        site.api.delete(path, grace_s=0)
    assert _calls(site.cluster) == before

    claims = [{"name": "gpu", "resourceClaimTemplateName": "share"}, {"name": "second", "resourceClaimTemplateName": "share"}]
    pod = create_with_claims(site, site.pod(resourceClaims=claims))
    assert _hint(pod) == "a"
    named = _calls(site.cluster)
    site.cluster.restart("kube-scheduler")
    assert _wait_bound(site, f"{site.pods}/{pod['metadata']['name']}") == "a"
    assert _calls(site.cluster) == named > before


def test_pod_that_fits_nowhere_is_never_nominated_so_that_autoscalers_see_it_as_without_hints(site):
    site.add_nodes("a", groups=(0,))
    site.add_template("most", share(60, 60))
    assert _place(site, site.pod("most")) == ("a", "a")

    created = create_retrying(site.api, site.pods, site.pod("most"))
    versions = versions_until(site, created, lambda pod: "conditions" in pod["status"])

    assert {_hint(pod) for pod in versions} == {""}
    assert versions[-1]["status"]["conditions"][0]["reason"] == "Unschedulable"


def test_pod_with_a_bound_volume_gets_an_early_hint_for_the_node_of_that_volume(site):
    site.add_nodes("a", "b", groups=(0,))
    site.place(site.pod(on="a"))
    terms = [{"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [f"{site.name}-b"]}]}]
    volume = {
        "capacity": {"storage": "1Gi"},
        "local": {"path": "/data"},
        "nodeAffinity": {"required": {"nodeSelectorTerms": terms}},
    }
    claim = {"resources": {"requests": {"storage": "1Gi"}}, "volumeName": site.name}
    both, claims = {"accessModes": ["ReadWriteOnce"]}, f"/api/v1/namespaces/{site.name}/persistentvolumeclaims"
    uid = site.create(claims, {"metadata": {"name": "model"}, "spec": claim | both})["metadata"]["uid"]
    volume["claimRef"] = {"namespace": site.name, "name": "model", "uid": uid}
    site.create("/api/v1/persistentvolumes", {"metadata": {"name": site.name}, "spec": volume | both})
    site.api.patch(f"{claims}/model", {"metadata": {"annotations": {"pv.kubernetes.io/bind-completed": "yes"}}})
    volumes = [{"name": "model", "persistentVolumeClaim": {"claimName": "model"}}]

    # The webhook's watch may deliver the volume later than the first pods.
    placements = (_place(site, site.pod(volumes=volumes)) for _ in range(9))  # as many as fit

    assert next((hint, node) for hint, node in placements if hint) == ("b", "b")


def test_policy_lets_admission_add_only_a_hint_to_the_update_that_names_the_claims(site):
    user = "system:serviceaccount:kube-system:resource-claim-controller"
    controller, pod = client_of(site.cluster, user), site.pod("missing")
    path = f"{site.pods}/{create_retrying(site.api, site.pods, pod)['metadata']['name']}/status"
    named = {"resourceClaimStatuses": [{"name": "gpu", "resourceClaimName": "claim"}]}

    for change in ({"phase": "Failed"}, {"podIP": "10.0.0.1"}):
        assert "may add only status.nominatedNodeName" in denial(controller, "PATCH", path, {"status": named | change})
        assert denial(site.api, "PATCH", path, {"status": named | change}) == ""
    assert denial(controller, "PATCH", path, {"status": named | {"nominatedNodeName": "a"}}) == ""


@pytest.mark.parametrize("stop", [signal.SIGTERM, signal.SIGKILL], ids=["rolling update", "crash"])
def test_pods_are_scheduled_while_the_leader_is_replaced_and_early_hints_then_return(site, replicas, stop):
    site.add_nodes("a")
    former = replicas.leader()
    standby = 1 - former
    numbers = count(standby, 2)  # The Service sends no more reviews to a replica that is not ready.

    def place():
        pod = site.pod()
        pod["metadata"]["name"] = f"meanwhile-{next(numbers)}"
        hint, node = _place(site, pod)
        site.api.delete(f"{site.pods}/{pod['metadata']['name']}", grace_s=0)
        assert node == "a"
        return hint

    assert place() == "a"
    replicas.processes[former].send_signal(stop)
    try:
        wait_until(lambda: place() == "a" and replicas.leader() == standby, "the standby has taken over", timeout_s=TIMEOUT_S)
    finally:
        replicas.processes[former].wait()
        replicas.start(former)

    _wait_for_early_hints(site.cluster)
    assert replicas.leader() == standby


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


def test_command_of_the_manual_clears_only_the_hints_that_the_webhook_left(site, replicas):
    site.add_nodes("a", groups=(0,))
    site.cluster.kill("kube-scheduler")
    early = f"{site.pods}/{create_with_claims(site, site.pod())['metadata']['name']}"
    gated = create_with_claims(site, site.pod(schedulingGates=[{"name": "example.com/queue"}]))
    site.api.patch(late := f"{site.pods}/{gated['metadata']['name']}", {"spec": {"schedulingGates": None}})
    site.api.wait_for(late, _hint, timeout_s=TIMEOUT_S)
    nominated = f"{site.pods}/{create_retrying(site.api, site.pods, site.pod(policy='none'))['metadata']['name']}"
    for process in replicas.processes.values():
        process.send_signal(signal.SIGSTOP)
    try:
        site.api.patch(f"{nominated}/status", {"status": {"nominatedNodeName": f"{site.name}-a"}})
        path = f"{site.cluster.kubectl.parent}:{os.environ['PATH']}"
        environment = {**os.environ, "PATH": path, "KUBECONFIG": str(site.cluster.admin_kubeconfig)}
        command = re.search(r"^\$ (kubectl get pods.*?)```", _MANUAL.read_text(), re.DOTALL | re.MULTILINE)[1]
        assert [_hint(site.api.get(pod)) for pod in (early, late)] == ["a", "a"]

        subprocess.run(["bash", "-o", "pipefail", "-c", command], env=environment, check=True)

        assert [_hint(site.api.get(pod)) for pod in (early, late, nominated)] == ["", "", "a"]
    finally:
        for process in replicas.processes.values():
            process.send_signal(signal.SIGCONT)
    site.cluster.restart("kube-scheduler")
    _wait_for_early_hints(site.cluster)  # The leader may have changed.


def test_hint_neither_blocks_an_older_pod_nor_makes_it_preempt(cluster):
    on_a = (Wanted(template="share", cpus=8, on="a", priority=-10), Wanted(template="whole", cpus=2, on="a"))
    running = (*on_a, *[Wanted(template="share", cpus=2, on="b")] * 2)
    older = (Wanted(template="", cpus=30, on="a"), Wanted(template="", cpus=40, on="b"))
    younger = (Wanted(template="share", cpus=30), Wanted(template="share", cpus=30))
    scenario = Scenario(cpus=dict.fromkeys("abcd", 64), running=running, queue=(*older, *younger))

    outcome = schedule(cluster, scenario, has_hints=True)

    assert list(outcome.results.values()) == ["running"] * 8
    assert outcome.early_hints == outcome.hints == {"queued-02": "c", "queued-03": "c"}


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
        assert control.early_hints == control.hints == {}
        harmed = hinted.worse_than(control) if harmed is None else harmed & hinted.worse_than(control)
        if not (harmed and hinted.hints):
            break

    assert harmed == set() or not hinted.hints
