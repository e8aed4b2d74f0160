"""Which placeholders the controller wants, and which pods it denies a node."""

from datetime import UTC, datetime, timedelta

import pytest

from vgpu_controller.config import parse_config
from vgpu_controller.placeholders.policy.attempts import Attempt, decode_attempts, encode_attempts
from vgpu_daemon.run import BadUsage
from vgpu_kube.scheduling import holds
from vgpu_state.errors import MalformedInput
from vgpu_testkit.autoscaling.world import DISTINCT, ON_A100, OURS, SAME, STARTUP, WHOLE, World
from vgpu_testkit.kubectl.scheduling import ATTRIBUTES, request, share
from vgpu_testkit.messages import Mentions


@pytest.mark.parametrize(
    ("wanted", "count", "constraints", "expected"),
    [
        ([share(20, 10)], 9, (), [1, 1, 1]),
        ([share(1, 30)], 4, (), [1, 1]),
        ([request("vgpu-manager", capacity={"requests": {"cores": "10"}})], 2, (), [1, 1]),
        ([WHOLE], 2, (), [1, 1]),
        ([request("gpu-manager", count=4)], 2, (), [4, 4]),
        ([share(30, 10, count=2)], 3, DISTINCT, [2, 2]),
        ([share(30, 10, count=2)], 3, (), [2, 2]),
        ([share(30, 10), share(30, 10)], 3, DISTINCT, [2, 2]),
        ([share(8, 10)] * 3, 1, [DISTINCT[0] | {"requests": ["r0", "r2"]}], [2]),
        ([share(8, 10)] * 2, 1, [{"matchAttribute": "manager.nvidia.com/uuid"}], [1]),
        ([share(30, 10), share(30, 10)], 3, SAME, [1, 1, 1]),
        ([share(50, 10), share(50, 10)], 1, [{"matchAttribute": "resource.kubernetes.io/numaNode"}], [2]),
        ([[share(8, 10), share(100, 10)]], 2, (), [1]),
        ([share(30, 10), share(30, 10), WHOLE], 1, (), [2]),
        ([request("vgpu-manager", capacity={"requests": {"memory": "8Gi"}})], 2, (), [1, 1]),
        ([request("gpu-manager", capacity={"requests": {"memory": "8Gi"}}), share(8, 10)], 1, (), [2]),
        ([request("gpu-manager", allocationMode="All")], 1, (), [1]),
        ([request("gpu-manager", count=32)], 1, (), [32]),
        ([request("gpu-manager", count=32), WHOLE], 1, (), []),
        ([WHOLE, request("nic")], 1, (), [1]),
        ([WHOLE, request("mig-manager")], 1, (), []),
        ([request("missing", f"{ATTRIBUTES}.type == 'gpu'", "device.driver == 'manager.nvidia.com'")], 1, (), []),
        ([[request("gpu-manager", count=4), WHOLE]], 1, (), [1]),
        ([request("mig-manager")], 1, (), []),
        ([request("missing")], 1, (), []),
        ([request("gpu-manager", adminAccess=True)], 1, (), []),
    ],
)
def test_placeholders_request_the_gpus_that_the_pods_fill(wanted, count, constraints, expected):
    world = World()
    world.add(*wanted, count=count, constraints=constraints)

    assert world.gpus() == expected


def test_smallest_pod_has_the_gpu_so_that_an_impossible_one_blocks_no_other():
    world = World()
    for cpu in (9000, 0.5, 0, 2):
        world.add(share(8, 10), cpu=cpu)

    with_gpu, *others = world.plan().placeholders.values()

    assert world.requests() == [{"nvidia.com/gpu": "1"}, {"cpu": "0.5"}, {"cpu": "2"}, {"cpu": "9000"}]
    (term,) = others[0]["spec"]["affinity"]["podAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]
    assert (term["labelSelector"]["matchLabels"], others[0]["labels"]) == (with_gpu["labels"], {})


def test_pods_share_a_gpu_only_if_they_select_the_same_nodes_of_the_driver():
    world, toleration = World(), {"key": "team", "operator": "Exists"}
    world.add(share(8, 10))
    world.add(share(8, 10), tolerations=[{"key": holds.KEY, "value": "an-earlier-hold"}])
    world.add(share(8, 10), nodeSelector={"pool": "a"}, tolerations=[toleration])
    world.add(share(8, 10), nodeSelector={"manager.nvidia.com/vgpu": "false"})

    assert [placeholder["spec"] for placeholder in world.plan().placeholders.values()] == [
        {"nodeSelector": OURS, "affinity": {}, "tolerations": []},
        {"nodeSelector": OURS | {"pool": "a"}, "affinity": {}, "tolerations": [toleration]},
    ]


def test_moving_queue_changes_only_its_last_placeholders():
    world = World()
    world.add(share(20, 10), count=101, cpu=1)
    before = world.plan().placeholders.keys()

    del world.pods["pod-0000"]

    assert len(before ^ world.plan().placeholders.keys()) == 1


def _hold(world, pod):
    world.add_node("held", {"key": holds.KEY, "value": "1", "effect": "NoSchedule"}, labels={})
    world.now += timedelta(hours=1)
    pod["spec"]["tolerations"] = [{"key": holds.KEY, "value": "1"}]


_PINNED = {"nodeSelectorTerms": [{"matchFields": [{"key": "metadata.name", "operator": "In", "values": ["a"]}]}]}
_OTHER_WAITS = {
    "gate": lambda _, pod: pod["status"]["conditions"][0].update(reason="SchedulingGated"),
    "not tried": lambda _, pod: pod["status"].clear(),
    "nominated": lambda _, pod: pod["status"].update(nominatedNodeName="a"),
    "preempting": _hold,
    "preempting with a held GPU": lambda world, pod: world.preempting.add(pod["metadata"]["uid"]),
    "deleted": lambda _, pod: pod["metadata"].update(deletionTimestamp="2026-01-01T00:00:00Z"),
    "pinned": lambda _, pod: pod["spec"].update(
        affinity={"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": _PINNED}}
    ),
    "claim rejected": lambda world, _: world.claims.clear(),
    "claim allocated": lambda world, pod: (world.bind(pod, "a"), world.pods.update(again=pod)),
    "budget": lambda world, _: world.budget.update({"manager.nvidia.com/gpu-memory-budget": "7Gi"}),
    "malformed budget": lambda world, _: world.budget.update({"manager.nvidia.com/gpu-cores-budget": "many"}),
}


@pytest.mark.parametrize("change", _OTHER_WAITS.values(), ids=_OTHER_WAITS)
def test_pod_that_waits_for_something_else_gets_no_node(change):
    world = World()
    pod = world.add(share(8, 10))
    assert (world.gpus(4), world.gpus(1)) == ([], [1])

    change(world, pod)

    assert (world.gpus(), world.denials()) == ([], {})


def test_budget_counts_allocated_claims_and_then_pods_that_had_no_gate():
    world = World()
    world.budget["manager.nvidia.com/gpu-memory-budget"] = "200Gi"
    world.bind(world.add(share(50, 10)), "a", gib=50)
    for cpu in (1, 2):
        world.add(share(50, 10), cpu=cpu)["metadata"]["generation"] = 2
    world.add(WHOLE, cpu=3)

    assert [requests["cpu"] for requests in world.requests()] == ["1", "3"]


def test_shared_claim_counts_once():
    world = World()
    first, second = world.add(WHOLE), world.add(WHOLE)
    second["spec"]["resourceClaims"] = first["spec"]["resourceClaims"]

    assert world.gpus() == [1]


def test_unknown_gpu_size_is_learned_from_karpenters_first_node():
    world = World(gib=0)
    world.add_node("static", gib=8, labels={})
    world.now += timedelta(hours=1)
    first = world.add(share(20, 10))
    world.add(share(20, 10), count=6)
    assert world.gpus() == [1]

    world.add_node("new", gib=40)
    world.bind(first, "new")

    assert (world.gpus(44), world.gpus(1)) == ([1, 1], [1, 1, 1])


def test_placeholders_stay_while_a_node_starts_and_then_only_for_pods_that_it_cannot_take():
    world = World()
    first = world.add(WHOLE)
    world.add(WHOLE, count=2)
    world.add_node("new", STARTUP)
    assert world.gpus(600) == [1, 1, 1]

    world.nodes["new"]["spec"]["taints"] = [STARTUP | {"effect": "PreferNoSchedule"}]
    assert world.gpus(1) == [1]
    world.bind(first, "new")

    assert (world.gpus(43), world.gpus(1), world.denials()) == ([1], [1, 1], {})


def test_share_above_the_configured_size_gets_no_node_at_all():
    world = World(gib=24)
    world.add(share(25, 10))

    assert (world.gpus(), world.denials()) == ([], {"pod-0000": Mentions("needs 25Gi", "a new GPU has 24Gi")})


@pytest.mark.parametrize(
    ("wanted", "constraints", "cause"),
    [
        (
            [request("gpu-manager", capacity={"requests": {"memory": "100Gi"}})],
            (),
            "a whole GPU of 100Gi, but a new GPU has 80Gi",
        ),
        (
            [request("gpu-manager", capacity={"requests": {"cores": "50"}})],
            (),
            "r0 has cores, which a whole GPU does not publish",
        ),
        ([share(50, 10)] * 2, SAME, "do not fit together under its constraints, and a new GPU has 80Gi"),
    ],
)
def test_pod_that_no_gpu_of_the_configured_size_can_serve_gets_no_node_at_all(wanted, constraints, cause):
    world = World()
    world.add(*wanted, constraints=constraints)

    assert (world.gpus(), world.denials()) == ([], {"pod-0000": Mentions(cause)})


def test_share_counts_with_the_smallest_size_that_a_gpu_allocates():
    world = World(gib=1)
    world.add(request("vgpu-manager", capacity={"requests": {"memory": "100Mi", "cores": "1"}}), count=5)

    assert world.gpus() == [1, 1]


@pytest.mark.parametrize("wanted", [ON_A100, share(100, 10)])
def test_misfit_gets_one_node_also_beside_a_fitting_share_and_after_a_restart(wanted):
    world = World(gib=0)
    world.add(wanted)
    fitting = world.add(share(8, 10))
    assert world.gpus() == [1]
    world.add_node("new")
    world.bind(fitting, "new")
    world.plan(1)

    world.nodes.clear()
    world.restart()

    assert world.gpus(7 * 24 * 3600) == []
    assert world.denials() == {"pod-0000": Mentions("no further node", "no GPU of the new node new can serve")}


@pytest.mark.parametrize("node", [{}, {"gpus": 0}, {"taints": [{"key": "nvidia.com/gpu", "effect": "NoSchedule"}]}], ids=str)
def test_pod_that_leaves_a_new_node_idle_is_retried_after_six_hours(node):
    world = World()
    world.add(share(8, 10))
    world.add_node("new", *node.get("taints", ()), gpus=node.get("gpus", 2))
    world.nodes.clear()
    world.restart()

    assert (world.gpus(44), world.denials(0)) == ([], {})
    assert world.denials(1) == {"pod-0000": Mentions("for 6 hours", "did not use the new, idle node new")}
    assert (world.gpus(6 * 3600 - 46), world.gpus(1)) == ([], [1])


def test_node_that_was_not_added_for_the_pod_is_no_attempt():
    world = World()
    world.add_node("earlier", gib=80)
    world.now += timedelta(seconds=1)
    world.add(ON_A100, cpu=17)
    world.add_node("too-few-cpus")
    world.add_node("other-team", {"key": "team", "effect": "NoSchedule"})

    assert (world.gpus(45), world.denials()) == ([1], {})


def test_cluster_autoscaler_gets_one_placeholder_and_only_while_no_node_matches():
    world = World(has_karpenter=False)
    world.add(WHOLE, priority=-11, nodeSelector={"pool": "expendable"})
    world.add_node("other-pool", labels={"pool": "b"})
    world.add(WHOLE, cpu=9000, nodeSelector={"pool": "a"})
    world.add(WHOLE, count=3, cpu=1, nodeSelector={"pool": "a"})
    assert world.requests() == [{"cpu": "1", "nvidia.com/gpu": "1"}]

    world.add_node("new", STARTUP, labels={"pool": "a"})

    assert world.requests(60) == []


def test_stored_attempts_keep_their_format():
    text = '{"schema": 1, "pods": {"7f3a": ["node-a", "2026-01-01T00:00:00+00:00", true]}}'
    attempts = {"7f3a": Attempt(node="node-a", since=datetime(2026, 1, 1, tzinfo=UTC), is_misfit=True)}

    assert (encode_attempts(attempts), decode_attempts(text)) == (text, attempts)


@pytest.mark.parametrize(
    "text", ["", "[]", "{}", '{"schema": 2, "pods": {}}', '{"schema": 1, "pods": {"a": ["n", "yesterday", true]}}']
)
def test_malformed_attempts_are_rejected(text):
    with pytest.raises(MalformedInput, match="the stored attempts are malformed"):
        decode_attempts(text)


@pytest.mark.parametrize("text", ["80", "80GB", "-1Gi", "1Mi"])
def test_gpu_memory_needs_a_unit(text):
    assert parse_config(["--autoscaled-gpu-memory=22.5Gi"], {}).autoscaled_gpu_bytes == 24159191040
    with pytest.raises(BadUsage, match=r"--autoscaled-gpu-memory is .*with its unit, such as \d+[MG]i"):
        parse_config([f"--autoscaled-gpu-memory={text}"], {})
