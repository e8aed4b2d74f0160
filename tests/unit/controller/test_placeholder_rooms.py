"""Which placeholders remain while the scheduler fills new nodes."""

import pytest

from vgpu_testkit.autoscaling.world import GPU_TAINT, POOL, STARTUP, TYPE, WHOLE, World
from vgpu_testkit.kubectl.scheduling import share

SERVING = STARTUP | {"effect": "PreferNoSchedule"}
TOLERANT = {"tolerations": [{"key": "nvidia.com/gpu", "operator": "Exists"}]}


@pytest.fixture
def world():
    """The manual's pool, with one instance type."""
    with_pool = World()
    with_pool.add_pool("p5.4xlarge", taints=[GPU_TAINT, STARTUP])
    return with_pool


def _fillers(world, after_s=5):
    plan = world.plan(after_s)
    return [placeholder for name, placeholder in plan.placeholders.items() if name in plan.fillers]


def test_pool_that_gains_a_node_every_30_seconds_keeps_a_placeholder_for_each_other_share(world):
    pods = [world.add(share(60, 10), **TOLERANT) for _ in range(6)]
    assert len(world.choices()) == 6
    counts = []

    for pod in pods:
        node = world.launch("p5.4xlarge")
        counts.append(len(world.choices(0)))
        world.bind(pod, node, gib=60)
        counts.append(len(world.choices(30)))

    assert counts == [5, 5, 4, 4, 3, 3, 2, 2, 1, 1, 0, 0]


@pytest.mark.parametrize(("fields", "expected"), [({"cpu": 5}, 2), ({"memory": "30Gi"}, 3), ({}, 0)])
def test_room_of_a_new_node_ends_with_its_cpu_and_memory_also_after_its_pods_are_bound(fields, expected):
    world = World()
    pods = [world.add(share(8, 10), **{"cpu": 1, **fields}) for _ in range(5)]
    world.add_node("new")
    assert len(world.requests()) == expected

    for pod in pods[:2]:
        world.bind(pod, "new")

    assert len(world.requests(30)) == expected


def test_room_goes_to_the_highest_priority_whatever_nodes_the_pods_select():
    world = World()
    world.add(WHOLE, cpu=1)
    world.add(WHOLE, cpu=2, priority=10, nodeSelector={"pool": "a"})

    world.add_node("new", gpus=1, labels={"pool": "a", POOL: "gpus"})

    assert world.requests() == [{"cpu": "1", "nvidia.com/gpu": "1"}]


def test_all_placeholders_pause_while_a_node_without_the_startup_taint_has_not_published_its_gpus():
    world = World()
    world.add(WHOLE, count=3)
    assert world.gpus() == [1, 1, 1]

    world.add_node("new", gpus=0)

    assert world.gpus() == []


def test_filler_takes_the_gpus_of_a_full_node_before_any_placeholder_until_karpenter_initializes_the_node(world):
    node = world.launch("p5.4xlarge", GPU_TAINT, SERVING)
    world.bind(world.add(WHOLE), node, gib=79)
    for cpu in (1, 2, 17):
        world.add(WHOLE, cpu=cpu, **TOLERANT)

    filler, *others = world.plan().placeholders.values()

    assert (filler["resources"]["requests"], len(others)) == ({"cpu": "2.001", "nvidia.com/gpu": "1"}, 3)
    assert filler["spec"] == {"nodeSelector": {POOL: "gpus", TYPE: "p5.4xlarge"}, **TOLERANT}
    world.nodes[node]["spec"]["taints"] = [GPU_TAINT]
    assert _fillers(world, 0) == []


@pytest.mark.parametrize(
    ("of_pool", "of_node", "waited_s", "expected"),
    [
        pytest.param([STARTUP], [SERVING], 0, 1, id="control"),
        pytest.param([], [SERVING], 0, 0, id="a filler could launch a node"),
        pytest.param([STARTUP], [STARTUP, SERVING], 0, 0, id="the node still starts"),
        pytest.param([STARTUP], [SERVING], 45, 0, id="no pod has just arrived"),
    ],
)
def test_filler_exists_only_where_it_is_safe_and_needed(of_pool, of_node, waited_s, expected):
    world = World()
    world.add_pool("p5.4xlarge", taints=of_pool)
    world.add(WHOLE, count=2)
    world.plan(waited_s)

    world.launch("p5.4xlarge", *of_node)

    assert len(_fillers(world)) == expected
    assert world.choices(0)


@pytest.mark.parametrize(("waiting", "expected"), [(16, 0), (17, 1)])
def test_no_filler_exists_while_the_starting_nodes_have_gpus_for_all_placeholders(waiting, expected):
    world = World()
    world.add_pool("p5.48xlarge", taints=[STARTUP])
    world.add(WHOLE, count=waiting)

    world.launch("p5.48xlarge", SERVING)
    world.launch("p5.48xlarge", STARTUP, SERVING)

    assert (len(_fillers(world)), len(world.choices())) == (expected, waiting - 8)


def test_placeholders_for_other_nodes_cause_no_filler(world):
    world.add(WHOLE, nodeSelector={"team": "a"}, **TOLERANT)

    world.launch("p5.4xlarge", GPU_TAINT, SERVING)

    assert (_fillers(world), world.gpus()) == ([], [1])
