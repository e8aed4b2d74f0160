"""A pod preempts only for selectors that the controller can evaluate, and its Event says so if it cannot."""

import pytest

from vgpu_kube.cluster.kept import keep_class
from vgpu_kube.scheduling import allocator
from vgpu_testkit.kubectl.scheduling import ATTRIBUTES, request, share
from vgpu_testkit.preemption.world import NO_VICTIMS, World

PREEMPTS = ["hold a for new", "delete low"]
MEMORY = "device.capacity['manager.nvidia.com'].memory"
FIND = f"{ATTRIBUTES}.productName.find('H[0-9]+') == 'H100'"
CANNOT = "new: the controller cannot evaluate a selector of request r0 or of its DeviceClass: "
NO_FIND = f"{CANNOT}its use of `find` is not supported"


@pytest.fixture
def world():
    world = World("a")
    world.run("low", "a", 70)
    return world


@pytest.mark.parametrize(
    ("selector", "expected"),
    [
        (f"{ATTRIBUTES}.architecture.includes('Hopper')", PREEMPTS),
        (f"{ATTRIBUTES}.architecture.includes('Ampere')", [NO_VICTIMS]),
        (f"{MEMORY}.asInteger() > 40000000000", PREEMPTS),
        (f"{MEMORY}.asApproximateFloat() > 4e10", PREEMPTS),
        (f"{ATTRIBUTES}.cudaComputeCapability.isGreaterThan(semver('8.0', true))", PREEMPTS),
        (FIND, [NO_FIND]),
        (
            f"['H100', 'H200'].exists(model, {ATTRIBUTES}.productName.matches(model))",
            [f"{CANNOT}it has several loops, or a loop and `matches` or `split`"],
        ),
    ],
)
def test_pod_preempts_only_for_a_selector_that_is_known_to_match(world, selector, expected):
    world.wait("new", share(40, 10, selector))

    assert world.advance() == expected


def test_selector_of_a_device_class_is_reported_until_it_is_corrected(world):
    def put_class(selector):
        selectors = [{"cel": {"expression": text}} for text in (f"{ATTRIBUTES}.type == 'vgpu'", selector)]
        spec = {"selectors": [{"cel": {"expression": "device.driver == 'manager.nvidia.com'"}}, *selectors]}
        world.put(world.inventory.classes.note, keep_class, {"metadata": {"name": "h100"}, "spec": spec})

    put_class(FIND)
    world.wait("new", request("h100", capacity={"requests": {"memory": "40Gi", "cores": "10"}}))
    assert world.advance() == [NO_FIND]

    put_class(f"{ATTRIBUTES}.productName.contains('H100')")
    assert world.advance(5) == PREEMPTS


def test_pod_preempts_for_an_alternative_that_can_be_evaluated(world):
    world.wait("new", [share(40, 10, FIND), share(40, 10)])

    assert world.advance() == PREEMPTS


def test_selector_is_not_blamed_where_no_victim_could_help(world):
    world.run_without_gpu("busy", "a", priority=100, cpu=15)
    world.wait("new", share(40, 10, FIND), cpu=8)

    assert world.advance() == [NO_VICTIMS]


def test_search_that_gives_up_is_not_reported_as_a_lack_of_room(world, monkeypatch):
    monkeypatch.setattr(allocator, "_MAX_STEPS", 0)
    world.wait("new", share(40, 10))

    assert world.advance() == [
        "new: the controller cannot predict the scheduler: its requests have too many combinations of devices"
    ]
