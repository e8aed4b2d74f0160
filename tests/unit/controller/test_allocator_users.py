"""Placeholders, preemption, node hints and `why` agree on whether random claims fit on an idle node."""

import random
from collections import Counter

import pytest

from vgpu_kube.requests.asked import selectors_of
from vgpu_kube.requests.hardware import Hardware
from vgpu_kube.requests.sizes import Catalog
from vgpu_kube.scheduling.claims import read_claim
from vgpu_kube.scheduling.devices import read_devices
from vgpu_testkit.autoscaling import world as autoscaling
from vgpu_testkit.dra.values import h100
from vgpu_testkit.kubectl.documents import CLASSES
from vgpu_testkit.kubectl.scheduling import ATTRIBUTES, claim_for, published, request, snapshot_of, verdict
from vgpu_testkit.preemption import world as preemption
from vgpu_webhook.packing.hints.policy.rooms import DeviceDemand, NodeCapacity

_GPUS = (h100(0), h100(1))
_SLICES = published("a", *_GPUS)
_SELECTORS = (f"{ATTRIBUTES}.minor == 1", f"{ATTRIBUTES}.productName == 'NVIDIA L4'", f"{ATTRIBUTES}.architecture == 'Hopper'")
_ATTRIBUTES = ("manager.nvidia.com/uuid", "manager.nvidia.com/productName", "resource.kubernetes.io/pcieRoot")
_CASES = 40


def _request(rng):
    selectors, count = [rng.choice(_SELECTORS)] if rng.random() < 0.2 else [], rng.choice((1, 1, 1, 1, 1, 2, 2, 3))
    if rng.random() < 0.25:
        return request("gpu-manager", *selectors, count=count, capacity={"requests": {"memory": rng.choice(("8Gi", "80Gi"))}})
    sizes = {"memory": rng.choice(("100Mi", "8Gi", "39Gi", "40Gi", "81400Mi", "80Gi")), "cores": rng.choice(("10", "50", "60"))}
    return request("vgpu-manager", *selectors, count=count, capacity={"requests": sizes})


def _claim(rng):
    """Returns the requests and the constraints."""
    requests = [[_request(rng), _request(rng)] if rng.random() < 0.15 else _request(rng) for _ in range(rng.choice((1, 2, 2, 3)))]
    constraint = {rng.choice(("matchAttribute", "distinctAttribute")): rng.choice(_ATTRIBUTES)}
    return requests, [constraint] if rng.random() < 0.5 else []


def _gets_another_node(requests, constraints):
    world = autoscaling.World(gib=0)
    world.add_pool("p5.4xlarge")
    world.remove_node(world.launch("p5.4xlarge", gpus=_GPUS))
    world.add(*requests, constraints=constraints)
    assert bool(world.gpus()) != bool(world.denials())
    return bool(world.gpus())


def _preempts(requests, constraints):
    world = preemption.World("a", gpus=2)
    for gpu in range(2):
        world.run(f"low-{gpu}", "a", gpu=gpu)
    world.wait("new", *requests)
    world.put_claim(claim_for(*requests, constraints=constraints, name="new"))
    return any(entry.startswith("delete") for entry in world.advance(10, every_s=1))


def _gets_hint(requests, constraints):
    """Returns None for a claim that never gets a hint."""
    spec, classes = claim_for(*requests, constraints=constraints)["spec"], {entry["metadata"]["name"]: entry for entry in CLASSES}
    selectors = {name: selectors_of(device_class["spec"]) for name, device_class in classes.items()}
    demand = DeviceDemand([read_claim(spec, Catalog(classes.get, Hardware()).read_requests(spec), selectors)])
    node = {"metadata": {"name": "a"}}
    room = NodeCapacity(name="a", node=node, devices=read_devices(_SLICES)["a"], uses=(), allocatable={}, free={}, repels=())
    return demand.choose([room], {}, {"spec": {}, "labels": {}}, lambda _: True) is not None if demand.is_supported else None


@pytest.mark.parametrize("seed", range(3))
def test_all_users_of_the_allocator_agree(seed):
    rng, seen = random.Random(seed), Counter()
    for _ in range(_CASES):
        requests, constraints = _claim(rng)

        fits = verdict(snapshot_of(_SLICES), claim_for(*requests, constraints=constraints)).fits
        hint = _gets_hint(requests, constraints)
        others = _gets_another_node(requests, constraints), _preempts(requests, constraints), fits if hint is None else hint

        assert others == (fits, fits, fits), (requests, constraints)
        seen[fits, hint is not None] += 1
    assert seen.keys() == {(True, True), (True, False), (False, True), (False, False)}
