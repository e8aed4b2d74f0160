"""The manual's pool with the real Cluster Autoscaler and scheduler. A node has two GPUs of 79.2 GiB.

All but the first test show what the manual, the preflight and `doctor` warn about. If one fails, a release may have fixed it.
"""

import re

import pytest

from vgpu_simulator.polling import wait_until
from vgpu_testkit.autoscaling.cluster_autoscaler import GPU_LABEL, manuals_node, node_without_us, running_cluster_autoscaler
from vgpu_testkit.autoscaling.controller import placeholders, running_controller
from vgpu_testkit.autoscaling.nodes import creations, launched_nodes
from vgpu_testkit.autoscaling.workloads import NODE_TIMEOUT_S, submit, wait_bound
from vgpu_testkit.cluster.packing import new_site

_SHARE, _PLAIN = {"manager.nvidia.com/memory": "24Gi"}, {"nvidia.com/gpu": "1"}
_LABELLED = {GPU_LABEL: "nvidia-h100"}

pytestmark = pytest.mark.usefixtures("extended_resource")


@pytest.fixture
def site(cluster):
    with new_site(cluster) as found:
        yield found


def _replicate(site, limits, count):
    """Unlike a bare pod, the autoscaler may evict these."""
    container, labels = {"name": "main", "image": "none", "resources": {"limits": limits}}, {"app": "movable"}
    template = {"metadata": {"labels": labels}, "spec": {"containers": [container], "terminationGracePeriodSeconds": 0}}
    replicas = {"replicas": count, "selector": {"matchLabels": labels}, "template": template}
    site.api.create(f"/apis/apps/v1/namespaces/{site.name}/replicasets", {"metadata": {"name": "movable"}, "spec": replicas})


def _wait_removed(site, node):
    wait_until(lambda: not site.api.exists(f"/api/v1/nodes/{node}"), "the node is removed", timeout_s=NODE_TIMEOUT_S)


def test_shares_get_two_nodes_from_zero_which_go_with_them(cluster, site):
    earlier = creations(cluster, "nodes")
    with running_cluster_autoscaler(cluster), running_controller(cluster, timers={}):
        submit(site, _SHARE, count=12)
        nodes = wait_bound(site, 12)

        site.api.delete(site.pods, grace_s=0)

        for node in nodes:
            _wait_removed(site, node)
        assert (creations(cluster, "nodes") - earlier, launched_nodes(cluster), placeholders(cluster)) == (2, [], [])


def test_plain_pods_get_their_nodes_one_at_a_time_and_are_not_evicted(cluster, site):
    earlier = creations(cluster, "pods", "eviction")
    with running_cluster_autoscaler(cluster):
        _replicate(site, _PLAIN, 2)
        wait_bound(site, 2)

        submit(site, _PLAIN, count=3)

        nodes = wait_bound(site, 5)
        assert re.findall(r"setting group size.* size=(\d+)", cluster.log("autoscaler").read_text()) == ["1", "2", "3"]
        site.api.delete(f"/apis/apps/v1/namespaces/{site.name}/replicasets")
        site.api.delete(site.pods, grace_s=0)
        for node in nodes:
            _wait_removed(site, node)
        assert creations(cluster, "pods", "eviction") == earlier


def test_node_with_the_gpu_label_is_removed_as_unready_while_a_share_runs_there(cluster, site):
    only_unready = ("--scale-down-unneeded-time=1h", "--scale-down-unready-time=5s", "--max-node-startup-time=40s")
    with (
        running_cluster_autoscaler(cluster, *only_unready, pools=[manuals_node(_LABELLED)]),
        running_controller(cluster, timers={}),
    ):
        _replicate(site, _SHARE, 1)
        (labelled,) = wait_bound(site, 1)
        static = manuals_node()
        static["metadata"]["name"], static["spec"]["providerID"] = "static", "kwok:static"

        site.api.create("/api/v1/nodes", static)

        _wait_removed(site, labelled)
        assert wait_bound(site, 1) == {"static"}


def _plain_pod(site, name, pool, limits):
    container = {"name": "main", "image": "none", "resources": {"limits": limits}}
    spec = {"containers": [container], "nodeSelector": {"pool": pool}, "terminationGracePeriodSeconds": 0}
    site.api.create(site.pods, {"metadata": {"name": name}, "spec": spec})


def _pools(cluster):
    return sorted(node["metadata"]["name"].partition("-")[0] for node in launched_nodes(cluster))


def test_pool_with_the_gpu_label_gets_one_node_for_shares_while_a_control_keeps_growing(cluster, site):
    """This is the limit on GKE and AKS. The control also shows that such a node in an autoscaled pool stops no other pool."""
    earlier = creations(cluster, "nodes")
    pools = [manuals_node(_LABELLED), node_without_us("control", "p5.12xlarge", _LABELLED | {"pool": "control"})]
    with running_cluster_autoscaler(cluster, "--max-node-startup-time=20s", pools=pools), running_controller(cluster, timers={}):
        submit(site, _SHARE, count=12)
        wait_bound(site, 6)
        wait_until(lambda: _counts_unready_node(cluster), "the node no longer counts as starting", timeout_s=NODE_TIMEOUT_S)

        for number in range(2):
            _plain_pod(site, f"control-{number}", "control", {"nvidia.com/gpu": "2"})
            wait_bound(site, 7 + number)

        assert (_pools(cluster), creations(cluster, "nodes") - earlier) == (["control", "control", "gpus"], 3)


def _counts_unready_node(cluster):
    status = cluster.api.get("/api/v1/namespaces/kube-system/configmaps/cluster-autoscaler-status")["data"]["status"]
    return "resourceUnready: 1" in status


def test_fixed_node_with_the_gpu_label_stops_a_pool_without_gpus_until_the_label_is_removed(cluster, site):
    control = node_without_us("plugin", "p5.12xlarge", _LABELLED)
    with running_cluster_autoscaler(cluster, pools=[node_without_us("cpus", "m6.4xlarge", {"pool": "cpus"})]):
        site.api.create("/api/v1/nodes", control | {"spec": {"providerID": "kwok:plugin"}})
        _plain_pod(site, "first", "cpus", {"cpu": "10"})
        wait_bound(site, 1)

        fixed = manuals_node(_LABELLED)
        site.api.create("/api/v1/nodes", fixed | {"spec": fixed["spec"] | {"providerID": "kwok:gpus"}})
        site.api.wait_for("/api/v1/nodes/gpus", lambda node: not node["spec"].get("taints"), timeout_s=NODE_TIMEOUT_S)
        _plain_pod(site, "second", "cpus", {"cpu": "10"})

        def failures():
            return len(re.findall(r"Failed to scale up.*not belonging to autoscaled", cluster.log("autoscaler").read_text()))

        earlier = failures()
        wait_until(lambda: failures() >= earlier + 3, "three scale-ups fail", timeout_s=NODE_TIMEOUT_S)
        assert _pools(cluster) == ["cpus", "gpus", "plugin"]
        site.api.patch("/api/v1/nodes/gpus", {"metadata": {"labels": {GPU_LABEL: None}}})
        assert len(wait_bound(site, 2)) == 2
