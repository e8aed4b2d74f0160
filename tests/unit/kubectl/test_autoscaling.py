"""`doctor` and `why` beside Cluster Autoscaler and Karpenter."""

from datetime import UTC, datetime, timedelta

import pytest

from vgpu_kubectl.commands.doctor.command import doctor
from vgpu_kubectl.commands.why import why
from vgpu_testkit.kubectl.documents import Object, our_pod, waiting_claim
from vgpu_testkit.kubectl.in_process import json_output
from vgpu_testkit.kubectl.terminal import EVENT, PENDING, Terminal
from vgpu_testkit.messages import Mentions

KEY = "startup-taint.cluster-autoscaler.kubernetes.io/vgpu-manager"
TAINT = {"key": KEY, "value": "true", "effect": "NoSchedule"}
AWS, GCE, GCE_DRA = "k8s.amazonaws.com/accelerator", "cloud.google.com/gke-accelerator", "cloud.google.com/gke-gpu-dra-driver"
POLICIES = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies"


def ago(minutes: int) -> str:
    return (datetime.now(UTC) - timedelta(minutes=minutes)).strftime("%Y-%m-%dT%H:%M:%SZ")


def node(name: str, *taints: Object, minutes: int = 60, labels: Object | None = None) -> Object:
    metadata = {"name": name, "creationTimestamp": ago(minutes), "labels": labels or {}}
    return {"metadata": metadata, "spec": {"taints": list(taints)}, "status": {}}


def kept(name: str, reason: str, *, minutes: int) -> Object:
    about = {"involvedObject": {"kind": "Node", "name": name}, "reportingComponent": "vgpu-dra-plugin"}
    message = f"the node keeps its startup taint: {reason}"
    return {**EVENT, **about, "reason": "VgpuStartupTaintKept", "message": message, "lastTimestamp": ago(minutes)}


@pytest.fixture
def spec(terminal: Terminal) -> Object:
    """The pod spec of the DaemonSet, which has the component. Only node-a has its pod."""
    pod = our_pod("dra-plugin", node="node-a", port=9401)
    pod["spec"]["containers"][0]["env"] = [{"name": "VGPU_REMOVE_STARTUP_TAINT", "value": "true"}]
    pod["spec"]["tolerations"] = [{"key": KEY, "operator": "Exists"}]
    metadata = {"namespace": "vgpu-manager", "name": "vgpu-manager", "labels": {"app.kubernetes.io/part-of": "vgpu-manager"}}
    terminal.objects |= {"pods": [pod], "daemonsets": [{"metadata": metadata, "spec": {"template": pod}}]}
    terminal.objects |= {"nodes": [node("node-a")], "events": [], "deployments": [], "configmaps": []}
    terminal.answers[POLICIES] = {"items": [{"metadata": {"name": "vgpu-manager-startup-taint"}}]}
    found: Object = pod["spec"]
    return found


def findings(terminal: Terminal, words: str, only: str = "") -> list[str]:
    found = json_output(terminal, doctor, node=only)["findings"]
    return [f"{finding['verdict']}: {finding['said']} → {finding['advice']}" for finding in found if words in finding["said"]]


@pytest.mark.parametrize(
    ("labels", "gpus", "expected"),
    [
        ({AWS: "nvidia-h100"}, None, [Mentions("note:", AWS, "node-a", "if you use Cluster Autoscaler, remove that label")]),
        ({"kubernetes.azure.com/accelerator": ""}, "0", [Mentions("kubernetes.azure.com/accelerator")]),
        ({"cluster-api/accelerator": "h100"}, None, [Mentions("cluster-api/accelerator")]),
        ({GCE: "nvidia-l4", GCE_DRA: "false"}, None, [Mentions(f"add the label {GCE_DRA}=true")]),
        ({AWS: "nvidia-h100", GCE_DRA: "true"}, None, [Mentions(AWS)]),
        ({GCE: "nvidia-l4", GCE_DRA: "true"}, None, []),
        ({AWS: "nvidia-h100"}, "1", []),
        ({}, None, []),
    ],
)
@pytest.mark.usefixtures("spec")
def test_gpu_label_without_the_resource(terminal: Terminal, labels: Object, gpus: str | None, expected: list[object]) -> None:
    allocatable = {"nvidia.com/gpu": gpus} if gpus else {}
    terminal.objects["nodes"] = [node("node-a", labels=labels), node("not-ours", labels={"hcloud/gpu-node": ""})]
    terminal.objects["nodes"][0]["status"]["allocatable"] = allocatable

    assert findings(terminal, "Cluster Autoscaler") == expected


@pytest.mark.usefixtures("spec")
def test_gpu_label_is_wrong_where_the_autoscaler_runs(terminal: Terminal) -> None:
    terminal.objects["nodes"] = [node("node-a", labels={AWS: "nvidia-h100"})]
    terminal.objects["configmaps"] = [{"metadata": {"namespace": "kube-system", "name": "cluster-autoscaler-status"}}]

    assert findings(terminal, "Cluster Autoscaler", "node-a") == [Mentions("wrong:", "→ remove that label from the nodes")]


@pytest.mark.usefixtures("spec")
def test_plain_pods_get_a_note_where_dra_serves_them_and_the_autoscaler_runs(terminal: Terminal) -> None:
    status = [{"metadata": {"namespace": "kube-system", "name": "cluster-autoscaler-status"}}]
    terminal.objects["configmaps"] = status
    assert findings(terminal, "reserves no GPU") == []
    terminal.objects["deviceclasses"] = [
        {"metadata": {"name": "gpu-manager"}, "spec": {"extendedResourceName": "nvidia.com/gpu"}}
    ]

    assert findings(terminal, "reserves no GPU") == [Mentions("note: Cluster Autoscaler", "one at a time")]

    status.clear()
    assert findings(terminal, "reserves no GPU") == []


@pytest.mark.usefixtures("spec")
def test_nodeclaims_that_wait_for_a_gpu_resource_on_our_nodes_are_named(terminal: Terminal) -> None:
    def claim(name: str, on: str, reason: str, resource: str = "nvidia.com/gpu") -> Object:
        condition = {
            "type": "Initialized",
            "reason": reason,
            "message": f'Resource "{resource}" was requested but not registered',
        }
        return {"metadata": {"name": name}, "status": {"nodeName": on, "conditions": [condition]}}

    terminal.objects["nodes"] = [node(name, labels={"karpenter.sh/nodepool": "gpus"}) for name in ("node-a", "not-ours")]
    claims = [
        claim("stuck", "node-a", "ResourceNotRegistered"),
        claim("starting", "node-a", "StartupTaintsExist"),
        claim("network", "node-a", "ResourceNotRegistered", "vpc.amazonaws.com/efa"),
        claim("of-a-device-plugin", "not-ours", "ResourceNotRegistered"),
        {"metadata": {"name": "launching"}},
    ]
    terminal.answers["/apis/karpenter.sh/v1/nodeclaims"] = {"items": claims}

    assert findings(terminal, "NodeClaims") == [Mentions("wrong:", "are empty: stuck →", "components.karpenter=true")]


@pytest.mark.usefixtures("spec")
def test_placeholder_is_no_pod_that_nothing_serves(terminal: Terminal) -> None:
    for scheduler in ("default-scheduler", "vgpu-placeholder"):
        spec = {"schedulerName": scheduler, "containers": [{"name": "main", "resources": {"limits": {"nvidia.com/gpu": "1"}}}]}
        terminal.objects["pods"].append({**PENDING, "metadata": {**PENDING["metadata"], "name": scheduler}, "spec": spec})

    assert findings(terminal, "nothing serves") == [Mentions("stay Pending: default/default-scheduler →")]


@pytest.mark.usefixtures("spec")
def test_each_node_with_the_startup_taint_gets_its_reason(terminal: Terminal) -> None:
    old = [node(name, TAINT) for name in ("node-a", "reported", "without-pod")]
    terminal.objects["nodes"] = [*old, node("new", TAINT, minutes=2), node("recovered")]
    terminal.objects["events"] = [
        kept("reported", "GPU shares are unavailable: no library", minutes=1),
        kept("reported", "an earlier reason", minutes=2),
        kept("node-a", "an outdated reason", minutes=30),
        kept("recovered", "a solved reason", minutes=1),
    ]

    assert findings(terminal, "startup taint") == [
        Mentions("note: these nodes are new", "GPU pods: new"),
        Mentions("wrong: the startup taint keeps new pods off reported: GPU shares are unavailable: no library →"),
        Mentions("wrong:", "off without-pod: dra-plugin has no pod there", "the NVIDIA driver's pods tolerate"),
        Mentions("wrong:", "off node-a: dra-plugin has reported no reason"),
    ]


def test_startup_taint_without_the_component_is_wrong_at_once(terminal: Terminal, spec: Object) -> None:
    del spec["containers"][0]["env"]
    terminal.objects["nodes"] = [node("new", TAINT, minutes=0)]

    assert findings(terminal, "startup taint") == [Mentions("wrong:", "new: nothing removes it", "add components/startup-taint")]


def test_daemon_set_that_lost_the_toleration_is_named(terminal: Terminal, spec: Object) -> None:
    spec["tolerations"] = []
    terminal.objects["nodes"] = [node("new", TAINT, minutes=0)]

    assert findings(terminal, "startup taint") == [Mentions("wrong:", "do not tolerate it: vgpu-manager")]


@pytest.mark.usefixtures("spec")
def test_permission_without_its_policy_is_wrong(terminal: Terminal) -> None:
    terminal.objects["deviceclasses"] = []
    assert findings(terminal, "can change any Node") == []

    terminal.answers[POLICIES] = {"items": []}

    assert findings(terminal, "can change any Node") == [Mentions("wrong: the admission policy vgpu-manager-startup-taint")]


def reasons(terminal: Terminal, *nodes: Object) -> list[str]:
    terminal.objects |= {"nodes": list(nodes), "events": []}
    terminal.objects["pods"].insert(0, PENDING)
    found: list[str] = json_output(terminal, why, pod=PENDING["metadata"]["name"])["reasons"]
    return found


def test_why_explains_a_node_that_has_room_behind_the_taint(terminal: Terminal) -> None:
    terminal.objects["resourceclaims"][1] = waiting_claim(memory="1Gi", cores="10")

    assert reasons(terminal, node("node-a", TAINT)) == [
        "it cannot be scheduled to any GPU node (node-a: it still has the startup taint)",
        "these nodes have the startup taint until they can serve GPU pods: node-a; do not tolerate it; if it lasts, run "
        "`kubectl vgpu doctor node-a`",
    ]


def test_why_names_new_nodes_without_slices_unless_the_pod_could_not_use_them(terminal: Terminal) -> None:
    dedicated = node("dedicated", TAINT, {"key": "team", "effect": "NoSchedule"})

    found = reasons(terminal, node("node-a"), dedicated, node("new", TAINT))

    assert found[-1] == Mentions("these nodes have the startup taint until they can serve GPU pods: new;")
