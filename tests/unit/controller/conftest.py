"""Clusters for the tests of preemption."""

import pytest

from vgpu_testkit.preemption.world import World


@pytest.fixture
def two_nodes():
    """Node a is the cheaper one."""
    world = World("a", "b")
    world.run("cheap", "a", 70)
    world.run("costly", "b", 70, priority=10)
    return world


@pytest.fixture
def four_gpus():
    """Node a is the cheaper one, and each node's GPU 0."""
    world = World("a", "b", gpus=2)
    for priority, name in enumerate(("a0", "a1", "b0", "b1")):
        world.run(name, name[0], gpu=int(name[1]), priority=priority)
    return world
