"""The three services as containers of the DaemonSet's pod, with what tests ask of them as processes.

kubelet starts them, and starts them again.
"""

import json
import os
import signal
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.vgpu.rollout import PODS
from vgpu_simulator.node.daemons import Daemon, DaemonFailed, Stack
from vgpu_simulator.node.folders import Node

_STARTED_S = 60.0
_POLL_S = 0.1


@dataclass(kw_only=True)
class PodDaemon(Daemon):
    """One service in its container."""

    cluster: Cluster

    @property
    def pid(self) -> int:
        """The host PID of the container's first process, which starts the service again if that is killed."""
        container = self.status()["containerID"].removeprefix("containerd://")
        return int((self.cluster.root / f"c/state/io.containerd.runtime.v2.task/k8s.io/{container}/init.pid").read_text())

    @property
    def has_ended(self) -> bool:
        return "running" not in self.status()["state"]

    def status(self) -> Object:
        """What the pod's status says of the container."""
        (pod,) = self.cluster.api.get(PODS)["items"]
        found: Object = next(status for status in pod["status"]["containerStatuses"] if status["name"] == self.name)
        return found

    def start(self) -> None:
        """Returns when kubelet has started the container again."""
        deadline = time.monotonic() + _STARTED_S
        while self.has_ended:
            if time.monotonic() > deadline:
                raise DaemonFailed(f"kubelet has not started {self.name} again: {self.status()}")
            time.sleep(_POLL_S)

    def end(self, number: signal.Signals) -> int:
        """Sends the signal. kubelet will start the container again."""
        os.kill(self.pid, number)
        return 0

    def entries(self) -> list[dict[str, Any]]:
        """The JSON lines of the container's log."""
        (pod,) = self.cluster.api.get(PODS)["items"]
        lines = self.cluster.api.log("vgpu-manager", pod["metadata"]["name"], container=self.name).splitlines()
        return [json.loads(line) for line in lines if line.startswith("{")]

    def _check_runs(self) -> None:
        """A container that ended is started again: there is nothing to give up."""


def pod_stack(cluster: Cluster, node: Node) -> Stack:
    """The services of the one pod on the cluster's node."""

    def daemon(name: str, socket: str) -> PodDaemon:
        return PodDaemon(name=name, module="", debug_socket=node.run_dir / socket, log=Path(), arguments=[], cluster=cluster)

    return Stack(
        node=node,
        dra=daemon("dra-plugin", "debug/dra.sock"),
        nri=daemon("nri-plugin", "debug/nri.sock"),
        registry=daemon("registry", "registry/registry.sock"),
    )
