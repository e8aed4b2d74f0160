"""Small shares fill a GPU's memory and can be resized, with the setting that `why` and `resize` name."""

import json
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.node.manifests import GIB
from vgpu_testkit.cluster.vgpu.deployment import kubectl_vgpu
from vgpu_testkit.cluster.vgpu.pods import STAY, Namespace
from vgpu_testkit.cluster.vgpu.services import VgpuCluster, installed
from vgpu_testkit.cluster.vgpu.webhook import webhook
from vgpu_testkit.containerd import vgpu_node
from vgpu_testkit.containerd.vgpu_node import Slice


@pytest.fixture(scope="module")
def vgpu(running_cluster: Cluster, native: Path) -> Iterator[VgpuCluster]:
    with (
        installed(running_cluster, native, fixture="l40s") as running,
        webhook(running_cluster, "--webhook-namespace=kube-public"),
    ):
        yield running


@pytest.fixture
def configuration(vgpu: VgpuCluster, tmp_path: Path) -> Iterator[Path]:
    """The file of the node's configuration."""
    file = tmp_path / "default"
    file.write_text("deviceCoresRatio: 100")
    vgpu.stack.dra.environment["VGPU_CONFIG_DIR"] = str(tmp_path)
    vgpu.stack.dra.kill()
    vgpu.stack.dra.start()
    vgpu.wait_published()
    yield file
    file.write_text("deviceCoresRatio: 100")


def _create(namespace: Namespace, count: int) -> list[str]:
    gpu = json.loads(namespace.vgpu.stack.node.nvml_state.read_text())["gpus"][0]
    assert gpu["name"] == "NVIDIA L40S"
    resources = {"limits": {"manager.nvidia.com/memory": "2000Mi"}}
    container = {"name": "main", "image": vgpu_node.IMAGE, "command": ["/bin/sh", "-c", STAY], "resources": resources}
    metadata = {"generateName": "notebook-", "annotations": {"manager.nvidia.com/use-gpu": gpu["uuid"]}}
    document = {"metadata": metadata, "spec": {"containers": [container], "terminationGracePeriodSeconds": 0}}
    return [namespace.create(document) for _ in range(count)]


def test_advised_ratio_lets_22_shares_run_on_one_l40s_and_one_of_them_grow(namespace: Namespace, configuration: Path) -> None:
    cluster, running = namespace.vgpu.cluster, _create(namespace, 10)
    namespace.wait_running(*running)
    waiting = _create(namespace, 12)
    namespace.wait_event(waiting[0], "cannot allocate all claims")

    (setting,) = set(
        re.findall(r"deviceCoresRatio: \d+", kubectl_vgpu(cluster, "why", waiting[0], "-o", "json", expected={0, 1}))
    )
    with pytest.raises(AssertionError, match="deviceCoresRatio"):
        kubectl_vgpu(cluster, "resize", running[0], "--memory=3Gi")
    configuration.write_text(setting)

    namespace.wait_running(*waiting)
    kubectl_vgpu(cluster, "resize", running[0], "--memory=3Gi")
    assert namespace.slices_now(running[0]) == {0: Slice(memory_bytes=3 * GIB, cores_percent=None)}
    for name in (*running[1:], *waiting):
        assert namespace.slices_now(name) == {0: Slice(memory_bytes=2000 << 20, cores_percent=None)}
