"""What preemption remembers of objects that come and go."""

import pytest

from vgpu_testkit.kubectl.scheduling import share
from vgpu_testkit.preemption.world import WHOLE, World


def test_slices_of_a_node_count_again_when_it_is_recreated():
    world = World("a", "b")
    world.run("cheap", "a")
    world.remove_node("b")
    world.add_node("b", gpus=0)  # publishes nothing
    world.wait("new", WHOLE)
    world.wait("second", WHOLE, priority=50)

    assert world.advance() == ["hold a for second", "delete cheap"]


def _recreate(world, node):
    world.unpublish(node)
    world.remove_node(node)
    world.add_node(node)


def test_claims_of_a_node_count_again_when_it_is_recreated():
    world = World("a", "b")
    world.run("cheap", "a")
    world.allocate("kept", "b", users=())
    _recreate(world, "b")
    world.wait("new", WHOLE)

    assert world.advance() == ["hold a for new", "delete cheap"]


def test_pods_of_a_node_count_again_when_it_is_recreated():
    world = World("a", "b")
    world.run("cheap", "a")
    world.run_without_gpu("busy", "b", priority=200, cpu=16)
    _recreate(world, "b")
    world.wait("new", WHOLE)

    assert world.advance() == ["hold a for new", "delete cheap"]


def test_pod_preempts_after_the_scheduler_has_withdrawn_its_allocation(two_nodes):
    two_nodes.wait("new", share(40, 10))
    pending = two_nodes.claims["new"]
    for _ in range(2):  # an update of the claim must not count twice
        two_nodes.allocate("new", "b", 1)
    assert two_nodes.advance() == []

    two_nodes.put_claim(pending)

    assert two_nodes.advance() == ["hold a for new", "delete cheap"]


def test_only_the_last_32_nodes_that_gained_room_are_searched_again():
    world = World(*(f"n{number}" for number in range(32)))
    world.run("cheap", "n0")
    world.remove("cheap")
    world.add_node("last")

    assert list(world.inventory.freed) == [*(f"n{number}" for number in range(2, 32)), "n0", "last"]


def test_nothing_remains_of_deleted_objects():
    world = World("a")
    world.run("cheap", "a")
    world.undeletable.add("cheap")
    world.wait("new", WHOLE)
    assert world.advance(4)[:3] == ["hold a for new", "denied cheap", "release a"]

    world.remove("cheap", "new")
    world.remove_node("a")
    world.unpublish("a")
    world.advance(20, every_s=10)

    inventory, planner = world.inventory, world.planner
    assert (inventory.nodes, inventory.freed, inventory.pods, inventory.waiting) == ({}, {}, {}, {})
    assert (inventory._reserved, inventory.claims._by_namespace, list(inventory.hardware.devices_of("a"))) == ({}, {}, [])
    assert inventory._message_ages == {}
    assert (planner._progress, planner._protected, planner._held._attempts, planner._held._closed._accounts) == (
        {},
        set(),
        {},
        {},
    )


@pytest.mark.parametrize(("selector", "tainted"), [({"pool": "a"}, ["a"]), ({"device": "vgpu-0"}, ["a", "b"])])
def test_taint_rule_comes_and_goes_on_its_nodes_and_the_others_are_not_parsed_again(selector, tainted):
    inventory = World("a", "b").inventory
    rule = {"spec": {"deviceSelector": selector, "taint": {"key": "x", "effect": "NoSchedule"}}}

    def devices():
        return {name: inventory.devices(node) for name, node in inventory.nodes.items()}

    before = devices()
    inventory.note_taint_rule(("", "drain"), None, rule)
    during = devices()
    inventory.note_taint_rule(("", "drain"), rule, None)

    assert [name for name in "ab" if any(device.taints for device in during[name])] == tainted
    assert [name for name in "ab" if during[name] is not before[name]] == tainted
    assert [device for found in devices().values() for device in found if device.taints] == []
