"""When hints are written, moved and withdrawn, and which replica does so."""

from unittest.mock import create_autospec

import pytest
from structlog.testing import capture_logs

from vgpu_daemon import memory
from vgpu_kube.cel.matching import class_selector
from vgpu_testkit.kubectl.scheduling import ATTRIBUTES, claim_for, share
from vgpu_testkit.webhook.hints import (
    DRIVER,
    MOST,
    NO_GPU,
    NO_VICTIMS,
    ON_B,
    THIRD,
    WHOLE,
)
from vgpu_webhook.packing.hints.policy import planner, rooms


async def test_pod_gets_its_hint_when_its_claim_exists_and_its_gate_is_removed(site):
    site.put_pod("late", schedulingGates=[{"name": "queue"}])
    site.report("late", message="", reason="SchedulingGated")
    pod = site.pod("late")
    await site.bench.put("pods", {**pod, "spec": {**pod["spec"], "schedulingGates": []}})
    assert await site.hint("late") == ""

    await site.bench.put("resourceclaims", claim_for(THIRD, name="late"))

    assert await site.hint("late") == "a"


async def test_higher_priority_is_planned_first(site):
    site.leader.cancel()
    await site.queue("earlier", MOST)
    await site.queue("urgent", MOST, priority=10)

    await site.start()

    assert [await site.hint("earlier"), await site.hint("urgent")] == ["b", "a"]


async def test_hints_move_or_end_when_another_pod_takes_the_room_and_the_lowest_priority_moves_first(site):
    assert [await site.queue("low"), await site.queue("high", priority=10)] == ["a", "a"]

    await site.run("first", "a", percent=60)
    assert [await site.hint("low"), await site.hint("high")] == ["b", "a"]

    await site.run("second", "b", percent=90)
    assert [await site.hint("low"), await site.hint("high")] == ["", ""]


async def test_hint_moves_when_a_share_on_its_node_is_replaced_by_a_larger_one(site):
    await site.run("running", "a")
    assert await site.queue("pod") == "a"

    await site.allocate("running", "a", percent=90)

    assert await site.hint("pod") == "b"


@pytest.mark.parametrize("resource", ["nodes", "resourceslices"])
async def test_hint_moves_when_its_node_is_gone_and_the_node_is_used_again_when_it_is_back(site, resource):
    assert await site.queue("first", MOST) == "a"

    for name in site.server.names(resource):
        if name.startswith("a"):
            site.server.delete(resource, name)
    assert await site.hint("first") == "b"

    await site.add_node("a")
    assert await site.queue("second", MOST) == "a"


@pytest.mark.parametrize("spec", [{"unschedulable": True}, {"cpus": 1}], ids=str)
async def test_hint_moves_when_its_node_no_longer_admits_the_pod(site, spec):
    assert await site.queue("pod", cpus=2) == "a"

    await site.add_node("a", **spec)

    assert await site.hint("pod") == "b"


@pytest.mark.parametrize("remaining", ["pod", "claim"])
async def test_node_that_returns_still_has_its_pods_and_claims(site, remaining):
    if remaining == "pod":
        site.put_pod("running", nodeName="a", cpus=60, **NO_GPU)
    else:
        await site.allocate_devices("running", {"driver": DRIVER, "pool": "a", "device": "gpu-0"})
    for resource in ("nodes", "resourceslices"):
        for name in [name for name in site.server.names(resource) if name.startswith("a")]:
            site.server.delete(resource, name)
    await site.bench.settle()

    await site.add_node("a")

    assert await site.queue("pod", cpus=10) == "b"


async def test_pod_that_is_deleted_before_its_decision_does_not_stop_the_hints(site):
    site.put_pod("brief")
    site.server.delete("pods", "brief", "default")

    assert await site.queue("next") == "a"


async def test_pod_that_is_deleted_before_its_write_is_retried_does_not_stop_the_hints(site):
    site.server.failures["patch pods"] = 503
    names = [f"brief-{number}" for number in range(6)]  # more than there are writers
    assert [await site.queue(name, share(1, 1)) for name in names] == [""] * 6

    for name in names:
        site.server.delete("pods", name, "default")
    del site.server.failures["patch pods"]
    await site.bench.time.advance(2)

    assert await site.queue("next") == "a"


async def test_pod_gets_its_hint_although_another_user_of_its_missing_claim_was_deleted(site):
    for name in ("first", "second"):
        site.put_pod(name, resourceClaims=[{"name": "gpu", "resourceClaimName": "shared"}])
    site.server.delete("pods", "first", "default")
    assert await site.hint("second") == ""

    await site.bench.put("resourceclaims", claim_for(THIRD, name="shared"))

    assert await site.hint("second") == "a"


async def test_pod_that_is_being_bound_keeps_its_cpu_before_older_hints(site):
    assert [await site.queue(name, cpus=30) for name in ("older", "binding")] == ["a", "a"]
    await site.allocate("binding", "a")

    await site.run("running", "a", cpus=10)

    assert [await site.hint("older"), await site.hint("binding")] == ["b", "a"]


async def test_recreated_pod_does_not_inherit_the_hint_of_its_predecessor(site):
    """After a watch has expired, the new list shows the deletion and the creation as one change."""
    assert await site.queue("web-0") == "a"

    site.put_pod("web-0", metadata={"uid": "successor"}, **ON_B)

    assert await site.hint("web-0") == "b"
    assert site.results() == {"followed": 0, "missed": 0}


async def test_recreated_pod_is_younger_than_the_pods_that_waited_with_its_predecessor(site):
    await site.run("running", "a")
    assert await site.queue("web-0", cpus=30) == "a"
    await site.queue("waiting", cpus=40, **NO_GPU)
    assert await site.hint("web-0") == "a"

    site.put_pod("web-0", cpus=30, metadata={"uid": "successor"})

    assert await site.hint("web-0") == ""


async def test_followed_hint_counts_once_and_its_room_returns_when_the_pod_ends(site):
    assert [await site.queue(name) for name in ("one", "two", "three")] == ["a", "a", "a"]

    await site.allocate("three", "a")
    await site.bind("one", "a")
    assert [await site.hint("two"), await site.hint("three")] == ["a", "a"]
    assert site.results() == {"followed": 1, "missed": 0}

    site.server.delete("pods", "two", "default")
    assert await site.queue("four") == "a"
    site.server.delete("resourceclaims", "one", "default")
    assert [await site.queue("five"), await site.queue("six")] == ["a", "b"]


@pytest.mark.parametrize(
    ("report", "has_victim", "kept"),
    [
        ({"message": NO_VICTIMS}, True, ""),
        ({"message": "0/2 nodes are available. preemption: not eligible due to preemptionPolicy=Never."}, True, ""),
        ({"message": "the budget is used up", "reason": "SchedulerError"}, True, ""),
        ({"message": "0/2 nodes are available."}, False, ""),
        ({"message": "0/2 nodes are available."}, True, "a"),
        ({"message": "0/2 nodes are available. preemption: found a potential placement for pod on node a"}, False, "a"),
        ({"message": "preemption: not eligible due to a terminating pod on the nominated node."}, True, "a"),
        ({"message": NO_VICTIMS, "nominatedNodeName": "b"}, False, "b"),
    ],
)
async def test_hint_of_an_unschedulable_pod_is_withdrawn_unless_the_scheduler_preempts(site, report, has_victim, kept):
    await site.run("neighbor", "a", priority=0 if has_victim else 10)
    site.put_pod("daemon", nodeName="a", priority=1000, **NO_GPU)
    assert await site.queue("important", priority=10) == "a"

    site.report("important", **report)

    assert await site.hint("important") == kept


async def test_pod_that_is_only_nominated_is_no_victim_of_a_preemption(site):
    site.put_pod("nominated", **NO_GPU)
    site.report("nominated", nominatedNodeName="a")
    assert await site.queue("important", priority=10) == "a"

    site.report("important", message="0/2 nodes are available.")

    assert await site.hint("important") == ""


async def test_node_that_the_scheduler_frees_for_another_pod_is_left_alone(site):
    assert await site.queue("low") == "a"

    site.put_pod("preemptor", priority=10)
    site.report("preemptor", message="preemption: found a potential placement", nominatedNodeName="a")

    assert [await site.hint("low"), await site.hint("preemptor")] == ["b", "a"]


async def test_late_hint_does_not_overwrite_the_schedulers_nomination(site):
    await site.run("full", "a", percent=100)
    assert await site.queue("pod") == "b"
    patches = site.server.requests.count("patch pods")
    site.server.failures["patch pods"] = 503
    await site.run("other", "b", percent=100)

    with site.server.watches_delayed():
        site.report("pod", nominatedNodeName="a")
        del site.server.failures["patch pods"]
        await site.bench.time.advance(1.5)

    assert site.server.requests.count("patch pods") == patches + 2
    assert await site.hint("pod") == "a"


async def test_withdrawal_is_retried_and_the_failure_is_logged_once(site):
    assert await site.queue("pod") == "a"
    site.server.failures["patch pods"] = 403

    with capture_logs() as logs:
        site.report("pod", message=NO_VICTIMS)
        await site.bench.time.advance(3.5)
        del site.server.failures["patch pods"]
        await site.bench.time.advance(1)

    assert await site.hint("pod") == ""
    assert [log["event"] for log in logs] == ["a node hint cannot be written"]


async def test_node_is_skipped_for_a_minute_after_the_scheduler_has_missed_it_twice(site):
    await site.add_node("c")
    assert [await site.queue(name) for name in ("one", "two", "three")] == ["a", "a", "a"]

    await site.bind("one", "c", percent=50)
    assert await site.hint("three") == "a"
    await site.bind("two", "c", percent=50)
    assert await site.hint("three") == "b"
    assert site.results() == {"followed": 0, "missed": 2}

    await site.bench.time.advance(61)
    assert await site.queue("four", WHOLE) == "a"


@pytest.mark.parametrize("report", [{"message": NO_VICTIMS}, {"nominatedNodeName": "b"}], ids=["unschedulable", "elsewhere"])
async def test_hint_is_missed_if_the_scheduler_decides_otherwise(site, report):
    assert await site.queue("pod") == "a"

    site.report("pod", **report)
    await site.bench.settle()

    assert site.results() == {"followed": 0, "missed": 1}


async def test_hint_that_was_never_written_is_not_missed(site):
    site.server.failures["patch pods"] = 503
    assert await site.queue("pod") == ""

    await site.bind("pod", "b")

    assert (site.server.requests.count("patch pods") > 0, site.results()) == (True, {"followed": 0, "missed": 0})


async def test_followed_hints_do_not_suspend_their_node(site):
    for name in ("one", "two"):
        assert await site.queue(name) == "a"
        await site.bind(name, "a")

    assert await site.queue("three") == "a"


@pytest.mark.parametrize(("wait_s", "max_demands"), [(61, 32), (0, 1)], ids=["after a minute", "when the cache is full"])
async def test_cached_claims_expire_so_that_a_changed_device_class_applies(site, monkeypatch, wait_s, max_demands):
    monkeypatch.setattr(planner, "_MAX_DEMANDS", max_demands)
    await site.add_node("c", gpus=2)
    assert [await site.queue("first"), await site.queue("different", share(1, 1))] == ["a", "a"]
    selectors = [{"cel": {"expression": expression}} for expression in (class_selector("vgpu"), f"{ATTRIBUTES}.minor > 0")]
    await site.bench.put("deviceclasses", {"metadata": {"name": "vgpu-manager"}, "spec": {"selectors": selectors}})

    await site.bench.time.advance(wait_s)

    assert await site.queue("second") == "c"


async def test_standby_watches_nothing_and_withdraws_the_hints_of_a_leader_that_has_exited(site):
    await site.start("two")
    assert await site.queue("pod") == "a"
    await site.bench.time.advance(60)
    assert site.server.requests.count("list nodes") == 1

    site.leader.cancel()
    site.report("pod", message=NO_VICTIMS)
    await site.bench.time.advance(21)

    assert await site.hint("pod") == ""
    assert site.server.get("leases", "hints", "ours")["spec"]["holderIdentity"] == "two"


async def test_leader_stops_when_another_has_the_lease_and_resumes_when_that_expires(site):
    lease = site.server.get("leases", "hints", "ours")
    await site.bench.put("leases", {**lease, "spec": {"holderIdentity": "two"}})
    await site.bench.time.advance(6)
    assert await site.queue("pod") == ""

    await site.bench.time.advance(20)

    assert await site.hint("pod") == "a"


async def test_former_leader_keeps_no_planner(site):
    listeners = site.bench.view.claims.listeners
    leading = len(listeners)
    lease = site.server.get("leases", "hints", "ours")

    await site.bench.put("leases", {**lease, "spec": {"holderIdentity": "two"}})
    await site.bench.time.advance(6)

    assert len(listeners) == leading - 1


async def test_new_leader_gives_hints_and_freezes_its_caches_only_when_it_has_listed_the_cluster(site, monkeypatch):
    frozen = []
    monkeypatch.setattr(memory, "freeze_caches", lambda: frozen.append(site.server.failures.copy()))
    site.server.failures["list nodes"] = 503
    await site.start("two")
    site.leader.cancel()
    await site.bench.time.advance(5)
    assert (await site.queue("pod"), frozen) == ("", [])

    site.server.failures.clear()
    await site.bench.time.advance(11)

    assert (await site.hint("pod"), frozen) == ("a", [{}])


async def test_followed_hints_cause_no_new_search_for_the_others(site, monkeypatch):
    allocate = create_autospec(rooms.allocate_uses, side_effect=rooms.allocate_uses)
    monkeypatch.setattr(rooms, "allocate_uses", allocate)
    site.server.delete("nodes", "b")
    for name in ("one", "two", "three"):
        await site.queue(name, share(25, 32))

    for name in ("two", "one"):
        await site.bind(name, "a", percent=32)

    assert (await site.hint("three"), allocate.call_count) == ("a", 3)


async def test_at_most_four_writes_wait_for_the_api_server(site):
    await site.add_node("c", gpus=8)
    site.server.failures["patch pods"] = 503
    for number in range(8):
        await site.queue(f"pod-{number}")
    assert site.server.requests.count("patch pods") == 4

    site.server.failures.clear()
    await site.bench.time.advance(2)

    assert all([await site.hint(f"pod-{number}") for number in range(8)])


async def test_bug_in_the_hints_does_not_stop_the_webhook(site, monkeypatch):
    with monkeypatch.context() as patch, capture_logs() as logs:
        patch.setattr(planner.Planner, "step", lambda *_: 1 / 0)
        assert await site.queue("pod") == ""

    await site.bench.time.advance(61)

    assert [log["event"] for log in logs] == ["node hints failed, and restart in a minute"]
    assert await site.hint("pod") == "a"
