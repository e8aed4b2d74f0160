"""A real control plane with our webhook, components/karpenter and autoscaling."""

import os
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.programs import DEFAULT_RELEASE
from vgpu_simulator.containerd.daemon import find_containerds
from vgpu_testkit.autoscaling import controller
from vgpu_testkit.cluster.packing import DRA
from vgpu_testkit.cluster.vgpu.webhook import packing_webhook
from vgpu_testkit.host.tmpfs import mounted_tmpfs

_HERE = Path(__file__).parent


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    for item in items:
        if item.path.is_relative_to(_HERE):
            item.add_marker(pytest.mark.autoscalers)
            item.add_marker(pytest.mark.timeout(1800))  # the shipped timers of Karpenter and the controller apply


@pytest.fixture(scope="session")
def cluster() -> Iterator[Cluster]:
    containerd = find_containerds().get("2")
    if containerd is None or os.geteuid() != 0:
        pytest.fail("these tests require root and containerd 2: run make containerd")
    with ExitStack() as stack:
        root = Path(tempfile.mkdtemp(prefix="va"))  # short, for the paths of sockets
        stack.callback(shutil.rmtree, root)
        stack.enter_context(mounted_tmpfs(root))
        running = Cluster(root, containerd=containerd, release=os.environ.get("K8S") or DEFAULT_RELEASE)
        stack.callback(running.stop)
        running.start()
        stack.enter_context(controller.installed(running))
        yield running


@pytest.fixture(scope="module", autouse=True)
def webhook(cluster: Cluster) -> Iterator[None]:
    with packing_webhook(cluster, "--webhook-namespace=kube-public", "--larger-gpus-may-come=true"):
        yield


@pytest.fixture(scope="module")
def extended_resource(cluster: Cluster) -> Iterator[None]:
    """Our nodes serve plain nvidia.com/gpu too, as with components/extended-resource."""
    path = f"{DRA}/deviceclasses/gpu-manager"
    cluster.api.patch(path, {"spec": {"extendedResourceName": "nvidia.com/gpu"}})
    yield
    cluster.api.patch(path, {"spec": {"extendedResourceName": None}})
