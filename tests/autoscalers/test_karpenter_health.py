"""An unhealthy or drained GPU under the real Karpenter with its DRA support, beside controls with a device plugin.

Each pool has two nodes of one GPU. The faulty one runs two pods, and the healthy one a third, which Karpenter would move first.
"""

import asyncio
import re
import shlex
from dataclasses import dataclass, replace
from functools import partial

import pytest

from vgpu_dra.metrics import Metrics
from vgpu_dra.settings import DeviceKind, PublishSettings
from vgpu_dra.slices.api import ApiSlices
from vgpu_dra.slices.policy.devices import plan_devices
from vgpu_dra.slices.publisher import SlicePublisher
from vgpu_kube.connection import KubeApi, connect
from vgpu_simulator.cluster.vgpu.rollout import kubectl
from vgpu_testkit.api.node_view import measure_nothing
from vgpu_testkit.autoscaling.controller import running_controller
from vgpu_testkit.autoscaling.karpenter import installed_crds, running_karpenter
from vgpu_testkit.autoscaling.nodes import INSTANCE_TYPES
from vgpu_testkit.autoscaling.scenarios import PLAIN, WITH_DRA_PLUGIN, Pool, share, side_by_side
from vgpu_testkit.cluster.packing import DRA
from vgpu_testkit.cluster.vgpu.deployment import kubectl_vgpu
from vgpu_testkit.dra.values import INVENTORY
from vgpu_testkit.kubectl import scheduling
from vgpu_testkit.kubectl.scheduling import XID

_OURS, _SLICED = "p5.4xlarge", "p5.sliced"


@pytest.fixture(scope="module")
def results(cluster, request):
    with (
        installed_crds(cluster),
        running_karpenter(cluster, "--ignore-dra-requests=false") as launched,
        running_controller(cluster, "--autoscaled-gpu-memory=81079Mi", timers={}),
        side_by_side(cluster, request, launched) as futures,
    ):
        yield futures


@dataclass
class _Pair:
    """A pool's two nodes, and the ReplicaSets on each."""

    pool: Pool
    faulty: str
    on_faulty: list[str]
    healthy: str
    on_healthy: str


def _arrange(pool, limits):
    """Fills two nodes with three pods each, and leaves two and one. No node is disrupted until the caller allows it."""
    pool.allow_disruption("0")
    for _ in range(6):
        pool.submit(limits)
    pool.wait_settled(pods=6, nodes=2)
    placement = pool.placement()
    faulty, healthy = sorted(set(placement.values()))
    on_faulty, on_healthy = ([name for name, node in placement.items() if node == wanted] for wanted in (faulty, healthy))
    pool.end(*on_faulty[2:], *on_healthy[1:])
    pool.wait_settled(pods=3, nodes=2)
    return _Pair(pool, faulty, on_faulty[:2], healthy, on_healthy[0])


def _with_shares(site):
    """Returns a pool of ours, and the function that sets its faulty GPU's taints."""
    pair = _arrange(site.add_pool("ours", _OURS, labels=WITH_DRA_PLUGIN), share(24))
    return pair, lambda *taints: asyncio.run(_publish(site.cluster, pair.faulty, taints))


def _with_device_plugin(site):
    """Returns a control, and the function that reports its faulty GPU as unhealthy while it would have taints."""
    pair = _arrange(site.add_control("control", _SLICED), PLAIN)

    def report(*taints):
        site.api.patch(f"/api/v1/nodes/{pair.faulty}/status", {"status": {"allocatable": {"nvidia.com/gpu": 0 if taints else 3}}})

    return pair, report


async def _publish(cluster, node, taints):
    """Writes the node's slices with dra-plugin's publisher."""
    (gpu,) = INSTANCE_TYPES[_OURS].gpus
    inventory, settings = replace(INVENTORY, gpus=(gpu,)), PublishSettings(kind=DeviceKind.VGPU)

    def offer(features, *_):
        return plan_devices(inventory, settings=settings, features=features, taints={gpu.uuid: taints}, used=())

    api = KubeApi(partial(connect, cluster.admin_kubeconfig, user_agent="test"))
    try:
        publisher = SlicePublisher(
            ApiSlices(api, node), offer, Metrics(), node=node, on_listed=lambda _: None, measure=measure_nothing
        )
        await publisher._sync()
    finally:
        await api.close()


def _drain(site, node, effect):
    selector = {"driver": "manager.nvidia.com", "pool": node, "device": "vgpu-0"}
    rule = {"deviceSelector": selector, "taint": {"key": "example.com/maintenance", "effect": effect}}
    site.create(f"{DRA}/devicetaintrules", {"metadata": {"name": site.name}, "spec": rule})


def _assert_only_the_faulty_node_is_emptied(site, pair):
    pair.pool.allow_disruption("100%")
    site.wait(pair.pool.evictions, "Karpenter evicts a pod")
    assert pair.on_healthy not in pair.pool.evictions()

    pair.pool.wait_settled(pods=3, nodes=1)

    assert set(pair.pool.placement().values()) == {pair.healthy}
    assert (pair.pool.evictions(), len(pair.pool.launches())) == (dict.fromkeys(pair.on_faulty, 1), 2)


def _assert_the_healthy_pod_moves_only_after_the_recovery(site, pair, set_taints):
    pool, kept = pair.pool, {"metadata": {"annotations": {"karpenter.sh/do-not-disrupt": "true"}}}
    site.api.patch(f"/api/v1/nodes/{pair.faulty}", kept)
    set_taints(XID)
    pool.allow_disruption("100%")
    events = f"/api/v1/events?fieldSelector=reason=Unconsolidatable,involvedObject.name={pair.healthy}"
    site.wait(lambda: pool.evictions() or site.api.get(events)["items"], "Karpenter decides on the healthy node")
    assert not pool.evictions()

    pool.allow_disruption("0")  # a change of the NodePool spares the five minutes until Karpenter decides again
    set_taints()
    pool.allow_disruption("100%")

    pool.wait_settled(pods=3, nodes=1)
    assert set(pool.placement().values()) == {pair.faulty}
    assert (pool.evictions(), len(pool.launches())) == ({pair.on_healthy: 1}, 2)


def unhealthy_gpu_is_named_and_only_its_own_shares_move(site):
    pair, set_taints = _with_shares(site)

    set_taints(XID)

    found = kubectl_vgpu(site.cluster, "doctor", pair.faulty, expected=1)
    assert (f"(xid 79): {pair.faulty}/0" in found, "kubectl cordon" in found) == (True, False)
    assert "unschedulable: xid 79" in kubectl_vgpu(site.cluster, "top", "-n", site.name)
    _assert_only_the_faulty_node_is_emptied(site, pair)


def unhealthy_gpu_of_a_control_has_only_its_own_pods_moved(site):
    pair, set_taints = _with_device_plugin(site)

    set_taints(XID)

    _assert_only_the_faulty_node_is_emptied(site, pair)


def healthy_share_stays_until_the_other_gpu_has_recovered(site):
    _assert_the_healthy_pod_moves_only_after_the_recovery(site, *_with_shares(site))


def healthy_pod_of_a_control_stays_until_the_other_gpu_has_recovered(site):
    _assert_the_healthy_pod_moves_only_after_the_recovery(site, *_with_device_plugin(site))


def drained_gpu_has_only_its_own_shares_moved_after_doctors_remedy(site):
    pair, _ = _with_shares(site)
    _drain(site, pair.faulty, "NoSchedule")

    (command,) = re.findall("`kubectl (cordon .*?)`", kubectl_vgpu(site.cluster, "doctor", pair.faulty, expected=1))
    kubectl(site.cluster, *shlex.split(command))

    assert "kubectl cordon" not in kubectl_vgpu(site.cluster, "doctor", pair.faulty, expected=1)
    _assert_only_the_faulty_node_is_emptied(site, pair)


def unhealthy_gpu_can_be_drained_and_serves_a_tolerant_share_only_after_its_recovery(site):
    pair, set_taints = _with_shares(site)
    pool, pinned = pair.pool, {"test/faulty": site.name}
    site.api.patch(f"/api/v1/nodes/{pair.faulty}", {"metadata": {"labels": pinned}})
    site.add_template("tolerant", scheduling.share(78, 100, tolerations=[{"operator": "Exists"}]))
    set_taints(XID)

    _drain(site, pair.faulty, "NoExecute")
    site.wait(lambda: list(pool.placement().values()) == [pair.healthy] * 3, "the shares have moved")
    name = pool.submit("tolerant", nodeSelector=pinned)
    site.wait(lambda: name in pool.placement() or "cannot allocate" in str(pool.pods().get(name)), "the scheduler has tried")
    assert "(xid 79" in kubectl_vgpu(site.cluster, "why", "-n", site.name, pool.pods()[name]["metadata"]["name"])
    assert name not in pool.placement()

    set_taints()
    site.wait(lambda: pool.placement().get(name) == pair.faulty, "the share has the whole GPU")


@pytest.mark.parametrize(
    "scenario",
    [
        unhealthy_gpu_is_named_and_only_its_own_shares_move,
        unhealthy_gpu_of_a_control_has_only_its_own_pods_moved,
        healthy_share_stays_until_the_other_gpu_has_recovered,
        healthy_pod_of_a_control_stays_until_the_other_gpu_has_recovered,
        drained_gpu_has_only_its_own_shares_moved_after_doctors_remedy,
        unhealthy_gpu_can_be_drained_and_serves_a_tolerant_share_only_after_its_recovery,
    ],
)
def test_scenario(results, scenario):
    results[scenario].result()


def test_every_account_may_discover_karpenter(cluster):
    account = "--as=system:serviceaccount:vgpu-manager:vgpu-manager"

    assert kubectl(cluster, "auth", "can-i", "get", "/apis/karpenter.sh/v1", account).strip() == "yes"
