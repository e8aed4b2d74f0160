"""A documented limit: in Karpenter's simulation, a pending plain pod can take the new node of a placeholder.

That is possible from the removal of the startup taint until the controller deletes the placeholder. The test delays that.
"""

import signal

from vgpu_testkit.autoscaling.controller import running_controller
from vgpu_testkit.autoscaling.karpenter import installed_crds, running_karpenter
from vgpu_testkit.autoscaling.nodes import BOOT_LABEL
from vgpu_testkit.autoscaling.scenarios import PLAIN, play_alone, share

_NOT_OURS = {"matchExpressions": [{"key": "manager.nvidia.com/vgpu", "operator": "DoesNotExist"}]}
_AVOIDING = {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [_NOT_OURS]}}}


def _add_waiting_pods(site, short, **plain_pod):
    """Returns a pool with a plain pod and a share. Its nodes start on demand, and Karpenter never initializes them."""
    pool = site.add_pool(short, labels={BOOT_LABEL: "inf"})
    permanent = {"key": "test/never-removed", "effect": "PreferNoSchedule"}
    site.api.patch(pool.path, {"spec": {"template": {"spec": {"startupTaints": [permanent]}}}})
    pool.submit(PLAIN, **plain_pod)
    pool.submit(share(24), cpu="2")
    return pool


def test_plain_pod_costs_a_surplus_node_unless_it_avoids_our_nodes_or_requests_less_cpu(cluster):
    def play(site):
        with running_controller(cluster, "--autoscaled-gpu-memory=81079Mi", timers={}) as controller:
            pools = [
                _add_waiting_pods(site, "avoiding", cpu="3", affinity=_AVOIDING),
                _add_waiting_pods(site, "smaller", cpu="1"),
                _add_waiting_pods(site, "larger", cpu="3"),
            ]
            # Registration copies the NodeClaim's labels to the Node, and would undo the patch below.
            site.wait(lambda: all("karpenter.sh/registered" in str(pool.nodes()) for pool in pools), "each share has a node")
            controller.send_signal(signal.SIGSTOP)

            for pool in pools:
                (node,) = pool.nodes()
                site.api.patch(f"/api/v1/nodes/{node['metadata']['name']}", {"metadata": {"labels": {BOOT_LABEL: "0"}}})
                site.wait(pool.placement, "the share is bound")

            site.wait(lambda: len(pools[-1].launches()) > 1, "the displaced placeholder launches a node")
            assert [len(pool.launches()) for pool in pools] == [1, 1, 2]

    with installed_crds(cluster), running_karpenter(cluster, "--ignore-dra-requests=false") as launched:
        play_alone(play, cluster, launched)
