"""A pool for shares and plain pods, with the real scheduler and with Karpenter's default flags.

A node has two GPUs of 79.2 GiB, and 16 CPUs. test_karpenter_costs.py has the manual's pool, which serves only shares.
"""

from concurrent.futures import wait

import pytest

from vgpu_testkit.autoscaling.controller import placeholders, requested_gpus, running_controller
from vgpu_testkit.autoscaling.karpenter import installed_crds, running_karpenter
from vgpu_testkit.autoscaling.scenarios import PLAIN, WITH_DRA_PLUGIN, play_alone, share, side_by_side
from vgpu_testkit.autoscaling.workloads import ON_A100, wait_denial
from vgpu_testkit.cluster.vgpu.deployment import kubectl_vgpu

_TYPE = "p5.12xlarge"
_SIZE = "--autoscaled-gpu-memory=81079Mi"

pytestmark = pytest.mark.usefixtures("extended_resource")


@pytest.fixture(scope="module")
def launched(cluster):
    with installed_crds(cluster), running_karpenter(cluster) as types:
        yield types


@pytest.fixture(scope="module")
def results(cluster, launched, request):
    """The scenarios' results, once all have ended: the last test needs the controller for itself."""
    with running_controller(cluster, _SIZE, timers={}), side_by_side(cluster, request, launched) as futures:
        wait(futures.values())
    return futures


def _burst(site, limits, count, cpu="1"):
    pool = site.add_pool_for_both_kinds("ours", _TYPE)
    names = [pool.submit(limits, cpu=cpu) for _ in range(count)]
    pool.wait_settled(pods=count)

    pool.end(*names)

    pool.wait_settled(pods=0, nodes=0)
    assert pool.launches() == [_TYPE] * 2
    assert pool.name not in str(placeholders(site.cluster))


def burst_of_shares_gets_exactly_two_nodes_which_go_with_it(site):
    _burst(site, share(24), 12)


def burst_of_shares_of_one_gpu_gets_two_nodes_for_its_cpus(site):
    _burst(site, share(4), 4, cpu="5")


def burst_of_plain_pods_gets_exactly_two_nodes_which_go_with_it(site):
    _burst(site, PLAIN, 4)


def doctor_names_the_pool_that_is_not_consolidated(site):
    pool = site.add_pool_for_both_kinds("ours", "p5.4xlarge", labels=WITH_DRA_PLUGIN)
    for _ in range(2):
        pool.submit(share(60))
    pool.wait_settled(pods=2, nodes=2)

    finding = site.doctor().partition(f"Karpenter cannot consolidate the NodePool {pool.name}")[2].partition("#consolidation")[0]

    assert "publish only shares" in finding
    assert "IGNORE_DRA_REQUESTS=false" in finding


def node_of_a_pool_without_our_label_stays_uninitialized_until_it_advertises_its_gpus(site):
    """This is what happens to every node of a plain pod without components/karpenter."""
    pool = site.add_control("other", _TYPE, labels={"test/boot-seconds": "inf"})
    site.api.patch(pool.path, {"spec": {"template": {"spec": {"startupTaints": None}}}})
    pool.submit(PLAIN)

    def reasons():
        conditions = (entry for claim in pool.node_claims() for entry in claim.get("status", {}).get("conditions", ()))
        return [condition["reason"] for condition in conditions if condition["type"] == "Initialized"]

    site.wait(lambda: reasons() == ["ResourceNotRegistered"], "Karpenter waits for the GPU")
    assert [claim["spec"]["resources"]["requests"]["nvidia.com/gpu"] for claim in pool.node_claims()] == ["1"]


@pytest.mark.parametrize(
    "scenario",
    [
        burst_of_shares_gets_exactly_two_nodes_which_go_with_it,
        burst_of_shares_of_one_gpu_gets_two_nodes_for_its_cpus,
        burst_of_plain_pods_gets_exactly_two_nodes_which_go_with_it,
        doctor_names_the_pool_that_is_not_consolidated,
        node_of_a_pool_without_our_label_stays_uninitialized_until_it_advertises_its_gpus,
    ],
)
def test_scenario(results, scenario):
    results[scenario].result()


def test_misfit_costs_one_node_of_each_type_although_the_nodes_go_and_the_controller_restarts(cluster, launched):
    def play(site):
        site.add_template("a100", ON_A100)
        pool = site.add_pool("ours", "g6.4xlarge", "p5.4xlarge")
        with running_controller(cluster, _SIZE, timers={}):
            name = pool.submit("a100")
            site.wait(lambda: "no further node" in str(site.api.get(f"/api/v1/namespaces/{site.name}/events")), "it is denied")
        pool.wait_settled(pods=0, nodes=0)
        site.api.delete(f"/api/v1/namespaces/{site.name}/events")
        pod = pool.pods()[name]["metadata"]["name"]

        with running_controller(cluster, _SIZE, timers={}):
            message = wait_denial(site, pod)
            assert (requested_gpus(cluster), pool.launches()) == (0, ["g6.4xlarge", "p5.4xlarge"])

        assert (
            "does not fit on g6.4xlarge, p5.4xlarge; on p5.4xlarge, the selectors of request r0 match no NVIDIA H100" in message
        )
        assert "does not fit on g6.4xlarge, p5.4xlarge" in kubectl_vgpu(cluster, "why", "-n", site.name, pod)

    play_alone(play, cluster, launched)
