"""A real cluster with our services, our webhook with packing and legacy names, KubeRay, and Kueue as recipes/kueue sets it up."""

import os
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
import yaml

from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.programs import DEFAULT_RELEASE
from vgpu_simulator.cluster.vgpu.rollout import kubectl
from vgpu_simulator.containerd import image
from vgpu_simulator.containerd.daemon import find_containerds
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster import kuberay
from vgpu_testkit.cluster.kueue import RECIPE, WORKLOADS, Kueue, install
from vgpu_testkit.cluster.vgpu.pods import Namespace, opened
from vgpu_testkit.cluster.vgpu.services import VgpuCluster, installed
from vgpu_testkit.cluster.vgpu.webhook import packing_webhook
from vgpu_testkit.host.tmpfs import mounted_tmpfs

_HERE = Path(__file__).parent


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    for item in items:
        if item.path.is_relative_to(_HERE):
            item.add_marker(pytest.mark.kueue)
            item.add_marker(pytest.mark.timeout(600))  # any test can be the one that starts the cluster


@pytest.fixture(scope="session")
def cluster() -> Iterator[Cluster]:
    containerd = find_containerds().get("2")
    if containerd is None or os.geteuid() != 0:
        pytest.fail("these tests require root and containerd 2: run make containerd")
    with ExitStack() as stack:
        root = Path(tempfile.mkdtemp(prefix="vq"))  # short, for the paths of sockets
        stack.callback(shutil.rmtree, root)
        stack.enter_context(mounted_tmpfs(root))
        release = os.environ.get("K8S") or DEFAULT_RELEASE
        # Kueue's pod waits for the Secret with its certificate, which kubelet updates once per period.
        running = Cluster(root, containerd=containerd, release=release, kubelet_config={"syncFrequency": "3s"})
        stack.callback(running.stop)
        running.start()
        yield running


@pytest.fixture(scope="session")
def vgpu(cluster: Cluster, native: Path) -> Iterator[VgpuCluster]:
    """The node also has the image that the recipe names, made of busybox and `read-limits`."""
    archive = cluster.root / "ubuntu.tar"
    image.write_image(archive, name="docker.io/library/ubuntu:24.04", files={"/bin/read-limits": native / "read-limits"})
    cluster.containerd.import_image(archive)
    with installed(cluster, native) as running, packing_webhook(cluster, "--webhook-namespace=default"):
        yield running


@pytest.fixture(scope="session")
def kueue(vgpu: VgpuCluster) -> Kueue:
    kuberay.install(vgpu.cluster)  # first, so that Kueue finds its CRDs at startup
    running = install(vgpu.cluster, yaml.safe_load((RECIPE / "configuration.yaml").read_text()))
    kubectl(vgpu.cluster, "apply", "-f", str(RECIPE / "queues.yaml"))
    return running


@pytest.fixture
def namespace(vgpu: VgpuCluster, kueue: Kueue) -> Iterator[Namespace]:
    """The default namespace with the recipe's queue and templates. Afterwards it has no jobs, and the quota is free."""
    cluster = vgpu.cluster
    with opened(vgpu) as found:
        kubectl(cluster, "apply", "-f", str(RECIPE / "templates.yaml"))
        yield found
        kubectl(cluster, "delete", "jobs,rayclusters", "--all")
    wait_until(lambda: not cluster.api.get(WORKLOADS)["items"], "the Workloads are gone")
