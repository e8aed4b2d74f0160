"""Pods that only some zones allow, with the real Karpenter and scheduler, beside controls with a device plugin.

The provider picks one of three zones at random. The manual's pool lists none of them.
"""

import pytest

from vgpu_testkit.autoscaling.controller import running_controller
from vgpu_testkit.autoscaling.karpenter import installed_crds, running_karpenter
from vgpu_testkit.autoscaling.scenarios import PLAIN, share, side_by_side
from vgpu_testkit.autoscaling.topology import CSI_ZONE, apart, mounting, near, spread, storage_class, volume, volume_claim
from vgpu_testkit.autoscaling.world import ZONE
from vgpu_testkit.cluster.vgpu.deployment import kubectl_vgpu

_ONE = "p5.4xlarge"
_VOLUMES = "/api/v1/persistentvolumes"
_WHEN_EMPTY = {"consolidationPolicy": "WhenEmpty", "consolidateAfter": "10s", "budgets": [{"nodes": "100%"}]}


@pytest.fixture(scope="module")
def results(cluster, request):
    with (
        installed_crds(cluster),
        running_karpenter(cluster, "--ignore-dra-requests=false") as launched,
        running_controller(cluster, "--autoscaled-gpu-memory=81079Mi", timers={}),
        side_by_side(cluster, request, launched) as futures,
    ):
        yield futures


def _add_pools(site, gib):
    """Returns our pool and a control that holds as many such pods on a GPU, each with its short name and its pods' limits."""
    control = site.add_control("control", "p5.sliced" if gib == 24 else _ONE, disruption=_WHEN_EMPTY)
    return [(site.add_pool("ours", disruption=_WHEN_EMPTY), "ours", share(gib)), (control, "control", PLAIN)]


def _claims(site):
    return f"/api/v1/namespaces/{site.name}/persistentvolumeclaims"


def _add_bound_volume(site, name, zone, key=ZONE):
    site.create(_VOLUMES, volume(f"{site.name}-{name}", zone, key=key))
    site.create(_claims(site), volume_claim(name, volumeName=f"{site.name}-{name}", storageClassName=""))
    site.wait(lambda: site.api.get(f"{_claims(site)}/{name}")["status"]["phase"] == "Bound", f"{name} is bound", poll_s=1)
    return mounting(name)


def _zones(pool):
    """Returns the zones of the bound pods, in the order of their submission."""
    zones = {node["metadata"]["name"]: node["metadata"]["labels"][ZONE] for node in pool.nodes()}
    return "".join(zones[node] for _, node in sorted(pool.placement().items()))


def pods_with_bound_volumes_get_one_node_in_each_of_their_zones(site):
    pools = _add_pools(site, 24)
    for pool, short, limits in pools:
        mounts = [_add_bound_volume(site, f"{short}-{number}", zone) for number, zone in enumerate("cbcc")]
        for mount in mounts:
            pool.submit(limits, **mount)

    for pool, _, _ in pools:
        pool.wait_settled(pods=4)
        assert (_zones(pool), len(pool.launches())) == ("cbcc", 2)


def volumes_with_the_zone_label_of_their_csi_driver_cost_no_node_in_vain(site):
    """It has no control, because only a cloud's provider knows such a label."""
    pool = site.add_pool("ours")

    for zone in "abc":
        pool.submit(share(24), **_add_bound_volume(site, zone, zone, key=CSI_ZONE))

    pool.wait_settled(pods=3)
    assert (_zones(pool), pool.launches()) == ("abc", [_ONE] * 3)


def _provision(site, zone):
    """Creates a volume for each claim whose node the scheduler has selected. Returns whether all claims are bound."""
    claims = site.api.get(_claims(site))["items"]
    for metadata in (claim["metadata"] for claim in claims):
        is_selected = "volume.kubernetes.io/selected-node" in metadata.get("annotations", {})
        if is_selected and not site.api.exists(f"{_VOLUMES}/{metadata['uid']}"):
            provisioned = volume(metadata["uid"], zone)
            reference = {key: metadata[key] for key in ("namespace", "name", "uid")}
            provisioned["spec"] |= {"claimRef": reference, "storageClassName": site.name}
            site.create(_VOLUMES, provisioned)
    return all(claim["status"]["phase"] == "Bound" for claim in claims)


def new_volume_gets_a_node_in_a_zone_of_its_class(site):
    site.create("/apis/storage.k8s.io/v1/storageclasses", storage_class(site.name, "b"))
    pools = _add_pools(site, 24)
    for pool, short, limits in pools:
        site.create(_claims(site), volume_claim(short, storageClassName=site.name))
        pool.submit(limits, **mounting(short))

    site.wait(lambda: _provision(site, "b"), "each claim has a volume", poll_s=1)

    for pool, _, _ in pools:
        pool.wait_settled(pods=1)
        assert (_zones(pool), len(pool.launches())) == ("b", 1)


def local_volume_and_missing_claim_launch_no_node(site):
    pool = site.add_pool("ours")
    pool.submit(share(60), **_add_bound_volume(site, "local", "gone", key="kubernetes.io/hostname"))
    pool.submit(share(60), **mounting("missing"))

    ordinary = pool.submit(share(60))

    pool.wait_settled(pods=1)
    assert (list(pool.placement()), pool.launches()) == ([ordinary], [_ONE])


def _submit_replicas(site, rule, *, gib, count, **fields):
    pools = _add_pools(site, gib)
    for pool, short, limits in pools:
        for _ in range(count):
            pool.submit(limits, **rule({"pool": short}, **fields))
    for pool, _, _ in pools:
        pool.wait_settled(pods=count)
    return [("".join(sorted(_zones(pool))), len(pool.launches())) for pool, _, _ in pools]


def replicas_that_spread_over_three_zones_cost_no_node_in_vain(site):
    assert _submit_replicas(site, spread, gib=60, count=6, minDomains=3) == [("aabbcc", 6)] * 2


def small_replicas_that_avoid_each_other_get_a_node_in_each_zone(site):
    ours, _control = _submit_replicas(site, apart, gib=24, count=3)

    assert ours == ("abc", 3)


def _follow_partner(site, **fields):
    """Returns how many nodes our pool and the control have launched for a pod that must be in the zone of another."""
    partners = site.add_control("partner", "m6.4xlarge")
    partners.submit({}, nodeSelector={"test/pool": partners.name, ZONE: "c"})
    partners.wait_settled(pods=1)
    pools = _add_pools(site, 24)
    labels = {"pool": "partner"}
    for pool, _, limits in pools:
        pool.submit(limits, **near(labels, **fields))
    for pool, _, _ in pools:
        pool.wait_settled(pods=1)
        assert _zones(pool) == "c"
    return [len(pool.launches()) for pool, _, _ in pools]


def pod_gets_its_node_in_the_zone_of_its_partner(site):
    assert _follow_partner(site) == [1, 1]


def rule_that_we_do_not_evaluate_costs_at_most_one_node_in_each_other_zone(site):
    ours, control = _follow_partner(site, namespaceSelector={"matchLabels": {"kubernetes.io/metadata.name": site.name}})

    assert (ours <= 3, control) == (True, 1)


def pod_that_fits_nowhere_costs_one_node_in_each_zone_and_learns_why(site):
    pool = site.add_pool("ours", disruption=_WHEN_EMPTY)
    name = pool.submit(share(24), **near({"pool": "missing"}, namespaceSelector={}))

    site.wait(lambda: "zones a, b, c" in str(site.api.get(f"/api/v1/namespaces/{site.name}/events")), "each zone is ruled out")

    pool.wait_settled(pods=0, nodes=0)
    explanation = kubectl_vgpu(site.cluster, "why", "-n", site.name, pool.pods()[name]["metadata"]["name"])
    print(explanation)
    assert "in the zones a, b, c for 6 hours" in " ".join(explanation.split())
    assert pool.launches() == [_ONE] * 3


@pytest.mark.parametrize(
    "scenario",
    [
        pods_with_bound_volumes_get_one_node_in_each_of_their_zones,
        volumes_with_the_zone_label_of_their_csi_driver_cost_no_node_in_vain,
        new_volume_gets_a_node_in_a_zone_of_its_class,
        local_volume_and_missing_claim_launch_no_node,
        replicas_that_spread_over_three_zones_cost_no_node_in_vain,
        small_replicas_that_avoid_each_other_get_a_node_in_each_zone,
        pod_gets_its_node_in_the_zone_of_its_partner,
        rule_that_we_do_not_evaluate_costs_at_most_one_node_in_each_other_zone,
        pod_that_fits_nowhere_costs_one_node_in_each_zone_and_learns_why,
    ],
)
def test_scenario(results, scenario):
    results[scenario].result()
