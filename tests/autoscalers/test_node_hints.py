"""Both autoscalers launch as many nodes with node hints as without. A node has two GPUs, and room for six of these shares.

The controls are the bursts of twelve shares in test_cluster_autoscaler.py and test_karpenter.py, which get two nodes.
"""

import pytest

from vgpu_simulator.polling import wait_until
from vgpu_testkit.autoscaling.cluster_autoscaler import running_cluster_autoscaler
from vgpu_testkit.autoscaling.controller import placeholders, running_controller
from vgpu_testkit.autoscaling.karpenter import installed_crds, running_karpenter
from vgpu_testkit.autoscaling.nodes import creations, launched_nodes
from vgpu_testkit.autoscaling.scenarios import play_alone, share
from vgpu_testkit.autoscaling.workloads import NODE_TIMEOUT_S, submit, wait_bound
from vgpu_testkit.cluster.packing import new_site
from vgpu_testkit.cluster.vgpu.webhook import hints_webhooks

_TYPE = "p5.12xlarge"


@pytest.fixture(scope="module")
def webhook(cluster):
    with hints_webhooks(cluster, "--larger-gpus-may-come=true") as replicas:
        wait_until(lambda: replicas.leader() is not None, "a replica leads")
        yield replicas


def test_cluster_autoscaler_adds_one_node_for_the_shares_that_do_not_fit_beside_hinted_ones(cluster, webhook):
    nodes_before, followed_before = creations(cluster, "nodes"), webhook.count_followed()
    with new_site(cluster) as site, running_cluster_autoscaler(cluster), running_controller(cluster, timers={}):
        for count, bound in ((1, 1), (1, 2), (10, 12)):
            submit(site, share(24), count=count)
            wait_bound(site, bound)

        site.api.delete(site.pods, grace_s=0)

        wait_until(lambda: not launched_nodes(cluster), "the nodes are removed", timeout_s=NODE_TIMEOUT_S)
        assert (creations(cluster, "nodes") - nodes_before, placeholders(cluster)) == (2, [])
    assert webhook.count_followed() > followed_before


def test_karpenter_adds_one_node_for_the_shares_that_do_not_fit_beside_hinted_ones(cluster, webhook):
    def play(site):
        pool, names = site.add_pool("ours", _TYPE), []
        for count in (1, 1, 10):
            names += [pool.submit(share(24)) for _ in range(count)]
            pool.wait_settled(pods=len(names))

        pool.end(*names)

        pool.wait_settled(pods=0, nodes=0)
        assert (pool.launches(), placeholders(cluster)) == ([_TYPE] * 2, [])

    followed_before = webhook.count_followed()
    controller = running_controller(cluster, "--autoscaled-gpu-memory=81079Mi", timers={})
    with installed_crds(cluster), running_karpenter(cluster) as launched, controller:
        play_alone(play, cluster, launched)
    assert webhook.count_followed() > followed_before
