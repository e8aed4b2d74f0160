"""A node that an autoscaler drains keeps our DaemonSets' pods through a rollout, and is still removed.

The DaemonSets have the chart's tolerations, annotations and priorities. The control is a DaemonSet without the two tolerations.
"""

import pytest

from vgpu_simulator.polling import wait_until
from vgpu_testkit.autoscaling.cluster_autoscaler import running_cluster_autoscaler
from vgpu_testkit.autoscaling.controller import running_controller
from vgpu_testkit.autoscaling.karpenter import KARPENTER, installed_crds, running_karpenter
from vgpu_testkit.autoscaling.scenarios import play_alone, share
from vgpu_testkit.autoscaling.workloads import NODE_TIMEOUT_S, submit, wait_bound
from vgpu_testkit.cluster.packing import new_site
from vgpu_testkit.helm import DRAIN_TOLERATIONS, enabled, template

_OURS = {f"vgpu-{name}" for name in ("device-plugin", "gpu-setup", "library", "manager", "monitor", "mps")}


@pytest.fixture
def daemons(cluster):
    """A namespace with the DaemonSets."""
    chart = template(enabled("startup-taint", "device-plugin", "gpu-setup", "mps", "library-set"))
    with new_site(cluster) as site:
        for name in _OURS:
            _add_daemon_set(site, name, chart[f"DaemonSet/{name}"]["spec"]["template"])
        control = chart["DaemonSet/vgpu-manager"]["spec"]["template"]
        control["spec"]["tolerations"] = [entry for entry in control["spec"]["tolerations"] if entry not in DRAIN_TOLERATIONS]
        _add_daemon_set(site, "control", control)
        yield site


def test_karpenter_removes_a_node_that_keeps_our_pods(cluster, daemons):
    def play(site):
        pool = site.add_pool("ours", "p5.4xlarge")
        job = pool.submit(share(24), annotations={"karpenter.sh/do-not-disrupt": "true"})
        pool.wait_settled(pods=1, nodes=1)
        (claim,), node = pool.node_claims(), pool.placement()[job]
        _wait_for_pods(daemons, node, _OURS | {"control"}, "old")

        site.api.delete(f"{KARPENTER}/nodeclaims/{claim['metadata']['name']}")  # as at its expiry
        _roll_out_during_drain(daemons, node, "karpenter.sh/disrupted")
        assert pool.placement() == {job: node}
        pool.end(job)

        _wait_removed(daemons, node)

    with installed_crds(cluster), running_karpenter(cluster) as launched, running_controller(cluster, timers={}):
        play_alone(play, cluster, launched)


def test_cluster_autoscaler_removes_a_node_that_keeps_our_pods(cluster, daemons):
    slow_drain = "--node-delete-delay-after-taint=60s"
    with new_site(cluster) as site, running_cluster_autoscaler(cluster, slow_drain), running_controller(cluster, timers={}):
        (job,) = submit(site, share(24))
        (node,) = wait_bound(site, 1)
        _wait_for_pods(daemons, node, _OURS | {"control"}, "old")

        site.api.delete(job, grace_s=0)
        _roll_out_during_drain(daemons, node, "ToBeDeletedByClusterAutoscaler")

        _wait_removed(daemons, node)


def _add_daemon_set(site, name, shipped):
    spec = {field: shipped["spec"].get(field) for field in ("nodeSelector", "tolerations", "priorityClassName")}
    spec |= {"containers": [{"name": "main", "image": "none"}], "terminationGracePeriodSeconds": 0}
    metadata = {"labels": {"daemon": name, "version": "old"}, "annotations": shipped["metadata"].get("annotations")}
    daemon_set = {"selector": {"matchLabels": {"daemon": name}}, "template": {"metadata": metadata, "spec": spec}}
    site.create(f"/apis/apps/v1/namespaces/{site.name}/daemonsets", {"metadata": {"name": name}, "spec": daemon_set})


def _roll_out_during_drain(site, node, taint):
    site.api.wait_for(f"/api/v1/nodes/{node}", lambda found: taint in str(found["spec"].get("taints")), timeout_s=NODE_TIMEOUT_S)
    for name in (*_OURS, "control"):
        patch = {"spec": {"template": {"metadata": {"labels": {"version": "new"}}}}}
        site.api.patch(f"/apis/apps/v1/namespaces/{site.name}/daemonsets/{name}", patch)
    _wait_for_pods(site, node, _OURS, "new")


def _wait_for_pods(site, node, names, version):
    def are_there(pods):
        found = (pod["metadata"]["labels"] for pod in pods["items"])
        return {(labels["daemon"], labels["version"]) for labels in found} == {(name, version) for name in names}

    site.api.wait_for(f"{site.pods}?fieldSelector=spec.nodeName={node}", are_there, timeout_s=NODE_TIMEOUT_S)


def _wait_removed(site, node):
    wait_until(lambda: not site.api.exists(f"/api/v1/nodes/{node}"), "the node is removed", timeout_s=NODE_TIMEOUT_S)
