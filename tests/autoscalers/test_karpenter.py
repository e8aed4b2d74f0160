"""The manual's NodePool with the real Karpenter and scheduler. A node has two GPUs of 79.6 GiB, and 16 CPUs."""

from __future__ import annotations

from contextlib import contextmanager

import pytest

from vgpu_simulator.polling import wait_until
from vgpu_testkit.autoscaling.controller import placeholders, requested_gpus, running_controller
from vgpu_testkit.autoscaling.karpenter import KARPENTER, installed_crds, manuals_pool, running_karpenter
from vgpu_testkit.autoscaling.nodes import creations, launched_nodes
from vgpu_testkit.autoscaling.workloads import ON_A100, submit, wait_denial
from vgpu_testkit.cluster.packing import new_site
from vgpu_testkit.cluster.vgpu.deployment import kubectl_vgpu

_TIMEOUT_S = 240
_CLAIMS = f"{KARPENTER}/nodeclaims"
_SHARE, _PLAIN = {"manager.nvidia.com/memory": "24Gi"}, {"nvidia.com/gpu": "1"}
_SIZE = "--autoscaled-gpu-memory=80Gi"


@pytest.fixture(scope="module", autouse=True)
def crds(cluster):
    with installed_crds(cluster):
        yield


@pytest.fixture
def site(cluster):
    """A namespace. `site.launches()` counts the NodeClaims since then."""
    with new_site(cluster) as found:
        earlier = creations(cluster, "nodeclaims")
        found.launches = lambda: creations(cluster, "nodeclaims") - earlier
        yield found


@contextmanager
def _pool(site, *arguments, **template):
    pool = manuals_pool(site.name)
    pool["spec"]["template"] |= template
    with running_karpenter(site.cluster, *arguments):
        site.api.create(f"{KARPENTER}/nodepools", pool)
        try:
            yield
        finally:
            site.api.delete(site.pods, grace_s=0)
            site.api.delete(f"{KARPENTER}/nodepools/{site.name}")
            _wait_empty(site)


def _wait_bound(site, paths):
    for path in paths:
        site.api.wait_for(path, lambda pod: "nodeName" in pod["spec"], timeout_s=_TIMEOUT_S)


def _initialized(site):
    """The reason of each NodeClaim's condition."""
    conditions = (claim.get("status", {}).get("conditions", ()) for claim in site.api.get(_CLAIMS)["items"])
    return [condition["reason"] for of_claim in conditions for condition in of_claim if condition["type"] == "Initialized"]


def _wait_empty(site):
    def is_empty():
        return not (launched_nodes(site.cluster) or site.api.get(_CLAIMS)["items"] or placeholders(site.cluster))

    wait_until(is_empty, "no node and no placeholder remains", timeout_s=_TIMEOUT_S)


@pytest.mark.parametrize(
    ("limits", "count", "cpu", "arguments"),
    [
        pytest.param(_SHARE, 12, "1", (), id="shares"),
        pytest.param(_SHARE, 7, "1", ("--ignore-dra-requests=false",), id="shares, with Karpenter's DRA support"),
        pytest.param({"manager.nvidia.com/memory": "4Gi"}, 4, "5", (), id="shares of one GPU that need more CPUs"),
        pytest.param(_PLAIN, 4, "1", (), id="plain pods"),
    ],
)
def test_burst_gets_exactly_two_nodes_which_go_with_it(site, limits, count, cpu, arguments):
    with _pool(site, *arguments), running_controller(site.cluster, _SIZE, timers={}):
        _wait_bound(site, submit(site, limits, count=count, cpu=cpu))
        wait_until(lambda: set(_initialized(site)) == {"Initialized"}, "the nodes are initialized", timeout_s=_TIMEOUT_S)

        site.api.delete(site.pods, grace_s=0)

        _wait_empty(site)
        assert site.launches() == 2


def test_misfit_costs_one_node_although_the_node_goes_and_the_controller_restarts(site):
    site.add_template("a100", ON_A100)
    with _pool(site):
        with running_controller(site.cluster, _SIZE, timers={}):
            (path,) = submit(site, "a100")
            message = wait_denial(site, path)
        _wait_empty(site)
        site.api.delete(f"/api/v1/namespaces/{site.name}/events")

        with running_controller(site.cluster, _SIZE, timers={}):
            assert wait_denial(site, path) == message
            assert (requested_gpus(site.cluster), site.launches()) == (0, 1)
        assert "no GPU of the new node kwok-" in kubectl_vgpu(site.cluster, "why", "-n", site.name, path.rpartition("/")[2])


def test_node_of_a_pool_without_our_label_stays_uninitialized(site):
    """This is what happens to every node of a plain pod without components/karpenter."""
    with _pool(site, metadata={}):
        _wait_bound(site, submit(site, _PLAIN))

        wait_until(lambda: _initialized(site) == ["ResourceNotRegistered"], "Karpenter waits for the GPU", timeout_s=_TIMEOUT_S)

        (claim,) = site.api.get(_CLAIMS)["items"]
        assert claim["spec"]["resources"]["requests"]["nvidia.com/gpu"] == "1"
