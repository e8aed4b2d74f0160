"""Which instance types the placeholders let Karpenter launch."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest

from vgpu_controller.placeholders.policy.fitting import describe_idle
from vgpu_controller.placeholders.policy.node_pools import read_node_pool
from vgpu_controller.placeholders.policy.node_types import NodeType, TypeName, decode_types, encode_types
from vgpu_dra.settings import DeviceKind, PublishSettings, Ratios
from vgpu_kube.cluster.kept import keep_slice
from vgpu_state.errors import MalformedInput
from vgpu_state.units import GIB
from vgpu_testkit.autoscaling.world import GPU_TAINT, ON_A100, OURS, SAME, TYPE, WHOLE, World
from vgpu_testkit.dra.values import h100
from vgpu_testkit.kubectl.scheduling import ATTRIBUTES, l4, published, request, share
from vgpu_testkit.messages import Mentions

SMALL, LARGE = ("gpus", "g6.4xlarge"), ("gpus", "p5.4xlarge")
ON_H100 = share(8, 10, f"{ATTRIBUTES}.architecture == 'Hopper'", f"{ATTRIBUTES}.productName != 'NVIDIA L4'")
DAY_S = 24 * 3600
REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"


@pytest.fixture
def world():
    """A pool with an L4 and an H100 type."""
    mixed = World()
    mixed.add_pool("g6.4xlarge", "p5.4xlarge")
    return mixed


def _has_run(world, *instance_types, **fields):
    """Launches a node of each type, and removes it again."""
    for instance_type in instance_types:
        world.remove_node(world.launch(instance_type, **fields))
    world.plan(1)


def _run_for_a_day(world):
    """Launches what the placeholders request, and removes each node again. The controller restarts each time."""
    for _ in range(48):
        for pool, instance_type in world.choices(1800):
            _has_run(world, instance_type, pool=pool)
        world.restart()
    return world.launches


@pytest.mark.parametrize("gib", [80, 0])
@pytest.mark.parametrize("wanted", [share(39, 10), ON_H100, request("gpu-manager", capacity={"requests": {"memory": "30Gi"}})])
def test_pod_gets_the_type_that_it_needs_after_one_node_in_vain(wanted, gib):
    world = World(gib=gib)
    world.add_pool("g6.4xlarge", "p5.4xlarge")
    world.add(wanted)
    assert world.choices() == [SMALL]

    world.launch("g6.4xlarge")

    assert world.choices(1) == [LARGE]
    assert world.denials() == {"pod-0000": Mentions("only other instance types", "not fit on g6.4xlarge", "if none comes")}


def test_type_is_remembered_for_later_pods_after_its_node_has_gone_and_the_controller_has_restarted(world):
    _has_run(world, "g6.4xlarge", "p5.4xlarge")
    world.restart()

    world.add(share(39, 10))
    world.add(share(8, 10))

    assert (world.choices(), world.denials()) == ([LARGE, SMALL], {})


def test_burst_tries_an_unknown_gpu_model_with_one_node_and_then_gets_all_its_nodes(world):
    world.add(share(60, 10), count=4)
    assert world.choices() == [SMALL]

    world.launch("g6.4xlarge")

    assert world.choices(1) == [LARGE] * 4


def test_burst_gets_the_model_that_is_known_to_fit_except_for_one_node(world):
    _has_run(world, "p5.4xlarge")

    world.add(share(60, 10), count=3)

    assert world.choices() == [SMALL, LARGE, LARGE]


def test_all_sizes_of_a_model_that_is_known_to_fit_are_allowed():
    world = World()
    world.add_pool("g6.4xlarge", "p5.4xlarge", "p5.48xlarge")
    _has_run(world, "p5.4xlarge")

    world.add(WHOLE, count=2)

    (_, proven) = world.plan().placeholders.values()
    (term,) = proven["spec"]["affinity"]["nodeAffinity"][REQUIRED]["nodeSelectorTerms"]
    assert term["matchExpressions"][1] == {"key": TYPE, "operator": "In", "values": ["p5.48xlarge", "p5.4xlarge"]}


_FAMILY = {"key": "karpenter.k8s.aws/instance-family", "operator": "In", "values": ["p5"]}


@pytest.mark.parametrize(
    ("instance_types", "requirements", "selector", "expected"),
    [
        (("p5.4xlarge", "p5.48xlarge"), (), {}, 3),
        ((), (_FAMILY,), {}, 3),
        (("g6.4xlarge", "p5.4xlarge"), (), {TYPE: "p5.4xlarge"}, 3),
        ((), (), {TYPE: "p5.4xlarge"}, 3),
        ((), (_FAMILY | {"values": ["g6", "p5"]},), {}, 1),
        ((), (), {}, 1),
    ],
)
def test_first_burst_gets_all_its_nodes_at_once_only_if_they_have_one_gpu_model(instance_types, requirements, selector, expected):
    world = World()
    world.add_pool(*instance_types, requirements=requirements)

    world.add(share(60, 10), count=3, nodeSelector=selector)

    assert len(world.gpus()) == expected


@pytest.mark.parametrize(
    "other", [{"labels": {}}, {"labels": OURS | {"team": "b"}}, {"taints": [{"key": "team", "effect": "NoSchedule"}]}], ids=str
)
def test_pool_that_the_pod_cannot_use_does_not_count(other):
    world = World()
    world.add_pool("p5.4xlarge", labels=OURS | {"team": "a"})
    world.add_pool("g6.4xlarge", name="other", **{"labels": OURS | {"team": "a"}, **other})

    world.add(share(60, 10), count=3, nodeSelector={"team": "a"})

    assert len(world.gpus()) == 3


def test_second_pool_with_the_same_labels_and_type_is_tried_because_its_configuration_may_differ():
    world = World()
    world.add_pool("p5.4xlarge", name="training", settings=PublishSettings(kind=DeviceKind.GPU))
    world.add_pool("p5.4xlarge", name="notebooks")
    world.add(share(8, 10))

    world.launch("p5.4xlarge", pool="training")

    assert world.choices() == [("notebooks", "p5.4xlarge")]
    assert world.denials() == {"pod-0000": Mentions("such a node publishes no shares")}


def test_exclusion_is_added_to_each_term_of_the_pods_own_affinity(world):
    _has_run(world, "g6.4xlarge")
    zones = [{"matchExpressions": [{"key": "zone", "operator": "In", "values": [zone]}]} for zone in "ab"]

    world.add(share(39, 10), affinity={"nodeAffinity": {REQUIRED: {"nodeSelectorTerms": zones}}})

    (placeholder,) = world.plan().placeholders.values()
    terms = placeholder["spec"]["affinity"]["nodeAffinity"][REQUIRED]["nodeSelectorTerms"]
    assert [[f"{rule['operator']} {rule['values'][0]}" for rule in term["matchExpressions"]] for term in terms] == [
        ["In a", "In gpus", "NotIn g6.4xlarge"],
        ["In a", "NotIn gpus"],
        ["In b", "In gpus", "NotIn g6.4xlarge"],
        ["In b", "NotIn gpus"],
    ]


_TOO_LARGE = "a GPU there has 81079Mi"


@pytest.mark.parametrize(
    ("wanted", "constraints", "cause"),
    [
        ([share(100, 10)], (), f"request r0 needs memory: 100Gi, cores: 10, but {_TOO_LARGE} and 100 cores"),
        ([request("gpu-manager", capacity={"requests": {"memory": "100Gi"}})], (), "a GPU there has 81559Mi;"),
        ([share(50, 10)] * 2, SAME, "its requests together do not fit on 1 GPU of 81079Mi"),
        ([share(8, 10), ON_A100], (), "the selectors of request r1 match no NVIDIA H100 80GB HBM3"),
        ([share(8, 10, f"{ATTRIBUTES}.uuid == '{h100(0).uuid.lower()}'")], (), "the selectors of request r0 match no"),
        ([share(8, 10)], [{"matchAttribute": "example.com/rack"}], "with matchAttribute example.com/rack, its requests do not"),
    ],
)
def test_pod_that_fits_nowhere_costs_one_node_of_each_type_in_a_day_and_learns_the_cause(wanted, constraints, cause):
    world = World(gib=0)
    world.add_pool("g6.4xlarge", "p5.4xlarge")
    world.add(*wanted, constraints=constraints)

    assert _run_for_a_day(world) == ["g6.4xlarge", "p5.4xlarge"]
    assert world.gpus() == []
    assert world.denials() == {"pod-0000": Mentions("no further node", "does not fit on g6.4xlarge, p5.4xlarge; on p5", cause)}


def test_two_shares_that_must_be_on_one_gpu_do_not_fit_on_a_node_with_eight():
    world = World(gib=0)
    world.add_pool("p5.48xlarge")
    world.add(share(50, 10), share(50, 10), constraints=SAME)

    assert _run_for_a_day(world) == ["p5.48xlarge"]
    assert world.denials() == {
        "pod-0000": Mentions("with matchAttribute manager.nvidia.com/uuid", "not fit on 8 GPUs of 81079Mi")
    }


def test_pod_gets_no_further_node_after_five_types_in_vain_but_the_next_pod_goes_on():
    world = World()
    world.add_pool(*(f"g{number}.xlarge" for number in range(9)))
    world.add(share(39, 10))

    for number in range(5):
        assert world.choices() == [("gpus", f"g{number}.xlarge")]
        _has_run(world, f"g{number}.xlarge", gpus=[l4(0)])

    assert (world.choices(), world.denials()) == ([], {"pod-0000": Mentions("no further node")})
    world.add(share(39, 10))
    assert world.choices() == [("gpus", "g5.xlarge")]


def test_known_type_overrides_a_setting_that_is_too_small_or_too_large():
    world = World()
    world.add_pool("p5.4xlarge", settings=PublishSettings(ratios=Ratios(memory_percent=150)))
    _has_run(world, "p5.4xlarge")

    world.add(share(100, 10))
    world.add(share(60, 10), count=2)

    assert (world.gpus(), world.denials()) == ([1, 1, 1], {})


def test_type_is_tried_again_for_a_new_pod_once_it_has_not_run_for_a_week(world):
    _has_run(world, "g6.4xlarge")
    world.add(share(39, 10))
    assert world.choices(8 * DAY_S) == [LARGE]

    world.pods.clear()
    world.add(share(39, 10))

    assert world.choices() == [SMALL]


def test_type_stays_known_while_its_node_runs(world):
    world.launch("g6.4xlarge")
    for _ in range(8):
        world.plan(DAY_S)
    world.remove_node("node-0")

    world.add(share(39, 10))

    assert world.choices() == [LARGE]


def test_newest_node_of_a_type_counts_even_after_it_has_gone(world):
    world.launch("g6.4xlarge", gpus=[replace(l4(0), memory_bytes=48 * GIB)])
    world.plan(60)
    _has_run(world, "g6.4xlarge")

    world.add(share(39, 10), cpu=17)

    assert world.choices(45) == [LARGE]


def test_node_that_has_lost_a_gpu_does_not_exclude_its_type():
    world = World()
    world.add_pool("p5.48xlarge")
    _has_run(world, "p5.48xlarge")
    _has_run(world, "p5.48xlarge", gpus=list(map(h100, range(7))))

    world.add(request("gpu-manager", count=8))

    assert (world.gpus(), world.denials()) == ([8], {})


def test_pod_that_does_not_tolerate_the_gpu_taint_gets_no_node_although_its_placeholder_might():
    world = World()
    world.add_pool("p5.4xlarge", taints=[GPU_TAINT])
    world.add(WHOLE)
    world.add(WHOLE, tolerations=[{"key": "nvidia.com/gpu", "operator": "Exists"}])
    assert world.gpus() == [1]
    assert world.denials() == {"pod-0000": Mentions("does not tolerate the taint nvidia.com/gpu of the NodePool gpus")}

    world.add_pool("p5.4xlarge", name="untainted")

    assert (world.choices(), world.denials()) == ([("untainted", "p5.4xlarge"), LARGE], {})


def test_types_are_excluded_while_the_node_pools_cannot_be_read(world):
    _has_run(world, "g6.4xlarge")
    pool = world.pools.pop("gpus")
    world.add(share(39, 10))

    (placeholder,) = world.plan().placeholders.values()

    assert list(world.offer(placeholder, [pool])) == [LARGE]


@pytest.mark.parametrize("pool", [{"spec": {"replicas": 0}}, {"metadata": {"name": "a", "deletionTimestamp": "2026-01-01"}}])
def test_static_or_deleted_pool_launches_no_node_for_a_pod(pool):
    assert read_node_pool({"metadata": {"name": "a"}, "spec": {}, **pool}) is None


def test_incomplete_pool_of_slices_describes_no_type():
    counters, devices = (keep_slice(document).text for document in published("a", h100(0)))

    assert (describe_idle((devices,)), "new-gpu-0" in describe_idle((counters, devices))) == (None, True)


def test_types_that_have_not_run_for_longest_are_not_stored_if_the_config_map_would_overflow():
    gpus = describe_idle(tuple(keep_slice(document).text for document in published("a", *map(h100, range(8)))))
    start = datetime(2026, 1, 1, tzinfo=UTC)
    types = {
        TypeName("gpus", str(number)): NodeType(gpus=gpus, created=start, learned=start, seen=start + timedelta(hours=number))
        for number in range(100)
    }

    text = encode_types(types)

    stored = sorted(int(name.instance_type) for name in decode_types(text))
    assert (len(text) < 600_000, stored[-1], stored[-1] - stored[0] + 1) == (True, 99, len(stored))


_TIMES = ", ".join(f'"{name}": "2026-01-01T00:00:00+00:00"' for name in ("created", "learned", "seen"))


@pytest.mark.parametrize(
    "text",
    [
        "",
        '{"schema": 2, "types": []}',
        '{"schema": 1, "types": [{}]}',
        f'{{"schema": 1, "types": [{{"pool": "a", "instanceType": "b", {_TIMES}, "gpus": {{"devices": [{{}}]}}}}]}}',
    ],
)
def test_malformed_types_are_rejected(text):
    with pytest.raises(MalformedInput, match="the stored instance types are malformed"):
        decode_types(text)
