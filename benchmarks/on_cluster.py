"""A test cluster for one benchmark."""

import os
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.programs import DEFAULT_RELEASE
from vgpu_simulator.containerd.daemon import find_containerds


@contextmanager
def running_cluster(version: str) -> Iterator[Cluster]:
    """A cluster on this version of containerd, with Kubernetes' default client limits. It is removed at the end."""
    root = Path(tempfile.mkdtemp(prefix="vk"))  # a short path, for kubelet's sockets
    release = os.environ.get("K8S") or DEFAULT_RELEASE
    cluster = Cluster(root, containerd=find_containerds()[version], release=release, controller_qps=None)
    try:
        cluster.start()
        yield cluster
    finally:
        cluster.stop()
        shutil.rmtree(root)
