"""Which nodes, claims and releases `kubectl vgpu doctor` reports, and which it leaves out."""

from datetime import datetime

import pytest

from vgpu_kubectl.commands.doctor.command import doctor
from vgpu_kubectl.commands.doctor.finding import join_names
from vgpu_kubectl.commands.doctor.policy.cluster_checks import check_claims, check_release
from vgpu_kubectl.commands.doctor.policy.node_checks import check_gpus, check_readiness
from vgpu_kubectl.model.cluster import read_cluster
from vgpu_kubectl.output.prose import as_text
from vgpu_testkit.kubectl.documents import (
    claim,
    classic_node,
    our_pod,
    share_device,
    slice_of,
    waiting_claim,
)
from vgpu_testkit.kubectl.in_process import json_output
from vgpu_testkit.kubectl.terminal import EVENT, Terminal
from vgpu_testkit.messages import Mentions

LONG_AGO, NOW = "2026-01-01T00:00:00Z", "2026-01-02T00:00:00Z"


def findings(terminal: Terminal, node: str = "") -> list[str]:
    """node-a works. The services on node-b are not ready, and publish no GPU. node-c has no GPUs and no label."""
    labelled = [{"metadata": {"name": name, "labels": {"manager.nvidia.com/vgpu": "true"}}} for name in ("node-a", "node-b")]
    terminal.objects["nodes"] = [classic_node("node-a", 1) | labelled[0], labelled[1], {"metadata": {"name": "node-c"}}]
    terminal.objects["resourceclaims"] = []
    terminal.objects["pods"] += [our_pod(name, node="node-b", port=9401, is_ready=False) for name in ("dra-plugin", "registry")]
    terminal.objects["pods"].append(our_pod("device-plugin", node="node-a", port=9401))
    ours = {"involvedObject": {"kind": "Node", "name": "node-b"}, "reportingComponent": "vgpu-dra-plugin"}
    terminal.objects["events"] += [
        {**EVENT, **ours, "reason": "GpuLost", "message": "GPU 2"},
        {**EVENT, "involvedObject": {"kind": "Node", "name": "node-a"}, "reportingComponent": "kubelet"},
    ]
    return [finding["said"] for finding in json_output(terminal, doctor, node=node)["findings"] if finding["verdict"] != "ok"]


def test_all_problems_of_gpu_nodes_are_reported_and_no_others(terminal: Terminal) -> None:
    assert [finding for finding in findings(terminal) if "node-" in finding] == [
        Mentions("usage", "on node-b"),
        Mentions("node-b", "GpuLost", "GPU 2"),
        Mentions("dra-plugin", "node-b", "not ready"),
        Mentions("registry", "node-b", "not ready"),
        Mentions("no GPU", "node-b"),
    ]


@pytest.mark.parametrize(("node", "expected"), [("node-a", []), ("node-c", [Mentions("manager.nvidia.com/vgpu=true")])])
def test_check_of_one_node_ignores_the_others(terminal: Terminal, node: str, expected: list[str]) -> None:
    assert findings(terminal, node) == expected


@pytest.mark.parametrize(
    ("version", "verdict"), [("v1.36.3", "ok"), ("v1.36.2+k3s1", "note"), ("v1.34.0", "note"), ("unknown", "wrong")]
)
def test_minimum_releases_are_inclusive(version: str, verdict: str) -> None:
    finding = check_release(version)

    assert (finding.verdict, bool(finding.advice)) == (verdict, verdict != "ok")


@pytest.mark.parametrize(("pods", "since", "verdict"), [(("user",), LONG_AGO, "ok"), ((), NOW, "ok"), ((), LONG_AGO, "wrong")])
def test_claim_is_unused_only_if_it_is_old_and_has_no_pod(pods: tuple[str, ...], since: str, verdict: str) -> None:
    held = claim("held", *pods, device="gpu-0")
    held["status"]["allocation"]["allocationTimestamp"] = since

    assert [finding.verdict for finding in check_claims([waiting_claim(), held], now=datetime.fromisoformat(NOW))] == [verdict]


def test_failed_check_is_not_also_reported_as_passed() -> None:
    tainted = read_cluster([slice_of("node-a", share_device(0, taints=({"key": "lost", "effect": "NoSchedule"},)))], ()).gpus

    assert [(finding.verdict, finding.said) for finding in check_gpus(tainted, (), stopped=())] == [
        ("wrong", Mentions("(lost)", "node-a/0"))
    ]
    assert [finding.verdict for finding in check_readiness({("node-a", "registry"): "no socket"})] == ["wrong"]


def test_long_list_of_names_ends_with_the_number_left_out() -> None:
    assert [join_names(list(names)) for names in ("abcde", "abcdefg")] == ["a, b, c, d, e", "a, b, c, d, e and 2 more"]


def test_volume_that_blocks_a_pod_of_the_driver_is_reported(terminal: Terminal) -> None:
    blocked = our_pod("nri-plugin", node="node-a", port=9402, is_ready=False) | {"status": {"phase": "Pending"}}
    failure = {"reason": "FailedMount", "message": 'MountVolume.SetUp failed for volume "nri" : not a directory'}
    terminal.objects["pods"].append(blocked)
    terminal.objects["events"].append({"metadata": blocked["metadata"], "involvedObject": {"name": "nri-plugin"}, **failure})

    assert Mentions("node-a", "volume nri", "not a directory") in findings(terminal, "node-a")


@pytest.mark.parametrize(("version", "needs_gate"), [("v1.34.0", True), ("v1.35.9", True), ("v1.36.0", False)])
def test_release_without_sharing_by_default_names_the_feature_gate(version: str, needs_gate: bool) -> None:
    assert ("each share takes a whole GPU" in as_text(check_release(version).advice)) == needs_gate
