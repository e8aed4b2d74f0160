"""Which pods get a hint, and for which node. The tests act as the scheduler; tests/cluster has the real one."""

import pytest

from vgpu_dra.settings import PublishSettings
from vgpu_kube.requests.topology import with_preferences
from vgpu_state.claims import DeviceKind
from vgpu_testkit.kubectl.scheduling import ATTRIBUTES, claim_for, request, share
from vgpu_testkit.webhook.hints import (
    DRIVER,
    MOST,
    NO_GPU,
    ON_B,
    PREFERRED,
    REQUIRED,
    TERM,
    THIRD,
    VOLUME,
    WHOLE,
)
from vgpu_webhook.packing.hints.policy import rooms


async def test_hints_fill_one_node_after_the_other_and_stop_when_all_is_promised(site):
    assert [await site.queue(f"pod-{number}") for number in range(7)] == ["a", "a", "a", "b", "b", "b", ""]


async def test_share_goes_where_it_leaves_least_of_a_gpu(site):
    await site.add_node("c", gpus=2)
    await site.run("small", "b", percent=20)
    await site.run("large", "c", percent=65)

    assert [await site.queue("first"), await site.queue("second")] == ["c", "b"]


async def test_whole_gpus_avoid_shared_ones_and_spare_the_largest_empty_node(site):
    await site.add_node("0-large", gpus=4)
    await site.run("small", "a", percent=5)

    assert [await site.queue("one", WHOLE), await site.queue("four", request("gpu-manager", count=4))] == ["b", "0-large"]
    assert await site.queue("most", share(79, 100)) == ""


async def test_tainted_gpu_does_not_count_as_free(site):
    """Both nodes have room, and the one with fewer free GPUs is filled first."""
    await site.add_node("a", gpus=2)
    await site.add_node("b", gpus=4, tainted_gpus=3)

    assert [await site.queue("first", WHOLE), await site.queue("second", WHOLE)] == ["b", "a"]


async def test_gpu_in_mig_mode_does_not_count_as_free(site):
    await site.add_node("a", gpus=2)
    await site.add_node("b", mig_gpus=2)

    assert await site.queue("pod", WHOLE) == "b"


async def test_gpu_that_is_allocated_whole_does_not_count_as_free(site):
    for name, gpus in (("a", 3), ("b", 3)):
        await site.add_node(name, gpus=gpus)
    for node, gpu in (("a", 0), ("b", 0), ("b", 1)):
        await site.allocate_devices(f"{node}-{gpu}", {"driver": DRIVER, "pool": node, "device": f"gpu-{gpu}"})

    assert await site.queue("pod", WHOLE) == "b"


async def test_node_that_publishes_only_whole_gpus_gets_hints_for_its_free_ones(site):
    await site.add_node("a", gpus=3)
    await site.add_node("c", gpus=3, settings=PublishSettings(kind=DeviceKind.GPU))
    await site.allocate_devices("on-a", {"driver": DRIVER, "pool": "a", "device": "gpu-0"})
    for gpu in range(2):
        await site.allocate_devices(f"on-c-{gpu}", {"driver": DRIVER, "pool": "c", "device": f"gpu-{gpu}"})

    assert [await site.queue("first", WHOLE), await site.queue("second", WHOLE)] == ["c", "a"]


async def test_share_may_take_exactly_the_rest_of_a_gpu(site):
    await site.run("running", "b", percent=60)

    assert await site.queue("pod", share(1, 40)) == "b"


async def test_share_in_a_claim_with_another_drivers_device_counts(site):
    nic = {"driver": "dra.net", "pool": "rack-1", "device": "eth1"}
    consumed = {"cores": "70", "memory": "60Gi"}
    await site.allocate_devices("mixed", nic, {"driver": DRIVER, "pool": "a", "device": "vgpu-0", "consumedCapacity": consumed})

    assert await site.queue("pod", MOST) == "b"


async def test_gpu_is_as_full_as_its_scarcest_capacity(site):
    for node, cores, memory in (("a", "50", "40Gi"), ("b", "5", "70Gi")):
        consumed = {"cores": cores, "memory": memory}
        await site.allocate_devices(node, {"driver": DRIVER, "pool": node, "device": "vgpu-0", "consumedCapacity": consumed})

    assert await site.queue("pod", share(1, 1)) == "b"


async def test_pod_with_two_shares_goes_where_it_leaves_least_of_both_gpus(site):
    for node, percents in (("a", (50, 50)), ("b", (45, 60))):
        await site.add_node(node, gpus=2)
        for gpu, percent in enumerate(percents):
            await site.run(f"{node}-{gpu}", node, percent=percent, gpu=gpu)

    assert await site.queue("pod", share(1, 35), share(1, 35)) == "b"


@pytest.mark.parametrize(("cpus", "expected"), [(24, "a"), (25, "b")])
async def test_pod_needs_the_cpu_that_all_running_pods_leave(site, cpus, expected):
    for name in ("first", "second"):
        await site.run(name, "a", cpus=20)

    assert await site.queue("pod", cpus=cpus) == expected


@pytest.mark.parametrize(("cpus", "expected"), [(24, "a"), (25, "b")])
async def test_pod_that_another_component_has_nominated_counts_against_its_node(site, cpus, expected):
    await site.run("running", "a", cpus=20)
    site.put_pod("nominated", cpus=20, **NO_GPU)
    site.report("nominated", nominatedNodeName="a")

    assert await site.queue("pod", cpus=cpus) == expected


async def test_pod_with_much_memory_goes_where_it_strands_no_gpu(site):
    for name, memory in (("c", "192Gi"), ("d", "1Gi")):
        await site.add_node(name, gpus=4)
        await site.run(f"on-{name}", name, percent=100, memory=memory)

    assert await site.queue("hungry", WHOLE, memory="240Gi") == "d"


async def test_small_pod_goes_where_it_uses_a_stranded_gpu(site):
    for name, cpus in (("c", 1), ("d", 56)):
        await site.add_node(name, gpus=4)
        await site.run(f"on-{name}", name, percent=100, cpus=cpus)

    assert await site.queue("small", WHOLE) == "d"


async def test_pod_with_much_cpu_goes_where_it_strands_no_gpu(site):
    for name, cpus in (("c", 24), ("d", 1)):
        await site.add_node(name, gpus=4)
        await site.run(f"on-{name}", name, percent=100, cpus=cpus)

    assert [await site.queue("hungry", WHOLE, cpus=30), await site.queue("too-large", WHOLE, cpus=65)] == ["d", ""]


async def test_selectors_of_pod_and_claim_are_respected(site):
    await site.add_node("c", gpus=2)

    assert await site.queue("by-label", nodeSelector={"name": "b"}) == "b"
    assert await site.queue("by-device", share(1, 1, f"{ATTRIBUTES}.minor > 0")) == "c"


@pytest.mark.parametrize("effect", ["NoSchedule", "PreferNoSchedule"])
async def test_tainted_node_is_only_for_pods_that_tolerate_it(site, effect):
    await site.add_node("a", taints=[{"key": "large-jobs", "effect": effect}])

    assert await site.queue("tolerant", tolerations=[{"key": "large-jobs", "operator": "Exists"}]) == "a"
    assert await site.queue("other") == "b"


@pytest.mark.parametrize("rule", [{PREFERRED: [{"weight": 1, "podAffinityTerm": TERM}]}, {REQUIRED: [TERM]}])
async def test_node_of_a_pod_that_repels_this_one_is_avoided(site, rule):
    await site.run("spread", "a", affinity={"podAntiAffinity": rule})

    assert await site.queue("packed") == "b"


@pytest.mark.parametrize(
    "fields",
    [
        {"metadata": {"labels": {}}},
        {"metadata": {"labels": {f"{DRIVER}/packing": "spread"}}},
        {"metadata": {"deletionTimestamp": "2026-01-01T00:00:00Z"}},
        {"affinity": {"nodeAffinity": {PREFERRED: [{"weight": 1, "preference": {}}]}}},
        {"affinity": {"podAffinity": {REQUIRED: [TERM]}}},
        {"schedulerName": "volcano"},
        {"preemptionPolicy": "Never"},
        {"initContainers": [{"name": "sidecar", "restartPolicy": "Always", "ports": [{"hostPort": 80}]}]},
        {"schedulingGates": [{"name": "kueue.x-k8s.io/admission"}]},
        {"schedulingGroup": {"podGroupName": "gang"}},
        VOLUME,
        {"volumes": [{"name": "config", "configMap": {}}, {"name": "scratch", "ephemeral": {"volumeClaimTemplate": {}}}]},
        {"containers": [{"name": "main", "ports": [{"hostPort": 80}]}]},
        {"resourceClaims": [{"name": "gpu", "resourceClaimTemplateName": "not-generated-yet"}]},
        {"resourceClaims": [{"name": "gpu", "resourceClaimName": "missing"}]},
        {"cpus": "9" * 70},
    ],
    ids=str,
)
async def test_pod_with_preferences_or_rules_that_are_not_evaluated_gets_no_hint(site, fields):
    assert [await site.queue("special", **fields), await site.queue("plain")] == ["", "a"]


@pytest.mark.parametrize(
    "requests",
    [
        [[MOST, THIRD]],
        [request("mig-manager")],
        [request("gpu-manager", allocationMode="All")],
        [request("gpu-manager", adminAccess=True)],
        [THIRD, request("nic.example.com")],
        [share(1, 1)] * 3,
        [share("9" * 70, 1)],
    ],
    ids=["alternatives", "mig", "all", "admin", "other driver", "three requests", "too many digits"],
)
async def test_unusual_claim_gets_no_hint(site, requests):
    assert [await site.queue("special", *requests, **ON_B), await site.queue("plain", share(1, 1), share(2, 2))] == ["", "a"]


@pytest.mark.parametrize(
    ("second", "expected"),
    [(WHOLE, "c"), (request("gpu-manager", adminAccess=True), ""), (request("gpu-manager", futureField=True), "")],
    ids=["plain", "admin", "unknown field"],
)
async def test_claim_that_fits_gets_a_hint_only_if_all_its_requests_are_plain(site, second, expected):
    await site.add_node("c", gpus=2)

    assert await site.queue("pod", THIRD, second) == expected


async def test_claim_with_the_nvlink_preference_gets_no_hint(site):
    """Nor does another pod on its nodes, because that can change the node that the scheduler prefers for it."""
    for name in "cde":
        await site.add_node(name, gpus=2)
    assert await site.queue("as-written", request("gpu-manager", count=2)) == "c"
    claim = claim_for(request("gpu-manager", count=2), name="pair")
    site.server.put("resourceclaims", {**claim, "spec": with_preferences(claim["spec"], "r0")})
    site.put_pod("pair")

    assert [await site.hint("pair"), await site.hint("as-written")] == ["", ""]


async def test_anti_affinity_without_a_label_selector_repels_no_pod(site):
    await site.run("running", "a", affinity={"podAntiAffinity": {REQUIRED: [{"topologyKey": "kubernetes.io/hostname"}]}})

    assert await site.queue("pod") == "a"


async def test_condition_of_another_component_does_not_withdraw_the_hint(site):
    assert await site.queue("pod") == "a"

    site.report("pod", conditions=[{"type": "example.com/Approved", "status": "True"}])

    assert await site.hint("pod") == "a"


async def test_pod_whose_claim_is_allocated_already_gets_no_hint(site):
    consumed = {"cores": "30", "memory": "24Gi"}
    await site.allocate_devices("shared", {"driver": DRIVER, "pool": "b", "device": "vgpu-0", "consumedCapacity": consumed})
    site.put_pod("shared", **ON_B)

    assert [await site.hint("shared"), await site.queue("plain")] == ["", "a"]


@pytest.mark.parametrize(
    ("requests", "expected"), [([[THIRD]], "a"), ([share(1, 1), [MOST, THIRD]], "")], ids=["one alternative", "two"]
)
async def test_pod_with_a_choice_of_alternatives_has_its_nodes_to_itself(site, requests, expected):
    await site.add_node("c")
    await site.queue("older", *requests)

    assert await site.queue("younger") == expected


@pytest.mark.parametrize("requests", [[request("nic.example.com")], [[MOST, THIRD]]], ids=["other driver", "alternatives"])
async def test_pod_with_an_unusual_second_claim_gets_no_hint(site, requests):
    site.server.put("resourceclaims", claim_for(*requests, name="unusual"))
    claims = [{"name": name, "resourceClaimName": name} for name in ("special", "unusual")]

    assert [await site.queue("special", resourceClaims=claims, **ON_B), await site.queue("plain")] == ["", "a"]


@pytest.mark.parametrize(("max_searches", "at_once"), [(2, ""), (4, "c")])
async def test_search_stops_at_its_limit_and_the_retry_continues_with_the_next_nodes(site, monkeypatch, max_searches, at_once):
    monkeypatch.setattr(rooms, "_MAX_SEARCHES", max_searches)
    await site.add_node("c", gpus=2)

    assert await site.queue("pod", share(1, 1, f"{ATTRIBUTES}.minor > 0")) == at_once
    await site.bench.time.advance(2)
    site.put_pod("unrelated", nodeName="elsewhere", **NO_GPU)  # a retry that is due starts at the next change in the cluster

    assert await site.hint("pod") == "c"


@pytest.mark.parametrize("requests", [[THIRD], [WHOLE], [share(1, 1), THIRD]], ids=["share", "whole", "two shares"])
async def test_node_that_is_too_full_does_not_count_against_the_search_limit(site, monkeypatch, requests):
    monkeypatch.setattr(rooms, "_MAX_SEARCHES", 1)
    consumed = {"cores": "90", "memory": "1Gi"}
    await site.allocate_devices("busy", {"driver": DRIVER, "pool": "a", "device": "vgpu-0", "consumedCapacity": consumed})

    assert await site.queue("pod", *requests) == "b"


@pytest.mark.parametrize(("max_candidates", "expected"), [(1, "b"), (2, "c")])
async def test_only_the_fullest_nodes_that_fit_are_compared(site, monkeypatch, max_candidates, expected):
    monkeypatch.setattr(rooms, "_MAX_CANDIDATES", max_candidates)
    await site.add_node("c", gpus=2)
    await site.run("small", "b", percent=20)
    await site.run("large", "c", percent=65)

    assert await site.queue("pod") == expected
