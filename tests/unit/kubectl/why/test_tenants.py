"""`why` for a tenant whose pod the scheduler rejects, and the tolerations that it prints for any user."""

from typing import Any

import pytest

from vgpu_testkit.kubectl.documents import CLASSES, Object, classic_pod, share_device, slice_of, waiting_claim
from vgpu_testkit.kubectl.tenant import NO_ROOM, Tenant
from vgpu_testkit.messages import Mentions

# The messages of Kubernetes 1.37, and of 1.34 with the names of the taints.
TAINTED = "0/2 nodes are available: 2 node(s) had untolerated taint(s). preemption: 0/2 nodes are available."
MIXED = "0/5 nodes are available: 2 node(s) had untolerated taint(s), 3 cannot allocate all claims."
NAMED = "0/2 nodes are available: 1 node(s) had untolerated taint {node-role.kubernetes.io/control-plane: }, 1 %s."
USUAL = {"key": "nvidia.com/gpu", "operator": "Exists", "effect": "NoSchedule"}
TOLERATION = "add the toleration {key: nvidia.com/gpu, operator: Exists, effect: NoSchedule}"
VALUE = '{"key":"nvidia.com/gpu","operator":"Exists","effect":"NoSchedule"}'
OR_TAINTED = (
    ", or the free GPUs are tainted, for example because they are unhealthy, their node's disk is full or its "
    "device plugin was removed; an administrator can check that with `kubectl vgpu doctor`"
)
ROOM = "no GPU has room for 25Gi and 10 % of the compute"
FULL, LESS, REPORT = ROOM + OR_TAINTED, Mentions("to request less"), Mentions("Kubernetes reports")


def test_full_or_tainted_gpus_come_first_with_the_size(tenant: Tenant) -> None:
    tenant.pending("new", 25, NO_ROOM)

    assert tenant.why("new") == [FULL, LESS, f"Kubernetes reports: {NO_ROOM}"]


@pytest.mark.parametrize(
    ("claim", "words"),
    [
        (waiting_claim(memory="8Gi", count=2), Mentions("no node has room for 2 shares of 8Gi and all of the compute")),
        (waiting_claim(device_class="gpu-manager"), Mentions("no node has room for 1 whole GPU")),
        (waiting_claim(device_class="mig-manager", count=3), Mentions("no node has room for 3 MIG devices")),
        (waiting_claim(mem="8Gi"), Mentions("did you mean `memory`")),
    ],
)
def test_each_kind_of_request_is_named(tenant: Tenant, claim: Object, words: str) -> None:
    tenant.pending("new", 25, NO_ROOM)
    tenant.objects["resourceclaims"][0]["spec"] = claim["spec"]

    assert tenant.why("new")[0] == words


def test_lack_of_cpu_is_not_blamed_on_gpus(tenant: Tenant) -> None:
    tenant.pending("new", 25, "0/1 nodes are available: 1 Insufficient cpu, 1 Insufficient memory.")

    assert tenant.why("new")[:2] == ["some nodes have too little cpu, memory for it", REPORT]


@pytest.mark.parametrize(
    ("old_gib", "strategy", "first"),
    [
        (60, {}, Mentions("no room", "predecessor default/old", "maxSurge: 0", "risk")),
        (20, {}, Mentions("predecessor default/old", "does not hold all that the new one needs")),
        (60, {"rollingUpdate": {"maxUnavailable": 1}}, FULL),
    ],
)
def test_predecessor_comes_first_if_the_strategy_keeps_it(tenant: Tenant, old_gib: int, strategy: Object, first: str) -> None:
    web = tenant.workload("Deployment", "web", 25, strategy=strategy)
    tenant.running("old", old_gib, tenant.revision(web, 1, old_gib))
    tenant.pending("new", 25, NO_ROOM, tenant.revision(web, 2, 25))

    found = tenant.why("new")[0]

    assert (found, "kubectl patch" in found) == (first, False)


def test_taint_comes_first_with_a_command_and_no_advice_to_request_less(tenant: Tenant) -> None:
    tenant.pending("new", 25, TAINTED, tolerations=[{"key": "node.kubernetes.io/not-ready", "operator": "Exists"}])

    assert tenant.why("new")[:-1] == [
        "every node has a taint that it does not tolerate; a preemption taints a node for a while; if this lasts, and the GPU "
        f"nodes have the taint nvidia.com/gpu, {TOLERATION} to the pod: "
        f"""`kubectl patch pod/new -n default --type=json -p '[{{"op":"add","path":"/spec/tolerations/-","value":{VALUE}}}]'`""",
    ]


@pytest.mark.parametrize(
    ("kind", "ending"),
    [
        (
            "DaemonSet",
            Mentions("to daemonset/x: `kubectl patch daemonset/x", f'/spec/template/spec/tolerations","value":[{VALUE}]'),
        ),
        ("StatefulSet", Mentions("kubectl patch statefulset/x", "&& kubectl delete pod/new -n default --timeout=5m")),
        ("Job", Mentions("to the pod: `kubectl patch pod/new", "add it to the manifest of job/x too")),
    ],
)
def test_toleration_goes_where_it_takes_effect(tenant: Tenant, kind: str, ending: str) -> None:
    tenant.pending("new", 25, TAINTED, tenant.workload(kind, "x", 25))

    assert tenant.why("new")[0] == ending


def test_each_command_selects_the_users_cluster(tenant: Tenant) -> None:
    tenant.pending("new", 25, TAINTED, tenant.workload("StatefulSet", "x", 25))

    printed = tenant.terminal.type("why", "new", "--context", "lab").stdout

    assert printed == Mentions("kubectl patch", "--context=lab && kubectl delete pod/new -n default --timeout=5m --context=lab")


@pytest.mark.parametrize(
    ("message", "own", "neighbor", "expected"),
    [
        (
            MIXED,
            [],
            None,
            [Mentions(f"{ROOM} on the nodes whose taints it tolerates"), Mentions("taints of 2 nodes", TOLERATION)],
        ),
        (MIXED, [USUAL], None, [FULL, LESS]),
        (MIXED, [], [], [FULL, LESS]),
        (MIXED, [], [{"operator": "Exists"}], [Mentions(ROOM), Mentions(TOLERATION)]),
        (MIXED, [], [{"key": "sku", "value": "1"}], [Mentions("running GPU pods", '{key: sku, value: "1"}'), Mentions(ROOM)]),
        (TAINTED, [USUAL], None, [Mentions("every node", "ask an administrator"), REPORT]),
        (NAMED % "cannot allocate all claims", [], None, [FULL, LESS]),
        (NAMED % "node(s) had untolerated taint {sku: gpu}", [], None, [Mentions("{key: sku, value: gpu}"), REPORT]),
    ],
)
def test_hidden_taint_is_inferred_from_the_namespace(
    tenant: Tenant, message: str, own: list[Object], neighbor: list[Object] | None, expected: list[str]
) -> None:
    tenant.pending("new", 25, message, tolerations=own)
    if neighbor is not None:
        tenant.running("neighbor", 8, tolerations=neighbor)

    assert tenant.why("new")[:2] == expected


def as_operator(tenant: Tenant, *taints: list[Object], **spec: Any) -> Any:
    """The reasons for a pod of 25Gi. Each node has these taints, and the first has only 20 GiB."""
    nodes = [{"metadata": {"name": f"node-{at}"}, "spec": {"taints": node_taints}} for at, node_taints in enumerate(taints)]
    slices = [slice_of(f"node-{at}", share_device(0, gib=80 if at else 20)) for at in range(len(taints))]
    tenant.terminal.hidden = []
    tenant.objects |= {"nodes": nodes, "resourceslices": slices, "deviceclasses": list(CLASSES)}
    tenant.pending("new", 25, "", **spec)
    return tenant.why("new")


def taint(key: str, value: str = "") -> Object:
    return {"key": key, "value": value, "effect": "NoSchedule"}


def test_operator_gets_the_tolerations_of_a_node_with_room(tenant: Tenant) -> None:
    (found,) = as_operator(tenant, [taint("small")], [taint("nvidia.com/gpu", "present"), taint("team", "a")])

    assert found == Mentions("any GPU node", "operator: Exists, effect: NoSchedule} and {key: team, value: a", "kubectl patch")


def test_toleration_is_offered_for_other_nodes_with_room(tenant: Tenant) -> None:
    assert as_operator(tenant, [], [taint("nvidia.com/gpu")])[1] == Mentions("other nodes have room", TOLERATION)


@pytest.mark.parametrize(
    ("key", "spec"), [("node.kubernetes.io/not-ready", {}), ("nvidia.com/gpu", {"nodeSelector": {"pool": "other"}})]
)
def test_no_toleration_is_offered_that_is_unsafe_or_not_enough(tenant: Tenant, key: str, spec: Object) -> None:
    (found,) = as_operator(tenant, [taint(key)], [taint(key)], **spec)

    assert "add the toleration" not in found


def test_taint_is_no_reason_to_request_less(tenant: Tenant) -> None:
    assert as_operator(tenant, [taint("a")], [taint("a")]) == [Mentions("does not tolerate its taint a")]

    tenant.objects |= {"nodes": [], "resourceslices": [slice_of("node-0", share_device(0, taints=(taint("xid"),)))]}
    assert tenant.why("new") == [Mentions("no GPU that could serve it is schedulable"), Mentions("xid")]


@pytest.mark.parametrize("message", [NO_ROOM, "0/1 nodes are available: 1 Insufficient nvidia.com/gpu."])
def test_plain_gpu_pod_gets_the_command_for_a_share(tenant: Tenant, message: str) -> None:
    spec = classic_pod("new", 1)["spec"]
    status = {"conditions": [{"type": "PodScheduled", "message": message}]}
    tenant.add("Pod", "new", tenant.add("DaemonSet", "x", spec={"template": {"spec": spec}}), spec=spec, status=status)

    assert tenant.why("new")[:2] == [
        Mentions("no node has room for 1 nvidia.com/gpu"),
        Mentions("if the cluster has shares", "kubectl set resources daemonset/x", "--limits=manager.nvidia.com/memory=8Gi"),
    ]
