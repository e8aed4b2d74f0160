"""Lays out a test cluster's node as NVIDIA's GPU Operator does: a driver container's root, and the real container toolkit.

Sources: NVIDIA/gpu-driver-container (ubuntu24.04/nvidia-driver), nvidia-container-toolkit (cmd/nvidia-ctk-installer),
gpu-operator (assets/state-driver) and k8s-driver-manager (cmd/driver-manager).
"""

import re
import shutil
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from unittest import mock

from vgpu_simulator.cluster.kubernetes import CONTAINERD, Cluster
from vgpu_simulator.cluster.vgpu import gpu_host
from vgpu_simulator.cluster.vgpu.rollout import kubectl
from vgpu_simulator.containerd import configuration, image
from vgpu_simulator.node.folders import Node
from vgpu_simulator.polling import wait_until
from vgpu_testkit.nvidia.parts import toolkit_dir

CLIENT_LABEL = "nvidia.com/gpu.deploy.client"
DRIVER_ROOT = "/run/nvidia/driver"
TOOLKIT = "/usr/local/nvidia/toolkit"

_SPEC = "management.nvidia.com-gpu.yaml"
_DAEMONSETS = "/apis/apps/v1/namespaces/kube-system/daemonsets"
_DRIVER_PODS = "/api/v1/namespaces/kube-system/pods?labelSelector=app%3Dnvidia-driver"
_RUNTIME = f'#!/bin/sh\nPATH=$PATH:/usr/sbin XDG_CONFIG_HOME={TOOLKIT}/.config exec {TOOLKIT}/nvidia-container-runtime "$@"\n'
_CONFIG = f"""
[nvidia-container-cli]
root = "{DRIVER_ROOT}"
[nvidia-container-runtime]
mode = "cdi"
runtimes = ["runc"]
[nvidia-container-runtime.modes.cdi]
default-kind = "management.nvidia.com/gpu"
[nvidia-ctk]
path = "{TOOLKIT}/nvidia-ctk"
"""


@dataclass(frozen=True, kw_only=True)
class GpuOperator:
    """What the operator's containers do on the node. The driver's files and device nodes are copies of those of `node`."""

    cluster: Cluster
    node: Node

    def run(self, *command: str) -> str:
        return gpu_host.run_on(self.cluster.machine, *command)

    def start_driver(self, digest: str) -> None:
        """Mounts a new root file system with its own /dev, and records the digest of the driver's configuration."""
        rootfs = self.node.root / "rootfs"
        self.run("cp", "-a", str(self.node.driver_root), str(rootfs))
        self.run("mkdir", "-p", DRIVER_ROOT, f"{rootfs}/dev")
        self.run("mount", "--bind", str(rootfs), DRIVER_ROOT)
        self.run("mount", "--bind", str(self.node.dev_root), f"{DRIVER_ROOT}/dev")
        self.run("sh", "-c", 'echo "$0" >/run/nvidia/nvidia-driver.state', digest)

    def stop_driver(self) -> None:
        """Unmounts the root file system and deletes it, so that a stale mount is empty."""
        if (self.node.root / "rootfs").exists():
            self.run("umount", "--lazy", "--recursive", DRIVER_ROOT)
            shutil.rmtree(self.node.root / "rootfs")

    def install_toolkit(self) -> None:
        """Replaces the toolkit's directory, and generates the CDI devices that the runtime class `nvidia` injects."""
        folder = self.node.root / "nvidia/toolkit"
        shutil.rmtree(folder, ignore_errors=True)
        shutil.copytree(toolkit_dir(), folder)
        config = folder / ".config/nvidia-container-runtime/config.toml"
        config.parent.mkdir(parents=True)
        config.write_text(_CONFIG)
        self.run(
            *(f"{TOOLKIT}/nvidia-ctk", "cdi", "generate", "--mode=management", "--vendor=management.nvidia.com"),
            *(f"--driver-root={DRIVER_ROOT}", f"--nvidia-cdi-hook-path={TOOLKIT}/nvidia-cdi-hook", f"--output=/run/cdi/{_SPEC}"),
        )

    def remove_handler(self) -> None:
        """What the toolkit does on SIGTERM. Its SIGHUP kills containerd, and systemd restarts it after kubelet's calls failed."""
        pods = [pod["metadata"] for pod in self.cluster.api.get("/api/v1/pods")["items"]]
        failures = [f"KillPodSandbox.*{metadata['uid']}" for metadata in pods if "deletionTimestamp" in metadata]
        log = self.cluster.log("kubelet")
        self.cluster.kill(CONTAINERD)
        try:
            wait_until(lambda: all(re.search(pattern, log.read_text()) for pattern in failures), "kubelet fails to stop the pods")
        finally:
            others = tuple(name for name in configuration.RUNTIME_HANDLERS if name != "nvidia")
            with mock.patch.object(configuration, "RUNTIME_HANDLERS", others):
                self.cluster.restart(CONTAINERD)

    def restore_handler(self) -> None:
        self.cluster.kill(CONTAINERD)
        self.cluster.restart(CONTAINERD)

    @contextmanager
    def clients_paused(self, digest: str) -> Iterator[None]:
        """In the block the node is cordoned, and a driver pod with this digest has paused the GPU clients."""
        api, labels = self.cluster.api, {"app": "nvidia-driver"}
        sleeper = {"image": image.BASE_IMAGE, "command": ["sleep", "100000"]}
        env = [{"name": "DRIVER_CONFIG_DIGEST", "value": digest}, {"name": "DRAIN_USE_FORCE", "value": "true"}]
        spec = {
            "terminationGracePeriodSeconds": 0,
            "initContainers": [{"name": "k8s-driver-manager", "env": env, "securityContext": {"privileged": True}, **sleeper}],
            "containers": [{"name": "nvidia-driver-ctr", **sleeper}],
        }
        daemon = {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": spec}}
        api.create(_DAEMONSETS, {"metadata": {"name": "nvidia-driver"}, "spec": daemon})
        try:
            kubectl(self.cluster, "cordon", self.cluster.node_name)
            wait_until(lambda: any("nodeName" in pod["spec"] for pod in api.get(_DRIVER_PODS)["items"]), "a driver pod exists")
            self.label("paused-for-driver-upgrade")
            yield
        finally:
            self.label("true")
            kubectl(self.cluster, "uncordon", self.cluster.node_name)
            api.delete(f"{_DAEMONSETS}/nvidia-driver")
            wait_until(lambda: not api.get(_DRIVER_PODS)["items"], "the driver pod is gone")

    def clients(self) -> list[str]:
        """The DaemonSets of the pods that k8s-driver-manager waits for before it unloads the driver."""
        pods = [
            pod for pod in self.cluster.api.get("/api/v1/pods")["items"] if CLIENT_LABEL in pod["spec"].get("nodeSelector", {})
        ]
        return sorted(pod["metadata"]["ownerReferences"][0]["name"] for pod in pods)

    def label(self, value: str | None) -> None:
        self.cluster.api.patch(f"/api/v1/nodes/{self.cluster.node_name}", {"metadata": {"labels": {CLIENT_LABEL: value}}})


@contextmanager
def gpu_operator(cluster: Cluster, native: Path) -> Iterator[GpuOperator]:
    """In the block, the driver with the digest "first" runs, and the handler `nvidia` is NVIDIA's runtime."""
    with ExitStack() as stack:
        node = stack.enter_context(gpu_host.simulated_node(cluster, native))
        operator = GpuOperator(cluster=cluster, node=node)
        for name in ("host-dev", "local/nvidia", "nvidia"):
            (node.root / name).mkdir(parents=True)
        stack.enter_context(gpu_host.without_driver(cluster.machine, node, dev=node.root / "host-dev"))
        operator.run("mount", "-t", "overlay", "vgpu-local", "-o", f"lowerdir={node.root}/local:/usr/local", "/usr/local")
        stack.callback(operator.run, "umount", "--lazy", "--recursive", "/usr/local")
        operator.run("mount", "--bind", str(node.root / "nvidia"), "/usr/local/nvidia")
        operator.run("mount", "--mkdir", "-t", "tmpfs", "vgpu-operator", "/run/nvidia")
        stack.callback(operator.run, "umount", "--lazy", "--recursive", "/run/nvidia")
        operator.start_driver("first")
        stack.callback(operator.stop_driver)
        operator.install_toolkit()
        stack.callback((cluster.cdi_dir / _SPEC).unlink)
        stack.enter_context(_nvidia_runtime(cluster))
        operator.label("true")
        stack.callback(operator.label, None)
        yield operator


@contextmanager
def _nvidia_runtime(cluster: Cluster) -> Iterator[None]:
    program = cluster.containerd.root / "nvidia-runtime"
    program.write_text(_RUNTIME)
    program.chmod(0o755)
    try:
        cluster.restart(CONTAINERD)
        yield
    finally:
        program.unlink()
        cluster.restart(CONTAINERD)
