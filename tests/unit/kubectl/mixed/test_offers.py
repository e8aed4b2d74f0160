"""What `why` advises a workload that could move between whole GPUs and the pool."""

import pytest

from vgpu_state.usage import ContainerUsage, DeviceUsage, NodeUsage, encode_usage
from vgpu_testkit.kubectl.mixed import GPU
from vgpu_testkit.kubectl.program import proxied
from vgpu_testkit.messages import Mentions

SET = "kubectl set resources deployment/web -n default -c main --limits=manager.nvidia.com/memory="
MEMORY = "manager.nvidia.com/memory"
DENIAL = (
    'admission webhook "memory-budget.manager.nvidia.com" denied the request: namespace default is limited to 0Gi of GPU '
    "memory, and this claim requests 81559Mi"
)


def test_share_is_offered_for_all_replicas_and_moves_them(mixed):
    mixed.plain_pod("other", "node-b", count=2)
    mixed.deployment("", "", "", "")

    assert mixed.why("Deployment/web") == [
        Mentions("the most that a node has left is 0 of 2, on node-b"),
        "if a share of 8Gi is enough, the pool has room for all 4 replicas; to move them there, in deployment/web, add "
        f"`manager.nvidia.com/memory: 8Gi` to the limits of container main: `{SET}8Gi`",
    ]


def test_share_is_only_as_large_as_all_replicas_can_have(mixed):
    mixed.add_share(0, gib=70)
    mixed.add_share(1, gib=70)
    mixed.plain_pod("other", "node-b", count=2)
    mixed.deployment("", "", "", "")

    assert mixed.why("Deployment/web")[1:] == [Mentions("if a share of 4Gi is enough", f"{SET}4Gi")]


@pytest.mark.parametrize(
    ("peak_gib", "advice"),
    [
        (None, Mentions(f"add `{MEMORY}` to the limits", "not fully measured")),
        (20, Mentions("if a share of 24Gi is enough", f"in deployment/web, add `{MEMORY}: 24Gi`")),
    ],
)
def test_share_for_running_replicas_follows_their_peak_and_has_no_command(mixed, peak_gib, advice):
    mixed.deployment("gpu-0", "", "")
    mixed.plain_pod("other", "node-b", count=2)
    if peak_gib:
        part = DeviceUsage(gpu_uuid="GPU-0", device="gpu-0", memory_peak_bytes=peak_gib << 30, observed_s=86400)
        usage = ContainerUsage(namespace="default", pod="web-1-0", pod_uid="web-1-0", container="main", parts=(part,))
        use = NodeUsage(node="node-a", gpus=(), containers=(usage,))
        mixed.terminal.answers[proxied("monitor", 9405, "usage")] = encode_usage(use).decode()

    _, offer = mixed.why("Deployment/web")

    assert (offer, "kubectl" in offer) == (advice, False)


def test_no_share_is_offered_if_only_some_replicas_fit(mixed):
    mixed.add_share(0, gib=1, cores=90)
    mixed.add_share(1, gib=1, cores=90)
    mixed.deployment("node-b", "node-b", "", "")

    assert mixed.why("Deployment/web")[1:] == [
        "the pool has room for shares of only 2 of its 4 replicas, so shares would not help"
    ]


@pytest.mark.parametrize(("cores", "fitting"), [(90, 1), (80, 2)])
def test_each_share_of_a_replica_needs_a_gpu_of_its_own(mixed, cores, fitting):
    mixed.add_share(1, gib=1, cores=cores)
    mixed.plain_pod("other", "node-b", count=2)
    mixed.deployment("", "", "", limits={GPU: "2"})

    assert mixed.why("Deployment/web")[1:] == [
        f"the pool has room for shares of only {fitting} of its 3 replicas, so shares would not help"
    ]


def test_no_share_is_offered_to_a_pod_that_selects_the_plugins_nodes(mixed):
    mixed.deployment("node-b", "node-b", "", nodeSelector={"pool": "plain"})

    assert mixed.why("Deployment/web") == [Mentions("0 of 2, on node-b")]


def test_full_share_is_offered_where_each_replica_can_have_a_gpu(mixed):
    mixed.plain_pod("other", "node-b", count=2)
    mixed.deployment("", "")

    assert mixed.why("Deployment/web")[1:] == [
        Mentions(f"{SET}8Gi"),
        Mentions(
            "if it needs a whole GPU, a full share has all memory of one",
            "all 2 replicas",
            "--limits=manager.nvidia.com/memory-percent=100`",
        ),
    ]


@pytest.fixture
def switched(mixed):
    """A cluster whose only GPU node had time slices, and now serves whole GPUs and shares."""
    mixed.serve_whole_gpus()
    del mixed.objects["nodes"][1]
    return mixed


def test_replicas_that_had_time_slices_get_shares_after_they_stop(switched):
    switched.deployment("gpu-0", "gpu-1", "", "", "", "")

    assert switched.why("Deployment/web")[1:] == [
        Mentions("all its replicas fit once the running ones release", f"add `{MEMORY}`", "find their size first")
    ]


def test_separate_pods_that_had_time_slices_are_told_to_share(switched):
    for name, place in (("a", "gpu-0"), ("b", "gpu-1"), ("c", "")):
        switched.plain_pod(name, place)

    assert switched.why("c")[1:] == [Mentions("not a time slice", f"add `{MEMORY}`", "of those that hold them")]


def test_request_for_several_time_slices_is_told_to_lower_its_count(switched):
    switched.plain_pod("six", "", count=6)

    assert switched.why("six")[-1] == Mentions("not a time slice", f"request 1 and add `{MEMORY}`")


@pytest.mark.parametrize(
    ("held", "is_tenant", "expected"),
    [
        (1, False, ["a device plugin has room for it on node-b", "ask an administrator to raise the limit"]),
        (2, False, ["ask an administrator to raise the limit"]),
        (1, True, ["ask an administrator to raise the limit", "if other nodes have one, give it a node affinity"]),
    ],
)
def test_budget_that_keeps_a_pod_off_a_free_node_is_named(mixed, held, is_tenant, expected):
    mixed.serve_whole_gpus()
    mixed.set_budget(memory="0")
    mixed.plain_pod("other", "node-b", count=held)
    mixed.warn(mixed.plain_pod("new", ""), "FailedScheduling", DENIAL)
    if is_tenant:
        mixed.become_tenant()
        mixed.objects |= dict.fromkeys(("nodes", "resourceslices", "deviceclasses"))

    assert mixed.why("new") == [Mentions("it waits for the GPU budget"), *map(Mentions, expected)]


@pytest.mark.parametrize(
    ("limits", "undo"),
    [
        ({GPU: "1", MEMORY: "4Gi"}, "0`"),
        (
            {MEMORY: "4Gi", "manager.nvidia.com/cores": "20", "manager.nvidia.com/count": "2"},
            "0,manager.nvidia.com/cores=0,manager.nvidia.com/count=0,nvidia.com/gpu=2`",
        ),
    ],
)
def test_one_line_is_undone_after_the_uninstall(mixed, limits, undo):
    mixed.objects |= {"resourceslices": [], "deviceclasses": [], "daemonsets": [], "mutatingwebhookconfigurations": []}
    mixed.deployment("", limits=limits)

    assert mixed.why("Deployment/web")[1] == Mentions("if the cluster no longer has shares", f"remove `{MEMORY}`", f"{SET}{undo}")


@pytest.mark.parametrize("has_pool", [False, True])
def test_converted_pod_is_told_to_leave_only_after_the_last_node(mixed, has_pool):
    mixed.pending("web-0", 200, "", mixed.workload("StatefulSet", "web", 200))
    if not has_pool:
        mixed.objects["resourceslices"] = []

    first, *others = mixed.why("web-0")

    assert first == Mentions("200Gi")
    assert others.count(Mentions("memory=0,nvidia.com/gpu=1 && kubectl delete pod/web-0")) == (not has_pool)


@pytest.mark.parametrize("has_neighbor", [False, True])
def test_tenant_is_not_simply_told_to_tolerate_what_may_be_a_hold(mixed, has_neighbor):
    if has_neighbor:
        mixed.running("old", 8)
    mixed.pending("new", 8, "0/1 nodes are available: 1 node(s) had untolerated taint(s).")
    mixed.become_tenant()
    mixed.objects |= dict.fromkeys(("nodes", "resourceslices", "deviceclasses"))

    first = mixed.why("new")[0]

    assert first == Mentions("a preemption taints a node for a while; if this lasts")
    assert (f"and the GPU nodes have the taint {GPU}, add the toleration" in first) == (not has_neighbor)
    assert ("kubectl patch" in first) == (not has_neighbor)
