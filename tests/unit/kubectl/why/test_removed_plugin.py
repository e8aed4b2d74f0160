"""A device plugin has stopped or was removed from a node of dra-plugin, without a drain."""

import pytest

from vgpu_kubectl.commands.doctor.command import doctor
from vgpu_kubectl.commands.top import top
from vgpu_kubectl.commands.ui.reading import PageReader
from vgpu_kubectl.parser import cluster_parser
from vgpu_kubectl.sources.cluster import ApiSource
from vgpu_testkit.dra.values import h100
from vgpu_testkit.kubectl.documents import CLASSES, classic_pod, device_class, our_pod
from vgpu_testkit.kubectl.in_process import json_output, opened_api
from vgpu_testkit.kubectl.scheduling import published
from vgpu_testkit.kubectl.tenant import NO_ROOM
from vgpu_testkit.messages import Mentions

GPU = "nvidia.com/gpu"
TAINT = {"key": "manager.nvidia.com/other-gpu-stack", "value": "nvidia.com_gpu", "effect": "NoSchedule"}
NO_ENDPOINT = {"reason": "CreateContainerConfigError", "message": f"endpoint not found in cache for a registered resource: {GPU}"}
BLOCKS = (
    "the device plugin for nvidia.com/gpu was removed from node-a, but these pods still hold its devices, so no container with "
    "that resource can start or restart there: team/old"
)
DELETE = Mentions("delete them; risk: the pod loses its files", "`kubectl delete pod/old -n team --timeout=5m`")
WAIT = "the device plugin for nvidia.com/gpu has stopped on node-a; wait: the GPUs return within six minutes unless it restarts"


@pytest.fixture
def cluster(tenant):
    """An administrator's view of node-a, five minutes after the removal. `team/old` got its GPU from the plugin."""
    slices = published("node-a", h100(0))
    for resource_slice in slices:
        for device in resource_slice["spec"].get("devices", ()):
            device["taints"] = [TAINT]
    classes = [*CLASSES, device_class("plain", "gpu", extendedResourceName=GPU)]
    tenant.terminal.hidden = []
    tenant.objects |= {"resourceslices": slices, "deviceclasses": classes, "devicetaintrules": []}
    tenant.objects["pods"].append(our_pod("dra-plugin", node="node-a", port=9401))
    set_amounts(tenant, capacity=0, allocatable=0)
    add_plain(tenant, "old", node="node-a")["metadata"]["namespace"] = "team"
    add_plain(tenant, "converted", node="node-a", extendedResourceClaimStatus=extended_claim("converted"))
    add_plain(tenant, "finished", node="node-a", phase="Succeeded")
    add_plain(tenant, "elsewhere", node="node-b")
    return tenant


def set_amounts(cluster, *, capacity, allocatable):
    status = {"capacity": {GPU: str(capacity)}, "allocatable": {GPU: str(allocatable)}}
    elsewhere = {"metadata": {"name": "node-b"}, "status": {"capacity": {GPU: "1"}, "allocatable": {GPU: "1"}}}
    cluster.objects["nodes"] = [{"metadata": {"name": "node-a"}, "status": status}, elsewhere]


def extended_claim(pod):
    return {"resourceClaimName": pod, "requestMappings": [{"containerName": "main", "resourceName": GPU, "requestName": "gpu"}]}


def add_plain(cluster, name, *, node="", **status):
    pod = classic_pod(name, 1, node=node)
    return cluster.add("Pod", name, spec=pod["spec"], status=pod["status"] | status)


def add_blocked(cluster):
    statuses = [{"name": "main", "state": {"waiting": NO_ENDPOINT}}]
    claim = extended_claim("new")
    add_plain(cluster, "new", node="node-a", phase="Pending", containerStatuses=statuses, extendedResourceClaimStatus=claim)


def delete_old(cluster):
    cluster.objects["pods"] = [pod for pod in cluster.objects["pods"] if pod["metadata"]["name"] != "old"]


def failures(cluster, node=""):
    findings = json_output(cluster.terminal, doctor, node=node)["findings"]
    about = (finding for finding in findings if "the device plugin" in finding["said"] or "schedulable" in finding["said"])
    return [(finding["verdict"], finding["said"], finding["advice"]) for finding in about]


def top_output(cluster):
    return json_output(cluster.terminal, lambda _, api: top(cluster_parser().parse_args(["top", "-ojson"]), ApiSource(api)))


def page(cluster):
    with opened_api(cluster.terminal) as api:
        return PageReader(api, find_budgets=ApiSource(api).budgets_of).read(())


def test_why_and_the_page_name_the_old_pod_to_a_container_that_cannot_start(cluster):
    add_blocked(cluster)

    assert cluster.why("new") == [BLOCKS, DELETE, Mentions("endpoint not found")]
    assert [entry["reasons"] for entry in page(cluster)["waiting"]] == [cluster.why("new")]


def test_tenant_learns_that_a_removed_plugin_is_the_cause(cluster):
    add_blocked(cluster)
    cluster.terminal.hidden = ["pods"]
    cluster.objects |= {"nodes": None, "resourceslices": None}

    assert cluster.why("new")[:2] == [
        Mentions("device plugin for nvidia.com/gpu was removed from node-a", "a pod of another namespace"),
        Mentions("ask an administrator to run `kubectl vgpu doctor node-a`"),
    ]


@pytest.mark.parametrize(("capacity", "verdict"), [(0, Mentions("was removed", "default/elsewhere")), (1, Mentions("healthy"))])
def test_running_old_pod_is_warned_only_after_the_removal(cluster, capacity, verdict):
    cluster.objects["nodes"][1]["status"] = {"capacity": {GPU: str(capacity)}}

    assert cluster.why("elsewhere")[0] == verdict


def test_why_names_the_old_pod_to_a_pod_without_a_node(cluster):
    add_plain(cluster, "new")

    assert cluster.why("new")[1] == Mentions(BLOCKS, "`kubectl delete pod/old -n team --timeout=5m`")


@pytest.mark.parametrize("node", ["", "node-a"])
def test_doctor_names_the_old_pod_instead_of_another_stack(cluster, node):
    assert failures(cluster, node) == [("wrong", BLOCKS, DELETE)]


@pytest.mark.parametrize("has_another_plugin_node", [True, False])
def test_top_and_the_page_name_the_old_pod(cluster, has_another_plugin_node):
    cluster.objects["nodes"] = cluster.objects["nodes"][: 1 + has_another_plugin_node]

    shown = top_output(cluster)

    assert (shown["classic"][0]["node"], shown["classic"][0]["pods"]) == ("node-a", {"team/old": 1})
    assert Mentions(BLOCKS.removeprefix("the ")) in shown["notes"]
    assert Mentions(BLOCKS.removeprefix("the ")) in page(cluster)["notes"]


def test_top_assumes_no_removal_without_the_permission_to_list_nodes(cluster):
    cluster.objects["nodes"] = None

    shown = top_output(cluster)

    assert shown["classic"][0]["pods"] == {"team/old": 1}
    assert Mentions("was removed") not in shown["notes"]


def test_advice_is_to_wait_while_kubelet_still_reports_the_capacity(cluster):
    set_amounts(cluster, capacity=8, allocatable=0)
    delete_old(cluster)
    cluster.pending("share", 8, NO_ROOM)

    assert cluster.why("share")[1] == WAIT
    assert [f"{said}; {advice}" for _, said, advice in failures(cluster)] == [WAIT]


def test_old_pod_is_named_before_it_blocks_others(cluster):
    set_amounts(cluster, capacity=8, allocatable=0)

    assert failures(cluster) == [("wrong", Mentions("has stopped on node-a", "six minutes", "team/old"), DELETE)]


def test_advice_is_to_wait_after_the_old_pod_is_deleted(cluster):
    delete_old(cluster)

    assert failures(cluster) == [("wrong", Mentions("was removed from node-a"), Mentions("wait", "within a minute"))]


def test_running_plugin_is_another_stack(cluster):
    set_amounts(cluster, capacity=8, allocatable=8)

    assert failures(cluster) == [("wrong", Mentions("other-gpu-stack nvidia.com_gpu"), Mentions("remove the other GPU stack"))]
