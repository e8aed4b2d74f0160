"""`kubectl vgpu doctor` finds GPU requests that can never run, unpublished GPUs, and GPUs that need no claim."""

import pytest

from vgpu_kubectl.commands.doctor.command import doctor
from vgpu_testkit.kubectl.documents import (
    CLASSES,
    Object,
    classic_node,
    device_class,
    dra_metrics,
    our_pod,
    share_device,
    slice_of,
    waiting_claim,
)
from vgpu_testkit.kubectl.in_process import json_output
from vgpu_testkit.kubectl.program import proxied
from vgpu_testkit.kubectl.terminal import Terminal
from vgpu_testkit.messages import Mentions

GPU, MEMORY = "nvidia.com/gpu", "manager.nvidia.com/memory"
METRICS = proxied("dra-plugin", 9401, "metrics")
VOLCANO, KUEUE = "/apis/scheduling.volcano.sh/v1beta1", "/apis/kueue.x-k8s.io/v1beta2"
FORBIDDEN = {"kind": "Status", "code": 403, "reason": "Forbidden", "message": "forbidden"}
EXTENDED = [*CLASSES[::2], device_class("gpu-manager", "gpu", extendedResourceName=GPU)]


@pytest.fixture
def cluster(terminal: Terminal) -> Terminal:
    """A node with one GPU, which is published whole and in shares. No DeviceClass has an extended resource name."""
    terminal.objects |= {
        "pods": [our_pod("dra-plugin", node="node-a", port=9401)],
        "nodes": [{"metadata": {"name": "node-a"}}],
        "resourceslices": [slice_of("node-a", share_device(0), {"name": "gpu-0"})],
        "resourceclaims": [],
    }
    terminal.answers[METRICS] = dra_metrics()
    return terminal


def findings(terminal: Terminal, *words: str, node: str = "") -> list[str]:
    reported = json_output(terminal, doctor, node=node)["findings"]
    assert any("enforcement library" in finding["said"] for finding in reported)
    lines = (f"{finding['verdict']}: {finding['said']} → {finding['advice']}" for finding in reported)
    return [line for line in lines if any(word in line.partition("→")[0] for word in words)]


def pending(name: str, limits: Object, message: str = "") -> Object:
    condition = {"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": message}
    return {
        "metadata": {"namespace": "team", "name": name},
        "spec": {"containers": [{"name": "main", "resources": {"limits": limits}}]},
        "status": {"phase": "Pending", "conditions": [condition]},
    }


@pytest.mark.parametrize(
    ("resource", "remedy"),
    [
        (GPU, "components.extended-resource=true"),
        ("nvidia.com/mig-1g.10gb", "components.extended-resource=true"),
        ("nvidia.com/gpu.shared", "components.device-plugin=true"),
        ("nvidia.com/memory", f"the short form has {MEMORY}"),
        ("manager.nvidia.com/gpu", f"the short form has {MEMORY}"),
    ],
)
def test_pod_with_a_resource_that_nothing_serves_is_wrong(cluster: Terminal, resource: str, remedy: str) -> None:
    cluster.objects["pods"] += [
        pending(name, {resource: "1"}, f"0/1 nodes are available: 1 Insufficient {resource}.") for name in "ba"
    ]

    assert findings(cluster, "team/") == [Mentions(f"wrong: nothing serves {resource},", "team/a, team/b →", remedy)]


@pytest.mark.parametrize(
    "change",
    [
        {"deviceclasses": EXTENDED},
        {"nodes": [classic_node("node-a", 1)]},
        {"nodes": [{"metadata": {"name": "node-a"}, "status": {"capacity": {GPU: "1"}, "allocatable": {GPU: "0"}}}]},
        {"deviceclasses": None},
        {"nodes": None},
    ],
    ids=["class", "device-plugin", "unhealthy", "classes-forbidden", "nodes-forbidden"],
)
def test_resource_that_is_or_may_be_served_is_not_reported(cluster: Terminal, change: Object) -> None:
    cluster.objects["pods"].append(pending("a", {GPU: "1"}))
    assert len(findings(cluster, "team/")) == 1

    cluster.objects |= change

    assert findings(cluster, "team/") == []


def test_only_pods_that_wait_for_the_resource_are_named(cluster: Terminal) -> None:
    """HAMi's extender serves nvidia.com/gpumem, although no node has it."""
    bound, deleted = pending("bound", {GPU: "1"}), pending("deleted", {GPU: "1"})
    bound["spec"]["nodeName"], deleted["metadata"]["deletionTimestamp"] = "node-a", "2026-01-01T00:00:00Z"
    of_hami = pending("hami", {"nvidia.com/gpumem": "3000"}, "0/1 nodes are available: 1 NodeUnfitPod.")
    others = [pending("zero", {GPU: "0"}), pending("fpga", {"example.com/fpga": "1"}, "1 Insufficient example.com/fpga.")]
    cluster.objects["pods"] += [bound, deleted, of_hami, *others, pending("plain", {GPU: "1"})]

    assert findings(cluster, "team/") == [Mentions("stay Pending: team/plain →")]


def test_whole_gpu_where_only_shares_are_published_needs_the_memory_line(cluster: Terminal) -> None:
    cluster.objects |= {"deviceclasses": EXTENDED, "resourceslices": [slice_of("node-a", share_device(0))]}
    cluster.objects["pods"].append(pending("a", {GPU: "1"}))
    assert findings(cluster, "team/") == [Mentions("wrong: no whole GPU is published", f"add {MEMORY}")]

    cluster.objects["resourceslices"] = None

    assert findings(cluster, "team/") == []


def test_claim_for_a_class_of_nvidias_driver_needs_the_class(cluster: Terminal) -> None:
    cluster.objects["resourceclaims"] = [waiting_claim(device_class="gpu.nvidia.com")]
    assert findings(cluster, "waiting") == [Mentions("wrong:", "gpu.nvidia.com", "components.nvidia-device-classes=true")]

    cluster.objects["deviceclasses"].append(device_class("gpu.nvidia.com", "gpu"))

    assert findings(cluster, "waiting") == []


@pytest.mark.parametrize("node", ["", "node-a"])
def test_unpublished_gpus_are_named_with_the_values_that_publish_them(cluster: Terminal, node: str) -> None:
    cluster.answers[METRICS] += "".join(f'vgpu_dra_unpublished_gpus{{minor="{n}",reason="mig-mode"}} 1.0\n' for n in (4, 5))

    assert findings(cluster, "published", node=node) == [
        Mentions("ok: all published GPUs are schedulable (1)"),
        Mentions("note:", "MIG mode", "node-a/4, node-a/5", "components.gpu-setup=true", "featureGates.DynamicMIG=true"),
    ]


def test_unreachable_metrics_are_a_note_that_names_the_ports(cluster: Terminal) -> None:
    cluster.answers[METRICS] = {"kind": "Status", "code": 503, "reason": "", "message": "error trying to reach service"}

    assert findings(cluster, "library") == [Mentions("note:", "overruns and unpublished GPUs are unknown", "TCP 9401-9406")]


@pytest.mark.parametrize(
    ("pod_change", "container_change"),
    [
        ({"runtimeClassName": "nvidia"}, {}),
        ({}, {"securityContext": {"privileged": True}}),
        ({}, {"env": [{"name": "NVIDIA_VISIBLE_DEVICES", "value": "void"}]}),
        ({"nodeName": "node-without-gpus"}, {}),
    ],
)
def test_default_runtime_is_reported_only_if_it_gave_our_own_pod_its_gpus(
    cluster: Terminal, pod_change: Object, container_change: Object
) -> None:
    spec = cluster.objects["pods"][0]["spec"]
    spec["containers"][0]["env"] = [{"name": "NVIDIA_VISIBLE_DEVICES", "value": "all"}]
    assert findings(cluster, "without a claim") == [
        Mentions("note:", "default runtime on node-a", "security.md#gpus-without-a-claim")
    ]

    spec |= pod_change
    spec["containers"][0] |= container_change

    assert findings(cluster, "without a claim") == []


def test_default_runtime_is_harmless_where_nri_plugin_runs(cluster: Terminal) -> None:
    containers = cluster.objects["pods"][0]["spec"]["containers"]
    containers[0]["env"] = [{"name": "NVIDIA_VISIBLE_DEVICES", "value": "all"}]
    containers.append({"name": "nri-plugin"})

    assert findings(cluster, "without a claim") == []


def pod_group(name: str, resource: str, phase: str = "Pending") -> Object:
    resources = {"cpu": "1", resource: "1", f"requests.{resource}": "1"}
    return {"metadata": {"namespace": "team", "name": name}, "spec": {"minResources": resources}, "status": {"phase": phase}}


def test_volcano_job_with_a_resource_that_no_node_has_is_wrong(cluster: Terminal) -> None:
    groups = [
        pod_group("share", MEMORY),
        pod_group("whole", GPU),
        pod_group("ran", MEMORY, "Running"),
        pod_group("cpu", "memory"),
    ]
    cluster.answers |= {VOLCANO: {}, f"{VOLCANO}/podgroups": {"items": groups}}
    assert findings(cluster, "Volcano") == [
        Mentions("wrong:", f"({MEMORY}, {GPU})", "team/share, team/whole →", "default-scheduler")
    ]

    cluster.objects["nodes"] = [classic_node("node-a", 1)]
    assert findings(cluster, "Volcano") == [Mentions("wrong:", "team/share →")]

    cluster.objects["nodes"] = None
    assert findings(cluster, "Volcano") == [Mentions("wrong:", "team/share →")]

    groups.clear()
    assert findings(cluster, "Volcano") == [Mentions("note: Volcano", "twice", "default-scheduler")]


def install_kueue(cluster: Terminal, queues: dict[str, list[str]], workloads: list[Object]) -> None:
    """Adds ClusterQueues with these flavors, and a LocalQueue of the same name for each. Only `racks` has a topology."""

    def cluster_queue(name: str) -> Object:
        covered = ["cpu"] if name == "cpus" else ["cpu", "manager.nvidia.com/gpu-memory"]
        group = {"coveredResources": covered, "flavors": [{"name": flavor} for flavor in queues[name]]}
        return {"metadata": {"name": name}, "spec": {"resourceGroups": [group]}}

    lists = {
        "resourceflavors": [{"metadata": {"name": "racks"}, "spec": {"topologyName": "t"}}, {"metadata": {"name": "flat"}}],
        "clusterqueues": [cluster_queue(name) for name in queues],
        "localqueues": [{"metadata": {"namespace": "team", "name": name}, "spec": {"clusterQueue": name}} for name in queues],
        "workloads": workloads,
    }
    cluster.answers |= {KUEUE: {}} | {f"{KUEUE}/{resource}": {"items": items} for resource, items in lists.items()}


def workload(name: str, queue: str, *, resource: str = MEMORY, status: Object | None = None, **topology: object) -> Object:
    """Kueue gives the pod set of every Job a topologyRequest with the index label."""
    request = {"podIndexLabel": "batch.kubernetes.io/job-completion-index", **topology}
    pod_set = {"template": {"spec": pending("", {resource: "1"})["spec"]}, "topologyRequest": request}
    return {"metadata": {"namespace": "team", "name": name}, "spec": {"queueName": queue, "podSets": [pod_set]}, "status": status}


def test_kueue_workload_is_wrong_only_if_it_waits_for_topology_aware_placement(cluster: Terminal) -> None:
    workloads = [
        workload("implied", "topology"),
        workload("explicit", "mixed", required="rack"),
        workload("flat", "mixed"),
        workload("no-gpu", "topology", resource="cpu"),
        workload("admitted", "topology", status={"admission": {"clusterQueue": "topology"}}),
        workload("finished", "topology", status={"conditions": [{"type": "Finished", "status": "True"}]}),
    ]
    install_kueue(cluster, {"topology": ["racks"], "mixed": ["racks", "flat"], "plain": ["flat"], "cpus": ["racks"]}, workloads)
    assert findings(cluster, "Kueue") == [Mentions("wrong:", MEMORY, "team/explicit, team/implied →", "ResourceClaimTemplate")]

    workloads.clear()
    assert findings(cluster, "Kueue") == [Mentions("note:", "short form", "mixed, topology →")]

    install_kueue(cluster, {"plain": ["flat"], "cpus": ["racks"]}, [workload("waiting", "plain")])
    assert findings(cluster, "Kueue") == []


@pytest.mark.parametrize(("tool", "root", "resource"), [("Volcano", VOLCANO, "podgroups"), ("Kueue", KUEUE, "resourceflavors")])
def test_forbidden_list_is_a_note_only_if_the_tool_is_installed(cluster: Terminal, tool: str, root: str, resource: str) -> None:
    """The API server authorizes a request before it finds that the resource does not exist."""
    cluster.answers[f"{root}/{resource}"] = FORBIDDEN
    assert findings(cluster, tool) == []

    cluster.answers[root] = {}

    assert findings(cluster, tool) == [Mentions("note:", "were not checked", "forbidden")]


def test_container_with_gpus_and_no_request_is_wrong_until_it_restarts(mixed):
    status = {"name": "main", "containerID": "containerd://0123456789abcdef", "state": {"running": {}}}
    metadata = {"namespace": "default", "name": "miner", "uid": "miner"}
    spec = {"nodeName": "node-a", "containers": [{"name": "main"}]}
    mixed.objects["pods"].append(
        {"metadata": metadata, "spec": spec, "status": {"phase": "Running", "containerStatuses": [status]}}
    )
    mixed.objects["events"].append(
        {
            "metadata": {"namespace": "default", "name": "miner.1"},
            "involvedObject": {"kind": "Pod", **metadata},
            "source": {"host": "node-a"},
            "type": "Warning",
            "reason": "VgpuGpuWithoutRequest",
            "message": "container main (ID 0123456789abc) has the GPUs of NVIDIA_VISIBLE_DEVICES=all without a request",
        }
    )
    expected = [Mentions("wrong: these containers have GPUs without a request", "default/miner/main →", "pod-resources")]

    assert (mixed.findings(), mixed.findings("node-a"), mixed.findings("node-b")) == (expected, expected, [])

    status["containerID"] = "containerd://fedcba9876543210"
    assert mixed.findings() == []
