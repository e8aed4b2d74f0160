"""Hints leave room for the waiting pods that have none."""

import pytest

from vgpu_testkit.kubectl.scheduling import share
from vgpu_testkit.webhook.hints import (
    MOST,
    NO_GPU,
    NO_VICTIMS,
    ON_A,
    REQUIRED,
    TERM,
    VOLUME,
)


@pytest.mark.parametrize(
    "fields",
    [
        NO_GPU,
        VOLUME,
        {"schedulerName": "second-profile"},
        {"schedulingGates": [{"name": "queue"}]},
        {"resourceClaims": [{"name": "gpu", "resourceClaimTemplateName": "not-generated-yet"}]},
        {"containers": [{"name": "main", "resources": {"requests": {"cpu": "40", "nvidia.com/gpu": "1"}}}], **NO_GPU},
    ],
    ids=str,
)
async def test_hint_leaves_the_cpu_that_an_older_pod_needs(site, fields):
    await site.run("running", "a")
    await site.queue("older", cpus=40, **ON_A, **fields)

    assert await site.queue("younger", cpus=30) == "b"


async def test_hints_leave_room_for_all_older_pods_together_also_for_unschedulable_ones(site):
    for name in ("first", "second"):
        site.put_pod(name, cpus=20, **ON_A, **NO_GPU)
    site.report("first", message=NO_VICTIMS)

    assert [await site.queue(name, share(1, 1), cpus=12) for name in ("one", "two", "three")] == ["a", "a", "b"]


@pytest.mark.parametrize("fields", [{"cpus": 65}, {"cpus": 40, "nodeSelector": {"name": "elsewhere"}}], ids=str)
async def test_older_pod_that_can_never_use_the_node_is_ignored(site, fields):
    await site.queue("older", **fields, **VOLUME)

    assert await site.queue("younger", cpus=30) == "a"


@pytest.mark.parametrize(
    "rule",
    [
        {"affinity": {"podAntiAffinity": {REQUIRED: [TERM]}}},
        {"topologySpreadConstraints": [{"topologyKey": "zone", "whenUnsatisfiable": "DoNotSchedule"}]},
    ],
    ids=str,
)
async def test_older_pod_whose_rules_count_other_pods_has_its_nodes_to_itself(site, rule):
    assert [await site.queue("older", **ON_A, **rule), await site.queue("younger")] == ["", "b"]


@pytest.mark.parametrize(("is_older", "expected"), [(True, "b"), (False, "a")])
async def test_gated_pod_whose_rules_count_other_pods_is_protected_only_from_younger_ones(site, is_older, expected):
    rule = {"affinity": {"podAntiAffinity": {REQUIRED: [TERM]}}, "schedulingGates": [{"name": "queue"}]}
    if not is_older:
        await site.queue("packed")
    await site.queue("gated", **ON_A, **rule)

    assert await site.queue("packed") == expected


async def test_pod_keeps_its_age_when_it_changes(site):
    await site.run("running", "a")
    await site.queue("older", cpus=40, **ON_A, **NO_GPU)
    assert await site.queue("younger", cpus=30) == "b"
    site.report("older", message=NO_VICTIMS)

    site.server.delete("nodes", "b")
    await site.bench.time.advance(2)
    await site.add_node("without-gpus", gpus=0)

    assert await site.hint("younger") == ""


async def test_older_pod_is_protected_behind_one_that_cannot_use_the_node(site):
    await site.run("running", "a")
    await site.queue("elsewhere", nodeSelector={"name": "elsewhere"}, **NO_GPU)
    await site.queue("older", cpus=40, **ON_A, **NO_GPU)

    assert await site.queue("younger", cpus=30) == "b"


async def test_older_pod_whose_claim_does_not_exist_yet_has_its_nodes_to_itself(site):
    site.put_pod("older", **ON_A, **VOLUME)

    assert await site.queue("younger") == "b"


@pytest.mark.parametrize(("resource", "expected"), [("nvidia.com/gpu", "b"), ("ephemeral-storage", "a")])
async def test_pinned_pod_competes_for_devices_only_with_an_extended_resource(site, resource, expected):
    await site.run("running", "a")
    container = {"name": "main", "resources": {"requests": {"cpu": "1", resource: "1"}}}
    site.put_pod("pinned", containers=[container], **ON_A, **NO_GPU)

    assert await site.queue("pod") == expected


async def test_pod_whose_claim_is_not_generated_yet_does_not_compete_for_devices(site):
    await site.run("running", "a")
    site.put_pod("pinned", resourceClaims=[{"name": "gpu", "resourceClaimTemplateName": "gpus"}], **ON_A)

    assert await site.queue("pod") == "a"


async def test_empty_node_that_fits_exactly_is_room_enough_for_a_pod_without_a_hint(site):
    await site.run("running", "a")
    assert await site.queue("older") == "a"

    container = {"name": "main", "resources": {"requests": {"cpu": "64", "nvidia.com/gpu": "1"}}}
    await site.queue("younger", containers=[container], **NO_GPU)

    assert await site.hint("older") == "a"


async def test_older_pod_is_protected_on_a_node_once_it_can_use_it(site):
    await site.add_node("a", cpus=32)
    await site.queue("older", cpus=40, **ON_A, **NO_GPU)
    assert await site.queue("younger", cpus=30) == "a"

    await site.add_node("a", cpus=64)

    assert await site.hint("younger") == "b"


async def test_empty_node_without_free_cpu_is_no_room_for_a_pod_without_a_hint(site):
    await site.run("running", "a")
    site.put_pod("busy", nodeName="b", cpus=60, **NO_GPU)
    assert await site.queue("older", cpus=30) == "a"

    await site.queue("younger", cpus=40, **NO_GPU)

    assert await site.hint("older") == ""


async def test_different_pods_without_a_hint_each_need_an_empty_node(site):
    await site.run("running", "a")
    await site.queue("older")
    await site.queue("small", cpus=1, **VOLUME)
    assert await site.hint("older") == "a"

    await site.queue("large", cpus=2, **VOLUME)

    assert await site.hint("older") == ""


async def test_hints_resume_after_many_different_pods_have_gone(site):
    for number in range(129):
        site.put_pod(f"other-{number}", nodeSelector={"name": f"elsewhere-{number}"}, **NO_GPU)
    assert await site.queue("early") == ""

    for number in range(129):
        site.server.delete("pods", f"other-{number}", "default")

    assert await site.queue("late") == "a"


async def test_pod_that_loses_its_hint_is_protected_from_younger_ones(site):
    assert [await site.queue("older", cpus=30, **ON_A), await site.queue("younger", cpus=30)] == ["a", "a"]

    await site.run("urgent", "a", cpus=10)
    site.report("older", message=NO_VICTIMS)

    assert [await site.hint("older"), await site.hint("younger")] == ["", "b"]


@pytest.mark.parametrize("fields", [{"cpus": 40, **NO_GPU}, VOLUME], ids=str)
async def test_younger_pod_moves_a_hint_only_if_no_empty_node_is_left_for_it(site, fields):
    await site.run("running", "a")
    assert await site.queue("older", cpus=30) == "a"

    await site.queue("flexible", **fields)
    assert await site.hint("older") == "a"

    site.server.delete("pods", "flexible", "default")
    await site.queue("pinned", **ON_A, **fields)
    assert await site.hint("older") == "b"


async def test_hint_is_withdrawn_when_a_running_pod_takes_the_last_empty_node_of_a_pod_without_one(site):
    await site.queue("older")
    await site.queue("younger", **VOLUME)
    assert await site.hint("older") == "a"

    await site.run("running", "b")

    assert await site.hint("older") == ""


async def test_empty_node_is_room_for_a_pod_with_an_extended_resource_that_dra_serves(site):
    container = {"name": "main", "resources": {"requests": {"cpu": "1", "nvidia.com/gpu": "1"}}}
    site.put_pod("older", containers=[container], **NO_GPU)

    assert await site.queue("younger") == "a"


@pytest.mark.parametrize(("cpus", "expected"), [(24, "b"), (25, "")])
async def test_older_pod_that_preempts_on_one_node_is_still_protected_on_the_others(site, cpus, expected):
    site.put_pod("older", cpus=40, **NO_GPU)
    site.report("older", message="preemption: found a potential placement", nominatedNodeName="a")

    assert await site.queue("younger", cpus=cpus) == expected


async def test_queue_that_does_not_fit_has_no_hints_until_it_does(site):
    assert [await site.queue(name, MOST) for name in ("one", "two", "three")] == ["a", "b", ""]
    assert [await site.hint("one"), await site.hint("two")] == ["", ""]
    patches = site.server.requests.count("patch pods")

    await site.bench.time.advance(2)
    await site.add_node("without-gpus", gpus=0)
    assert site.server.requests.count("patch pods") == patches

    await site.bench.time.advance(2)
    site.report("three", message=NO_VICTIMS)
    assert [await site.hint("one"), await site.hint("two")] == ["a", "b"]


async def test_new_leader_knows_the_older_pod_by_its_creation_time(site):
    site.leader.cancel()
    await site.queue("a-younger", cpus=30, metadata={"creationTimestamp": "2026-01-01T00:00:01Z"})
    site.put_pod("z-older", cpus=40, metadata={"creationTimestamp": "2026-01-01T00:00:00Z"}, **ON_A, **NO_GPU)
    site.report("z-older", message=NO_VICTIMS)

    await site.start()

    assert (await site.hint("a-younger"), site.server.requests.count("patch pods")) == ("b", 1)


async def test_hints_end_while_too_many_different_pods_wait(site):
    for number in range(128):
        site.put_pod(f"other-{number}", nodeSelector={"name": f"elsewhere-{number}"}, **NO_GPU)
    assert await site.queue("pod") == "a"

    site.put_pod("one-more", nodeSelector={"name": "elsewhere"}, **NO_GPU)

    assert await site.hint("pod") == ""
