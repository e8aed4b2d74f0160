"""A node boots without NVIDIA's kernel module. NVIDIA's real runtime then cannot create dra-plugin's container."""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from vgpu_simulator.cluster.vgpu.rollout import kubectl
from vgpu_testkit.cluster.one_node.installed import used_cluster
from vgpu_testkit.cluster.one_node.node import OneNode
from vgpu_testkit.cluster.pods import PODS
from vgpu_testkit.kubectl.live import wait_for_why
from vgpu_testkit.used_machine.scene import MEDIA, UsedMachine


@pytest.fixture
def node(containerd_program: Path, native: Path, tmp_path: Path) -> Iterator[OneNode]:
    with used_cluster(containerd_program, native, tmp_path, UsedMachine(workloads=(MEDIA,))) as started:
        started.install_toolkit()
        yield started


@pytest.mark.timeout(1200)
def test_deleted_pod_ends_by_the_command_of_why_and_its_successor_runs_after_the_repair(node: OneNode) -> None:
    cluster, name = node.cluster, node.pods()[MEDIA.name]["metadata"]["name"]
    node.cut_power()
    with node.without_module():
        node.boot()
        wait_for_why(cluster, name, "NVIDIA's kernel module is not loaded")

        kubectl(cluster, "delete", "pod", name, "--wait=false")
        kubectl(cluster, "delete", "pod", "database", "--timeout=2m")  # the control, which has no claim
        reasons = wait_for_why(cluster, name, "stays Terminating", "kernel module is not loaded", "none of its containers runs")
        (command,) = re.findall(r"`kubectl (delete [^`]*)`", reasons)
        kubectl(cluster, *command.split())

        assert not cluster.api.exists(f"{PODS}/{name}")
        node.cut_power()
    node.boot()

    node.wait_ready(MEDIA.name)
    with node.holding({MEDIA.name: 8192}) as held_mib:
        assert held_mib == {MEDIA.name: MEDIA.share_mib}
