"""Hints for pods with PersistentVolumeClaims, and for those of a PodGroup."""

import pytest

from vgpu_testkit.webhook.hints import NO_GPU, ON_A, VOLUME

CSI = "disk.example.com"


def _uses(*names):
    return {"volumes": [{"name": name, "persistentVolumeClaim": {"claimName": name}} for name in names]}


def _put_claim(site, name="model", *, metadata=None, **spec):
    identity = {"namespace": "default", "name": name, "uid": name}
    spec = {"volumeName": name, "accessModes": ["ReadWriteOnce"], **spec}
    site.server.put("persistentvolumeclaims", {"metadata": identity | (metadata or {}), "spec": spec})


def _put_volume(site, name="model", *, on=(), driver=CSI, **reference):
    spec = {"claimRef": {"namespace": "default", "name": name, "uid": name, **reference}, "csi": {"driver": driver}}
    if on:
        terms = [{"matchExpressions": [{"key": "name", "operator": "In", "values": list(on)}]}]
        spec["nodeAffinity"] = {"required": {"nodeSelectorTerms": terms}}
    site.server.put("persistentvolumes", {"metadata": {"name": name}, "spec": spec})


def _bind(site, *names, **volume):
    for name in names:
        _put_claim(site, name)
        _put_volume(site, name, **volume)


def _limit(site, node, count):
    site.server.put(
        "csinodes", {"metadata": {"name": node}, "spec": {"drivers": [{"name": CSI, "allocatable": {"count": count}}]}}
    )


@pytest.mark.parametrize(("on", "hint"), [("", "a"), ("b", "b"), ("z", "")])
async def test_pod_with_a_bound_volume_gets_the_fullest_node_that_can_use_it(site, on, hint):
    await site.run("running", "a")
    _bind(site, "model", on=on)
    await site.bench.settle()

    assert [await site.early_hint("early", **VOLUME), await site.queue("late", **VOLUME)] == [hint, hint]


@pytest.mark.parametrize(
    ("claim", "volume"),
    [
        ({"volumeName": ""}, {}),
        ({"volumeName": "missing"}, {}),
        ({}, {"uid": "predecessor"}),
        ({"metadata": {"deletionTimestamp": "2026-01-01T00:00:00Z"}}, {}),
        ({"accessModes": ["ReadWriteOncePod"]}, {}),
    ],
    ids=str,
)
async def test_pod_gets_no_hint_unless_all_its_volumes_are_bound_and_usable(site, claim, volume):
    _bind(site, "good")
    _put_claim(site, **claim)
    _put_volume(site, **volume)

    assert [await site.queue("usable", **_uses("good")), await site.queue("pod", **_uses("good", "model"))] == ["a", ""]


@pytest.mark.parametrize("order", [(_put_claim, _put_volume), (_put_volume, _put_claim)], ids=["claim first", "volume first"])
async def test_hint_comes_with_the_volume_and_goes_with_its_claim(site, order):
    hints = [await site.queue("pod", **VOLUME)]
    for put in order:
        put(site)
        hints.append(await site.hint("pod"))

    site.server.delete("persistentvolumeclaims", "model", "default")

    assert [*hints, await site.hint("pod")] == ["", "", "a", ""]


async def test_hint_moves_when_its_node_can_no_longer_use_the_volume(site):
    _bind(site, "model", on="ab")
    assert await site.queue("pod", **VOLUME) == "a"

    await site.bench.put("nodes", {**site.server.get("nodes", "a"), "metadata": {"name": "a", "labels": {"name": "moved"}}})

    assert await site.hint("pod") == "b"


async def test_hint_skips_a_node_without_a_required_csi_driver(site):
    site.server.put("csidrivers", {"metadata": {"name": CSI}, "spec": {"preventPodSchedulingIfMissing": True}})
    _limit(site, "b", 8)
    _bind(site, "model")
    await site.bench.settle()

    assert await site.queue("pod", **VOLUME) == "b"


async def test_running_and_hinted_pods_count_against_the_limit_of_the_csi_driver(site):
    _limit(site, "a", 2)
    _bind(site, "shared", "first", "second")
    _bind(site, "files", driver="files.example.com")
    for name in ("running", "replica"):
        await site.run(name, "a", percent=1, **_uses("shared", "files"))

    assert [await site.queue(name, **_uses(name)) for name in ("first", "second")] == ["a", "b"]
    _limit(site, "a", 1)
    assert [await site.hint("first"), await site.queue("without")] == ["b", "b"]


@pytest.mark.parametrize(("limit", "hint"), [(1, "b"), (2, "a")])
async def test_hint_leaves_the_last_attachment_to_an_older_pod(site, limit, hint):
    _limit(site, "a", limit)
    _bind(site, "older", "model")
    await site.run("running", "a")
    site.put_pod("older", **ON_A, **NO_GPU, **_uses("older"))

    assert await site.early_hint("younger", **VOLUME) == hint


async def test_other_pods_get_hints_while_volumes_cannot_be_read(site):
    site.leader.cancel()
    kinds = ("persistentvolumeclaims", "persistentvolumes", "csidrivers", "csinodes")
    site.server.failures |= {f"list {kind}": 403 for kind in kinds}
    _bind(site, "model")
    await site.bench.settle()
    await site.start()

    assert [await site.early_hint("plain"), await site.early_hint("pod", **VOLUME)] == ["a", ""]


@pytest.mark.parametrize(("policy", "hint"), [({"basic": {}}, "a"), ({"gang": {"minCount": 2}}, "")], ids=["basic", "gang"])
async def test_pod_of_a_group_gets_a_hint_once_that_is_known_to_schedule_its_pods_one_by_one(site, policy, hint):
    assert await site.queue("pod", schedulingGroup={"podGroupName": "job"}) == ""

    site.server.put("podgroups", {"metadata": {"namespace": "default", "name": "job"}, "spec": {"schedulingPolicy": policy}})

    assert await site.hint("pod") == hint
