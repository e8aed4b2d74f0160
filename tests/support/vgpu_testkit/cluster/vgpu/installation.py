"""A cluster and an installation of the product that consecutive test modules share."""

import json
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from pathlib import Path

from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_testkit.cluster.vgpu.deployment import deployed
from vgpu_testkit.cluster.vgpu.services import VgpuCluster

_Deploy = Callable[[Cluster, Path, Path], AbstractContextManager[VgpuCluster]]


class SharedCluster:
    """Starts a cluster at the first `use`, and keeps it until `stop`."""

    def __init__(self) -> None:
        self._stack = ExitStack()
        self._running: Cluster | None = None

    def use(self, start: Callable[[ExitStack], Cluster]) -> Cluster:
        """Returns the running cluster. If there is none, `start` starts one that stops with the given stack."""
        if self._running is None:
            self._running = start(self._stack)
        return self._running

    def stop(self) -> None:
        """Removes the cluster, if it runs."""
        self._running = None
        self._stack.close()


class SharedInstallation:
    """Installs a kustomization at the first `use`, and keeps it until `remove`."""

    def __init__(self, kustomization: Path, deploy: _Deploy = deployed) -> None:
        self._deploy = deploy
        self._kustomization = kustomization
        self._stack = ExitStack()
        self._running: VgpuCluster | None = None

    @property
    def is_installed(self) -> bool:
        return self._running is not None

    @contextmanager
    def use(self, cluster: Cluster, native: Path) -> Iterator[VgpuCluster]:
        """The running product. Afterwards the simulated GPUs are restored, and the default namespace has no Events."""
        if self._running is None:
            self._running = self._stack.enter_context(self._deploy(cluster, native, self._kustomization))
        running = self._running
        node = running.stack.node
        gpus = json.loads(node.nvml_state.read_text())["gpus"]
        yield running
        if self._running is running:
            node.update_nvml(lambda state: state.update(gpus=gpus))
        cluster.api.delete("/api/v1/namespaces/default/events")

    def remove(self) -> None:
        """Uninstalls the product, if it is installed."""
        self._running = None
        self._stack.close()
