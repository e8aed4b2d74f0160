"""`kubectl vgpu doctor` reads nothing twice."""

from argparse import Namespace
from urllib.parse import urlsplit

import pytest

from vgpu_kubectl.commands.doctor.command import doctor
from vgpu_kubectl.installation.reading import list_pods, read_installation
from vgpu_testkit.kubectl.api_server import ApiServer
from vgpu_testkit.kubectl.documents import our_pod
from vgpu_testkit.kubectl.in_process import json_output, opened_api
from vgpu_testkit.kubectl.terminal import NOTEBOOK, Terminal

SLICES, PODS = "/apis/resource.k8s.io/v1/resourceslices", "/api/v1/pods"
POLICIES = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies"


@pytest.fixture
def requested(terminal: Terminal, monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The requested paths. The cluster has a warning, and lacks a class and a policy, so every check needs the slices."""
    plugin = our_pod("dra-plugin", node="node-a", port=9401)
    labels = {"app.kubernetes.io/part-of": "vgpu-manager"}
    daemon_set = {
        "metadata": {"namespace": "vgpu-manager", "name": "vgpu-manager", "labels": labels},
        "spec": {"template": plugin},
    }
    event = {
        "metadata": {"namespace": "default", "name": "e"},
        "involvedObject": {"kind": "Node", "name": "node-a"},
        "type": "Warning",
        "reason": "VgpuLimitsNotKept",
        "reportingComponent": "vgpu-dra-plugin",
    }
    terminal.objects |= {"pods": [plugin], "daemonsets": [daemon_set], "events": [event], "deployments": []}
    terminal.objects |= {"deviceclasses": [{"metadata": {"name": "vgpu-manager"}}], "nodes": [{"metadata": {"name": "node-a"}}]}
    terminal.answers[POLICIES] = {"items": []}
    paths, answer = [], ApiServer.answer

    def record(server: ApiServer, path: str) -> tuple[int, bytes]:
        paths.append(urlsplit(path).path)
        return answer(server, path)

    monkeypatch.setattr(ApiServer, "answer", record)
    return paths


@pytest.mark.parametrize(("node", "expected"), [("", (1, 1)), ("node-a", (1, 0))])
def test_slices_and_pods_are_listed_once(terminal: Terminal, requested: list[str], node: str, expected: tuple[int, int]) -> None:
    json_output(terminal, doctor, node=node)

    assert (requested.count(SLICES), requested.count(PODS)) == expected


@pytest.mark.parametrize("node", ["", "node-a"])
def test_no_path_is_requested_twice(terminal: Terminal, requested: list[str], node: str) -> None:
    terminal.objects["nodes"][0]["metadata"]["labels"] = {"manager.nvidia.com/vgpu": "true"}

    json_output(terminal, doctor, node=node)

    assert "/apis/apps/v1/namespaces/vgpu-manager/daemonsets" in requested
    assert sorted({path for path in requested if requested.count(path) > 1}) == []
    assert ("/api/v1/nodes" in requested) == (not node)


@pytest.mark.usefixtures("requested")
def test_the_list_of_all_pods_omits_those_of_the_installation(terminal: Terminal) -> None:
    terminal.objects["pods"].append(NOTEBOOK)
    with opened_api(terminal) as api:
        installation = read_installation(api)
        terminal.objects["pods"][0] = our_pod("later", node="node-a", port=9401)

        assert [pod["metadata"]["name"] for pod in list_pods(api, installation)] == ["dra-plugin", "notebook"]


def test_each_page_of_the_slices_is_read_once(terminal: Terminal, requested: list[str]) -> None:
    others = [{"metadata": {"name": f"nic-{i}"}, "spec": {"driver": "nic.example.com", "devices": []}} for i in range(500)]
    terminal.objects["resourceslices"] = [*others, *terminal.objects["resourceslices"]]

    json_output(terminal, doctor, node="")

    assert requested.count(SLICES) == 2


def test_a_second_run_lists_the_slices_again(terminal: Terminal, requested: list[str]) -> None:
    with opened_api(terminal) as api:
        doctor(Namespace(node=""), api)
        doctor(Namespace(node=""), api)

    assert requested.count(SLICES) == 2


def test_nodes_are_listed_once(terminal: Terminal, requested: list[str]) -> None:
    """The checks of the pods' coverage, of slices without a node, and of the autoscaler all need them."""
    terminal.objects["pods"][0]["spec"] |= {"nodeName": "node-b", "nodeSelector": {"pool": "gpu", "zone": "a"}}
    labels = {"node-b": {}, "node-c": {"pool": "gpu", "zone": "a", "rack": "1"}, "node-d": {"pool": "gpu", "zone": "b"}}
    terminal.objects["nodes"] = [
        {"metadata": {"name": name, "labels": namespace_labels}} for name, namespace_labels in labels.items()
    ]

    said = [finding["said"] for finding in json_output(terminal, doctor, node="")["findings"]]

    assert "these GPU nodes have no vgpu-manager pod, so GPU pods cannot start there: node-c" in said
    assert "these nodes do not exist, but their ResourceSlices still publish GPUs: node-a" in said
    assert requested.count("/api/v1/nodes") == 1
