"""How long a node is held, and for which pods, in a cluster without DeviceTaintRules."""

import pytest

from vgpu_kube.budgets import read_unscheduled_pod
from vgpu_kube.scheduling import holds
from vgpu_testkit.kubectl.scheduling import ATTRIBUTES, request, share
from vgpu_testkit.preemption.decisions import reject
from vgpu_testkit.preemption.world import NO_VICTIMS, WHOLE, World


@pytest.fixture
def world():
    """The pod `new` has preempted `old`, which has a grace period of 30 s."""
    world = World("a")
    world.run("old", "a", 70)
    world.wait("new", share(40, 10))
    assert world.advance() == ["hold a for new", "delete old"]
    return world


def _forged(world):
    return [{"key": holds.KEY, "value": world.inventory.holds["a"]["value"]}]


def test_hold_lasts_until_the_pod_is_bound_also_across_a_restart(world):
    world.restart()
    assert world.advance(29) == []
    world.remove("old")
    assert world.advance(20) == []

    world.run("new", "a", 40, priority=100)

    assert world.advance() == ["release a"]


def test_pod_that_also_lacks_cpu_tolerates_the_hold_only_when_its_gpu_is_free():
    world = World("a")
    world.run("old", "a", terminationGracePeriodSeconds=100)
    world.run_without_gpu("busy", "a", cpu=14)
    world.wait("new", WHOLE, cpu=8)
    assert world.advance(100) == ["hold a for new", "delete old"]

    world.remove("old")

    assert world.advance(10) == ["hold a for new"]
    assert [toleration["effect"] for toleration in holds.tolerations(world.pods["new"])] == ["PreferNoSchedule", "NoSchedule"]
    assert holds.attempts(world.pods["new"]) == ("hold-0",)


def test_tolerations_of_a_preemption_do_not_defer_the_claims_of_a_pod(world):
    pod = world.pods["new"]

    gated = [read_unscheduled_pod({**pod, "metadata": {"uid": "", "generation": number}}).was_gated for number in (2, 3)]

    assert gated == [False, True]


def test_hold_ends_with_its_pod(world):
    world.remove("new")

    assert world.advance() == ["release a"]


def test_hold_ends_if_the_pod_does_not_take_its_room_whatever_else_terminates(world):
    world.remove("old")
    world.run_without_gpu("unrelated", "a", terminationGracePeriodSeconds=3600)
    world.terminate("unrelated")

    assert world.advance(25) == []
    assert world.advance(2) == [
        "new: attempt 1 failed: the scheduler did not bind it to the free room. It retries in 5 s",
        "release a",
    ]


def test_hold_survives_a_moment_in_which_the_room_seems_taken(world):
    world.remove("old")
    world.advance(10)
    world.run("stale", "a", 70)
    assert world.advance() == []

    world.remove("stale")

    assert world.advance(10) == []
    assert list(world.inventory.holds) == ["a"]


def test_hold_ends_if_its_victim_is_stuck(world):
    assert world.advance(48) == []
    assert world.advance(10) == [
        "new: attempt 1 failed: the room did not become free, or another pod took it. It retries in 5 s",
        "release a",
        "new: it needs the room of a pod that is stuck in Terminating on node a; check its finalizers, and that node's kubelet",
    ]


def test_hold_ends_after_five_minutes_and_returns_for_the_end_of_a_long_grace_period():
    world = World("a")
    world.run("old", "a", terminationGracePeriodSeconds=3600)
    world.wait("new", WHOLE)

    assert world.advance(299, every_s=20) + world.advance() == ["hold a for new", "delete old"]
    assert world.advance(1) == ["release a", "new: it waits for pods that are already terminating"]
    assert world.advance(1200, every_s=100) == []
    assert world.advance(2000, every_s=100) == ["new: it waits for pods that are already terminating"]  # the first Event expires
    assert world.advance(100, every_s=10) == ["hold a for new"]


def test_hold_stays_while_a_process_outlives_the_victim(world):
    world.remove("old")
    world.publish("a", tainted=[0])
    assert world.advance(10) == []
    world.publish("a")
    assert world.advance(10) == []

    assert list(world.inventory.holds) == ["a"]


def test_replacements_that_tolerate_every_taint_are_preempted_at_doubling_intervals(world):
    deleted_s = []
    for second in range(200):
        world.remove(*(name for name, pod in list(world.pods.items()) if "deletionTimestamp" in pod["metadata"]))
        if list(world.pods) == ["new"]:
            world.run(f"r{second}", "a", 70, tolerations=[{"operator": "Exists"}])
        deleted_s += [second for entry in world.advance(1, every_s=1) if entry.startswith("delete")]

    assert deleted_s == [8, 22, 46, 90, 174]
    assert world.inventory.holds == {}


def test_pod_that_terminating_pods_make_room_for_takes_no_hold():
    world = World("a", "b")
    world.run("low", "a")
    world.run("leaving", "b", priority=500)
    world.terminate("leaving")
    world.wait("new", WHOLE)
    world.wait("second", WHOLE, priority=50)

    assert world.advance(10) == ["new: it waits for pods that are already terminating", "hold a for second", "delete low"]


def test_burst_shares_one_hold_and_preempts_no_more_than_it_needs():
    world = World("a", gpus=3)
    for gpu in range(3):
        world.run(f"p{gpu}", "a", gpu=gpu, priority=gpu)
    for name in ("n1", "n2", "n3"):
        world.wait(name, share(35, 10))

    assert world.advance(10) == ["hold a for n1", "hold a for n2", "hold a for n3", "delete p0", "delete p1"]


def test_replicas_that_repel_each_other_preempt_on_different_nodes():
    world = World("a", "b", gpus=2)
    for node, gpu in (("a", 0), ("a", 1), ("b", 0), ("b", 1)):
        world.run(f"{node}{gpu}", node, gpu=gpu, priority=gpu + (10 if node == "b" else 0))
    term = {"topologyKey": "host", "labelSelector": {"matchLabels": {"app": "server"}}}
    affinity = {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}}
    for name in ("n1", "n2"):
        world.wait(name, WHOLE, labels={"app": "server"}, affinity=affinity)

    assert world.advance(10) == ["hold a for n1", "hold b for n2", "delete a0", "delete b0"]


def test_pod_of_higher_priority_takes_the_freed_room_and_one_of_lower_priority_does_not(world):
    world.wait("lower", share(20, 10), priority=50)
    assert world.advance() == ["lower: it waits for pods that are already terminating"]

    world.wait("higher", share(60, 10), priority=500)

    assert world.advance()[0] == "hold a for higher"


@pytest.mark.parametrize("fields", [{"priority": 0}, {"preemptionPolicy": "Never"}, {"nodeSelector": {"host": "b"}}])
def test_forged_toleration_deletes_no_pod_and_does_not_prolong_the_hold(world, fields):
    world.wait("forger", share(79, 100), tolerations=_forged(world), **fields)
    world.remove("old")
    world.run("small", "a", 5)
    world.run("new", "a", 40, priority=10 if "nodeSelector" in fields else 100)

    assert [entry for entry in world.advance(4) if not entry.startswith("forger:")] == ["release a"]


def test_endless_pods_of_high_priority_leave_the_node_open_half_of_the_time():
    world, held_s = World("a"), 0
    for number in range(120):
        world.remove(*list(world.pods))
        world.run("bait", "a")
        world.wait(f"n{number}", WHOLE)
        for _ in range(6):
            world.advance(5, every_s=5)
            held_s += 5 * bool(world.inventory.holds)

    assert 1500 < held_s < 1900


def test_victims_are_deleted_only_after_the_scheduler_has_seen_the_hold(two_nodes):
    two_nodes.wait("new", WHOLE)

    assert two_nodes.advance(0.25, every_s=0.125) == ["hold a for new"]
    assert two_nodes.advance(0.5, every_s=0.125) == ["delete cheap"]


def test_pod_that_also_lacks_cpu_is_retried_only_after_the_scheduler_has_seen_the_free_gpu():
    world = World("a")
    world.run("old", "a")
    world.run_without_gpu("busy", "a", cpu=14)
    world.wait("new", WHOLE, cpu=8)
    assert world.advance(1, every_s=0.125) == ["hold a for new", "delete old"]

    world.remove("old")

    assert (world.advance(0.25, every_s=0.125), world.advance(0.125)) == ([], ["hold a for new"])


def test_pod_that_lacks_only_cpu_tolerates_an_existing_hold_at_once():
    world = World("a", gpus=2)
    world.run("old", "a")
    world.run_without_gpu("busy", "a", cpu=14)
    world.wait("n1", share(40, 10, f"{ATTRIBUTES}.minor == 0"))
    world.wait("n2", WHOLE, cpu=8)

    assert world.advance(0.5) == ["hold a for n1", "hold a for n2"]
    assert [toleration["effect"] for toleration in holds.tolerations(world.pods["n2"])] == ["NoSchedule"]


def test_hold_stays_while_the_scheduler_binds_its_pod(world):
    world.remove("old")
    world.allocate("new", "a", 40)

    assert world.advance(10, every_s=1) == []
    assert list(world.inventory.holds) == ["a"]


def test_hold_stays_while_only_the_freed_gpu_of_several_is_tainted(four_gpus):
    four_gpus.change_pod("a1", "spec", priority=200)
    four_gpus.wait("new", WHOLE)
    assert four_gpus.advance() == ["hold a for new", "delete a0"]

    four_gpus.remove("a0")
    four_gpus.publish("a", gpus=2, tainted=[0])

    assert four_gpus.advance(10, every_s=1) == []


def test_pod_of_default_priority_keeps_its_hold_when_the_last_pod_of_lower_priority_is_gone():
    world = World("a")
    world.run("old", "a", priority=-1)
    world.wait("new", WHOLE, priority=0)
    assert world.advance() == ["hold a for new", "delete old"]

    world.remove("old")

    assert world.advance(3) == []


def test_hold_returns_for_the_victim_although_another_pod_terminates_for_longer():
    world = World("a")
    world.run("old", "a", terminationGracePeriodSeconds=1000)
    world.run_without_gpu("unrelated", "a", terminationGracePeriodSeconds=3600)
    world.terminate("unrelated")
    world.wait("new", WHOLE)
    assert world.advance(920, every_s=20)[:3] == ["hold a for new", "delete old", "release a"]

    assert world.advance(80, every_s=20) == ["hold a for new"]


def test_pod_that_has_had_three_holds_still_preempts(two_nodes):
    two_nodes.wait("new", WHOLE, tolerations=[{"key": holds.KEY, "value": value} for value in "xyz"])

    assert two_nodes.advance() == ["hold a for new", "delete cheap"]


def _held_for(seconds):
    """Returns a world in which node a has been held that long for `new`, and has a notebook on its other GPU."""
    world = World("a", "b", gpus=2)
    world.run("slow", "a", terminationGracePeriodSeconds=600)
    world.run("notebook", "a", gpu=1, priority=1, terminationGracePeriodSeconds=1)
    for gpu in range(2):
        world.run(f"costly{gpu}", "b", gpu=gpu, priority=50)
    world.wait("new", WHOLE)
    assert world.advance() + world.advance(seconds - 1, every_s=10) == ["hold a for new", "delete slow"]
    return world


@pytest.mark.parametrize(
    ("priority", "expected"),
    [(1500, ["hold a for next", "delete notebook"]), (100, ["next: it waits until the preemption of other pods is complete"])],
)
def test_resting_node_delays_no_higher_priority_and_makes_no_victim_costlier(priority, expected):
    world = _held_for(200)
    world.remove("slow")
    world.run("new", "a", priority=100)
    assert world.advance() == ["release a"]

    world.wait("next", WHOLE, priority=priority)

    assert world.advance() == expected


def test_higher_pod_that_joins_a_hold_gets_a_taint_that_the_lower_one_tolerates_only_afterwards():
    world = _held_for(200)
    world.change_pod("notebook", "spec", terminationGracePeriodSeconds=60)
    world.wait("higher", request("gpu-manager", f"{ATTRIBUTES}.minor == 1"), priority=1500)
    assert world.advance() == ["hold a for higher", "delete notebook"]
    assert [holds.attempts(world.pods[name]) for name in ("new", "higher")] == [("hold-0",), ("hold-1",)]
    assert world.advance(20) == []

    world.remove("notebook")
    world.run("higher", "a", gpu=1, priority=1500)

    assert world.advance() == ["hold a for new"]
    assert holds.attempts(world.pods["new"]) == ("hold-0", "hold-1")


def test_series_of_higher_pods_does_not_prolong_the_taint_of_a_lower_one_for_ever():
    world, is_held = World("a", gpus=2), []
    world.run("slow", "a", terminationGracePeriodSeconds=10_000)
    world.run("busy", "a", gpu=1, priority=2000)
    world.wait("new", WHOLE)
    world.advance()
    world.remove("busy")
    world.run("rest", "a", 70, gpu=1, priority=2000)
    for number in range(10):
        world.advance(100, every_s=50)
        world.wait(f"h{number}", share(5, 10), priority=1500)
        world.advance()
        world.remove(f"h{number}")
        world.advance()
        is_held.append(bool(world.inventory.holds))

    assert is_held == [True] * 2 + [False] * 8


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({"priority": 2_000_000_000}, ["hold a for cpu"]),
        ({"priority": 101}, ["hold a for cpu"]),
        ({"priority": 100}, []),
        ({"priority": 101, "nodeSelector": {"host": "b"}}, []),
    ],
)
def test_pod_without_a_gpu_is_admitted_to_a_node_that_is_held_for_a_lower_priority(world, fields, expected):
    world.wait("cpu", **fields)
    reject(world, "cpu", "1 node(s) had untolerated taint(s)")

    assert (world.advance(), world.advance(10)) == ([], expected)
    world.remove("new")
    assert world.advance() == ["release a"]


def test_hold_that_was_removed_with_its_controller_is_taken_again_at_once():
    world = _held_for(100)

    world.change_node("a", taints=[])
    world.restart()

    assert world.advance() == ["hold a for new"]


def test_another_victim_is_chosen_if_the_api_server_denies_a_deletion(four_gpus):
    four_gpus.undeletable.add("a0")
    four_gpus.wait("new", WHOLE)

    assert four_gpus.advance(2) == ["hold a for new", "denied a0", "delete a1"]


def test_pod_without_a_chance_is_retried_at_doubling_intervals(two_nodes):
    two_nodes.set_budget("1Gi")
    two_nodes.wait("new", WHOLE)
    two_nodes.advance(8)

    two_nodes.set_budget("1Ti")

    assert (two_nodes.advance(7), two_nodes.advance(0.5)) == ([], ["hold a for new"])


def test_pod_is_retried_and_told_the_new_reason_as_soon_as_the_scheduler_rejects_more_nodes(two_nodes):
    two_nodes.wait("new", WHOLE, cpu=17, rejected=0)
    assert two_nodes.advance(8) == [
        "new: the scheduler reports another obstacle than a lack of GPUs; see the Event FailedScheduling"
    ]

    two_nodes.wait("new", WHOLE, cpu=17)

    assert two_nodes.advance(0.5) == [NO_VICTIMS]
