"""What the manual's NodePool costs with the real Karpenter and its DRA support, beside controls with a device plugin.

The scenarios run side by side, and count every launch and eviction.
"""

import re
import time
from datetime import datetime
from statistics import mean

import pytest

from vgpu_kubectl.extensions import manifests
from vgpu_kubectl.extensions.plan import Addition
from vgpu_kubectl.extensions.target import Share, Target
from vgpu_kubectl.model.sizes import Size
from vgpu_simulator.cluster.vgpu.rollout import kubectl
from vgpu_state.units import GIB
from vgpu_testkit.autoscaling.controller import running_controller
from vgpu_testkit.autoscaling.karpenter import KARPENTER, installed_crds, running_karpenter
from vgpu_testkit.autoscaling.nodes import BOOT_LABEL
from vgpu_testkit.autoscaling.scenarios import PLAIN, WITH_DRA_PLUGIN, share, side_by_side
from vgpu_testkit.autoscaling.workloads import wait_denial

_SMALL, _ONE, _EIGHT = "g6.4xlarge", "p5.4xlarge", "p5.48xlarge"

# The scenarios create about 100 ReplicaSets at once. If the cores are busy, a review of one misses its deadline, and fails open.
pytestmark = pytest.mark.expects_traceback("admission rule timed out")


@pytest.fixture(scope="module")
def results(cluster, request):
    with (
        installed_crds(cluster),
        running_karpenter(cluster, "--ignore-dra-requests=false") as launched,
        running_controller(cluster, "--autoscaled-gpu-memory=81079Mi", timers={}),
        side_by_side(cluster, request, launched) as futures,
    ):
        yield futures


def _end_half(ours, control, *, gib, count, nodes):
    """Fills each pool with its pods, ends every other pod, and waits until half of its nodes are gone."""
    pools = {ours: share(gib), control: PLAIN}
    for pool, limits in pools.items():
        pool.allow_disruption("0")
        for _ in range(count):
            pool.submit(limits)
    for pool in pools:
        pool.wait_settled(pods=count, nodes=nodes)
        placement = pool.placement()
        pool.end(*sorted(placement, key=placement.get)[::2])
        pool.wait_settled(pods=count // 2, nodes=nodes)
        pool.allow_disruption("100%")
    for pool in pools:
        pool.wait_settled(pods=count // 2, nodes=nodes // 2)
        print(pool.name, pool.launches(), pool.evictions())
        assert len(pool.launches()) == nodes
    # A control's pod can be evicted twice: the scheduler moves it to the emptiest node, which Karpenter may remove next.
    assert set(ours.evictions().values()) == {1}


def small_shares_shrink_to_the_gpus_of_a_control_with_time_slicing(site):
    _end_half(site.add_pool("ours"), site.add_control("control", "p5.sliced"), gib=24, count=12, nodes=4)


def nodes_with_eight_gpus_shrink_to_the_gpus_of_a_control(site):
    _end_half(site.add_pool("ours", _EIGHT), site.add_control("control", _EIGHT), gib=60, count=16, nodes=2)


def _arrange(site, *layout, labels=None, **fields):
    """Returns a pool with a node for each list of sizes in GiB, and the pods. No node is disrupted until the caller allows it."""
    pool = site.add_pool("ours", labels=labels)
    pool.allow_disruption("0")
    first = [pool.submit(share(60)) for _ in layout]
    pool.wait_settled(pods=len(layout), nodes=len(layout))
    pool.end(*first)
    pool.wait_settled(pods=0)
    nodes, names = [node["metadata"]["name"] for node in pool.nodes()], []
    for node, sizes in zip(nodes, layout, strict=True):
        _cordon_all_but(site, nodes, [node])
        # Karpenter places the pod with most CPU first. Equal pods of the same second would be ordered by their random UIDs.
        names += [pool.submit(share(gib), cpu=f"{1000 + gib}m", **fields) for gib in sizes]
        pool.wait_settled(pods=len(names))
    _cordon_all_but(site, nodes, nodes)
    assert [pool.placement()[name] for name in names] == [node for node, sizes in zip(nodes, layout, strict=True) for _ in sizes]
    return pool, names


def _cordon_all_but(site, nodes, open_nodes):
    for node in nodes:
        site.api.patch(f"/api/v1/nodes/{node}", {"spec": {"unschedulable": node not in open_nodes}})


def _assert_two_become_one(pool):
    pool.allow_disruption("100%")
    pool.wait_settled(pods=2, nodes=1)
    assert (pool.launches(), list(pool.evictions().values())) == ([_ONE] * 2, [1])


def _wait_kept(site, pool, reason, cause):
    """Returns when Karpenter has reported for each node why it keeps it."""

    def is_reported(node):
        selector = f"reason={reason},involvedObject.name={node['metadata']['name']}"
        return any(cause in event["message"] for event in site.api.get(f"/api/v1/events?fieldSelector={selector}")["items"])

    site.wait(lambda: all(map(is_reported, pool.nodes())), f"Karpenter reports {cause}")


def shares_that_spread_keep_their_nodes_until_doctors_remedy_is_applied(site):
    annotations = {"manager.nvidia.com/gpu-policy": "spread", "manager.nvidia.com/node-policy": "none"}
    pool, names = _arrange(site, [24], [24], labels=WITH_DRA_PLUGIN, annotations=annotations)
    pool.allow_disruption("100%")
    _wait_kept(site, pool, "Unconsolidatable", "Not all pods would schedule")
    assert re.search(rf"because they spread: {site.name}/ours-", site.doctor())

    pool.allow_disruption("0")
    nodes = sorted(pool.placement().values())
    for name, node in zip(names, nodes, strict=True):
        changed = {"metadata": {"annotations": {"manager.nvidia.com/gpu-policy": "none"}}}
        site.api.patch(f"{site.replica_sets}/{name}", {"spec": {"template": changed}})
        _cordon_all_but(site, nodes, [node])
        site.api.delete(f"{site.pods}/{pool.pods()[name]['metadata']['name']}", grace_s=0)
        pool.wait_settled(pods=2, nodes=2)
    _cordon_all_but(site, nodes, nodes)

    assert sorted(pool.placement().values()) == nodes
    _assert_two_become_one(pool)


def shares_that_use_their_whole_budget_are_consolidated(site):
    pool, _ = _arrange(site, [24], [24])
    site.api.patch(f"/api/v1/namespaces/{site.name}", {"metadata": {"labels": {"manager.nvidia.com/gpu-memory-budget": "48Gi"}}})

    _assert_two_become_one(pool)


def shares_are_consolidated_only_once_their_disruption_budget_allows_it(site):
    pool, _ = _arrange(site, [24], [24])
    budgets = f"/apis/policy/v1/namespaces/{site.name}/poddisruptionbudgets"
    site.api.create(budgets, {"metadata": {"name": "all"}, "spec": {"selector": {}, "minAvailable": 2}})
    pool.allow_disruption("100%")
    _wait_kept(site, pool, "DisruptionBlocked", "prevents pod evictions")
    assert (len(pool.nodes()), pool.evictions()) == (2, {})

    site.api.patch(f"{budgets}/all", {"spec": {"minAvailable": 1}})

    _assert_two_become_one(pool)


def resized_pods_keep_their_nodes_which_can_still_be_drained(site):
    pool, _ = _arrange(site, [24], [24])
    for pod in pool.pods().values():
        target, name = Target(pod=pod, container="main", shares=(Share(gpu=0),)), f"companion-{pod['metadata']['name']}"
        site.api.create(site.claims, manifests.plan_claim(name, target, Addition(size=Size(8 * GIB, 1), gpu=0)))
        companion = manifests.plan_companion(name, target, limit_ranges=())
        companion["spec"]["terminationGracePeriodSeconds"] = 0  # no kubelet ends it
        site.api.create(site.pods, companion)
        site.wait(lambda path=f"{site.pods}/{name}": "nodeName" in site.api.get(path)["spec"], "the companion is bound")

    pool.allow_disruption("100%")

    _wait_kept(site, pool, "DisruptionBlocked", "do-not-disrupt")
    assert (len(pool.nodes()), pool.evictions()) == (2, {})
    site.api.delete(f"{KARPENTER}/nodeclaims/{pool.node_claims()[0]['metadata']['name']}")
    _assert_two_become_one(pool)


def shares_that_fit_in_only_one_order_cost_at_most_one_launch_and_no_loop(site):
    """Only the third node can go: 40 GiB fit on the first node, and 30 GiB on the second, but also on the first.

    Karpenter places the larger pod first. The scheduler gets their replacements in any order.
    """
    pool, names = _arrange(site, [39], [49], [40, 30])
    for name in names[:2]:
        path = f"{site.pods}/{pool.pods()[name]['metadata']['name']}"
        site.api.patch(path, {"metadata": {"annotations": {"karpenter.sh/do-not-disrupt": "true"}}})
    third = pool.placement()[names[2]]

    pool.allow_disruption("100%")

    site.wait(lambda: not site.api.exists(f"/api/v1/nodes/{third}"), "the third node is gone")
    pool.wait_settled(pods=4)
    nodes = len(pool.nodes())
    print(pool.name, pool.launches(), pool.evictions())
    assert (nodes, len(pool.launches())) in ((2, 3), (3, 4))
    assert pool.evictions() == {names[2]: 1, names[3]: 1}


def _waits_s(pool, names):
    def waited_s(pod):
        (scheduled,) = (entry for entry in pod["status"]["conditions"] if entry["type"] == "PodScheduled")
        moments = map(datetime.fromisoformat, (pod["metadata"]["creationTimestamp"], scheduled["lastTransitionTime"]))
        created, bound = moments
        return (bound - created).total_seconds()

    pods = pool.pods()
    return [waited_s(pods[name]) for name in names]


def trickle_of_shares_waits_at_most_30_seconds_longer_than_a_control(site):
    """Nodes take two minutes to start, so most pods arrive while the pool gains a node every 20 seconds."""
    slow, keeping = {BOOT_LABEL: "120"}, {"consolidationPolicy": "WhenEmpty", "consolidateAfter": "5m"}
    pools = {
        site.add_pool("ours", labels=slow, disruption=keeping): share(60),
        site.add_control("control", labels=slow, disruption=keeping): PLAIN,
    }
    names = {pool: [] for pool in pools}
    for _ in range(16):
        for pool, limits in pools.items():
            names[pool].append(pool.submit(limits))
        time.sleep(20)  # real time: the pace of arrivals, which is the same for the control

    for pool in pools:
        pool.wait_settled(pods=16)
    ours, control = (_waits_s(pool, names[pool]) for pool in pools)
    print(f"waits of shares: {ours}; of the control: {control}")
    # A new node goes to any of the pending pods. That choice can move the median by a minute, but does not change the mean.
    assert mean(ours) <= mean(control) + 30
    assert [len(pool.launches()) for pool in pools] == [16, 16]


def only_a_share_gets_a_node_of_the_pool_beside_other_pools(site):
    """Of equal weights, Karpenter prefers the later name. The plugin's pool is at its limit when the second plain pod comes."""
    same = {"test/pool": site.name}
    cpus = site.add_control("a-cpus", "m6.4xlarge", labels=same)
    plugin = site.add_control("b-plugin", labels=same, limits={"nvidia.com/gpu": 1})
    ours = site.add_pool("c-ours", labels=same)
    cpus.submit({}, cpu="10", tolerations=[])
    cpus.wait_settled(pods=1, nodes=1)
    for _ in range(2):
        plugin.submit(PLAIN)
    plugin.wait_settled(pods=1, nodes=1)
    assert ours.launches() == []

    ours.submit(share(24), cpu="2")  # more than the pending plain pod: see test_displaced_placeholder.py

    ours.wait_settled(pods=1, nodes=1)
    assert [pool.launches() for pool in (cpus, plugin, ours)] == [["m6.4xlarge"], [_ONE], [_ONE]]
    assert ours.nodes()[0]["metadata"]["labels"]["karpenter.sh/capacity-type"] == "on-demand"
    requested = ["nvidia.com/gpu" in pool.node_claims()[0]["spec"]["resources"]["requests"] for pool in (plugin, ours)]
    assert requested == [True, False]


def share_without_the_toleration_gets_no_node_and_learns_why(site):
    pool = site.add_pool("ours")
    name = pool.submit("share", tolerations=[])  # The short form would get the toleration from ExtendedResourceToleration.
    site.wait(pool.pods, "the pod exists")

    message = wait_denial(site, pool.pods()[name]["metadata"]["name"])

    assert (f"does not tolerate the taint nvidia.com/gpu of the NodePool {pool.name}" in message, pool.launches()) == (True, [])


def _wait_limited(site, pool):
    def is_limited():
        events = site.api.get("/api/v1/events?fieldSelector=reason=FailedScheduling,source=karpenter")["items"]
        return any(re.search(rf"exceed limits for nodepool \(NodePool={pool.name}\)", event["message"]) for event in events)

    site.wait(is_limited, f"Karpenter reports the limit of {pool.name}")


def limit_on_cpus_holds_as_the_gpu_limit_of_a_control_does(site):
    pools = {
        site.add_pool("ours", limits={"cpu": 32}): share(60),
        site.add_control("control", limits={"nvidia.com/gpu": 2}): PLAIN,
    }
    for pool, limits in pools.items():
        for _ in range(4):
            # Until a node reports its status, the KWOK provider counts only its pods' requests against the limit.
            pool.submit(limits, cpu="15")

    for pool in pools:
        pool.wait_settled(pods=2, nodes=2)
        _wait_limited(site, pool)

    assert [pool.launches() for pool in pools] == [[_ONE] * 2] * 2


def limit_on_gpus_does_not_hold_until_doctors_remedy_is_applied(site):
    pool = site.add_pool("ours", labels=WITH_DRA_PLUGIN, limits={"nvidia.com/gpu": 1})
    finding = rf"the GPU limit of these NodePools does not cap them[^:]*: {pool.name}"
    for _ in range(2):
        pool.submit(share(60))
    pool.wait_settled(pods=2, nodes=2)
    assert re.search(finding, site.doctor())

    site.api.patch(pool.path, {"spec": {"limits": {"nvidia.com/gpu": None, "cpu": 48}}})
    for _ in range(2):
        pool.submit(share(60))

    pool.wait_settled(pods=3, nodes=3)
    assert pool.launches() == [_ONE] * 3
    assert f" {pool.name}" not in site.doctor()  # it is now the manual's pool


def drifted_node_stays_unlike_a_controls_until_doctors_remedy_is_applied(site):
    pools = {site.add_pool("ours", labels=WITH_DRA_PLUGIN): share(24), site.add_control("control"): PLAIN}
    ours, control = pools
    for pool, limits in pools.items():
        pool.submit(limits)
    for pool in pools:
        pool.wait_settled(pods=1, nodes=1)
        site.api.patch(pool.path, {"spec": {"template": {"metadata": {"labels": {"image": "new"}}}}})

    def images(pool):
        return [node["metadata"]["labels"].get("image") for node in pool.nodes()]

    site.wait(lambda: images(control) == ["new"], "the control's node is replaced")
    remedy = f"kubectl delete nodeclaims/{ours.node_claims()[0]['metadata']['name']}"
    site.wait(lambda: remedy in site.doctor(), "doctor names the node, five minutes after its drift", poll_s=60)
    assert images(ours) == [None]
    kubectl(site.cluster, *remedy.split()[1:])

    site.wait(lambda: images(ours) == ["new"], "our node is replaced")
    ours.wait_settled(pods=1, nodes=1)
    assert [pool.launches() for pool in pools] == [[_ONE] * 2] * 2


def burst_in_a_pool_with_two_gpu_models_costs_one_small_node_and_later_shares_none(site):
    pool = site.add_pool("ours", _SMALL, _ONE)
    names = [pool.submit(share(39)) for _ in range(6)]
    pool.wait_settled(pods=6, nodes=3)
    pool.end(*names)
    pool.wait_settled(pods=0, nodes=0)

    pool.submit(share(39))

    pool.wait_settled(pods=1, nodes=1)
    assert pool.launches() == [_SMALL, _ONE, _ONE, _ONE, _ONE]


def share_gets_the_second_of_two_pools_with_the_same_labels(site):
    same = {"test/pool": site.name}
    large, small = site.add_pool("large", labels=same), site.add_pool("small", _SMALL, labels=same)

    large.submit(share(39))

    large.wait_settled(pods=1, nodes=1)
    small.wait_settled(pods=0, nodes=0)
    assert (small.launches(), large.launches()) == ([_SMALL], [_ONE])


def eight_shares_of_40_gib_get_their_eight_gpus_in_one_round(site):
    pool = site.add_pool("ours", labels={BOOT_LABEL: "inf"})

    for _ in range(8):
        pool.submit(share(40))

    site.wait(lambda: len(pool.nodes()) >= 8, "eight nodes start")
    assert len(pool.launches()) == 8


@pytest.mark.parametrize(
    "scenario",
    [
        small_shares_shrink_to_the_gpus_of_a_control_with_time_slicing,
        nodes_with_eight_gpus_shrink_to_the_gpus_of_a_control,
        shares_that_spread_keep_their_nodes_until_doctors_remedy_is_applied,
        shares_that_use_their_whole_budget_are_consolidated,
        shares_are_consolidated_only_once_their_disruption_budget_allows_it,
        resized_pods_keep_their_nodes_which_can_still_be_drained,
        shares_that_fit_in_only_one_order_cost_at_most_one_launch_and_no_loop,
        trickle_of_shares_waits_at_most_30_seconds_longer_than_a_control,
        only_a_share_gets_a_node_of_the_pool_beside_other_pools,
        share_without_the_toleration_gets_no_node_and_learns_why,
        limit_on_cpus_holds_as_the_gpu_limit_of_a_control_does,
        limit_on_gpus_does_not_hold_until_doctors_remedy_is_applied,
        drifted_node_stays_unlike_a_controls_until_doctors_remedy_is_applied,
        burst_in_a_pool_with_two_gpu_models_costs_one_small_node_and_later_shares_none,
        share_gets_the_second_of_two_pools_with_the_same_labels,
        eight_shares_of_40_gib_get_their_eight_gpus_in_one_round,
    ],
)
def test_scenario(results, scenario):
    results[scenario].result()
