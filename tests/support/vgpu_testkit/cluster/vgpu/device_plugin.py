"""device-plugin on the node of a real cluster, installed by its manifests and its image, and the pods that it serves."""

import json
import os
import uuid
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.vgpu.rollout import LABEL, NAMESPACE, kubectl, wait_rolled_out
from vgpu_simulator.host import cgroup_trees
from vgpu_simulator.node.daemons import kept_by
from vgpu_simulator.node.folders import Node
from vgpu_simulator.polling import wait_until
from vgpu_testkit.cluster.pods import PODS
from vgpu_testkit.cluster.vgpu.deployment import gpu_node
from vgpu_testkit.containerd import vgpu_node

GPU = "nvidia.com/gpu"
_KUSTOMIZE = Path(__file__).parents[5] / "deploy/kustomize"
_PODS = f"/api/v1/namespaces/{NAMESPACE}/pods"
_CONFIG = f"/api/v1/namespaces/{NAMESPACE}/configmaps/vgpu-device-plugin"
_RUNTIME_CLASSES = "/apis/node.k8s.io/v1/runtimeclasses"
# As in playground/simulated-driver.yaml. The GPUs are polled every second.
_SIMULATED: Object = {
    "apiVersion": "apps/v1",
    "kind": "DaemonSet",
    "metadata": {"name": "vgpu-device-plugin", "namespace": NAMESPACE},
    "spec": {
        "template": {
            "spec": {
                "containers": [
                    {
                        "name": "device-plugin",
                        "env": [{"name": "VGPU_PROC_ROOT", "value": "/host-proc"}, {"name": "VGPU_GPU_POLL", "value": "1"}],
                        "volumeMounts": [{"name": "host-proc", "mountPath": "/host-proc", "readOnly": True}],
                    }
                ],
                "volumes": [{"name": "host-proc", "hostPath": {"path": "/proc", "type": "Directory"}}],
            }
        }
    },
}


@dataclass(frozen=True, kw_only=True)
class DeviceCluster:
    """A cluster whose node has GPUs as `nvidia.com/gpu`."""

    cluster: Cluster
    node: Node

    def allocatable(self, resource: str = GPU) -> int:
        """How many the Node has for pods."""
        found: Mapping[str, str] = self._status()["allocatable"]
        return int(found.get(resource, "0"))

    def wait_allocatable(self, count: int, resource: str = GPU) -> None:
        wait_until(lambda: self.allocatable(resource) == count, f"{count} {resource} are allocatable", timeout_s=90)

    def wait_one_pod(self) -> None:
        wait_until(lambda: len(self._pods()) == 1, "the replaced pod of device-plugin is gone", timeout_s=90)

    def configure(self, **document: object) -> None:
        """Changes the configuration as a user does, and has kubelet update the mounted file soon."""
        self.set_configurations({"config.yaml": yaml.safe_dump({"version": "v1", **document})})

    def set_configurations(self, data: Mapping[str, str | None]) -> None:
        """Sets these keys of the ConfigMap. None removes a key."""
        self.cluster.api.patch(_CONFIG, {"data": data})
        for pod in self._pods():
            note = {"metadata": {"annotations": {"seen": uuid.uuid4().hex}}}
            self.cluster.api.patch(f"{_PODS}/{pod['metadata']['name']}", note)

    def gpus_in(self, log: str) -> list[str]:
        """The UUIDs in what `nvidia-smi -L` has written."""
        return [line.partition("UUID: ")[2].rstrip(")") for line in log.splitlines() if "UUID: " in line]

    def plugin_pid(self) -> int:
        """The first process of device-plugin's container, as this host sees it. The container ends with it."""
        (pod,) = self._pods()
        (status,) = pod["status"]["containerStatuses"]
        name = status["containerID"].removeprefix("containerd://")
        places = cgroup_trees.find(f"**/vgpu-cluster-{self.cluster.root.name}/**/{name}/cgroup.procs")
        return cgroup_trees.read_pids(places[0])[0]

    def service_pid(self) -> int:
        """The process of device-plugin itself. The first one starts another when it is killed."""
        return kept_by(self.plugin_pid())

    def _pods(self) -> list[Object]:
        query = "labelSelector=app.kubernetes.io%2Fname%3Dvgpu-device-plugin"
        found: list[Object] = self.cluster.api.get(f"{_PODS}?{query}")["items"]
        return found

    def _status(self) -> Any:
        return self.cluster.api.get(f"/api/v1/nodes/{self.cluster.node_name}")["status"]


def gpu_pod(script: str, *, limits: Mapping[str, int], init: str | None = None) -> Object:
    """A pod that runs a script with so many devices of each resource; `init` runs before, with the same devices."""

    def container(name: str, command: str) -> Object:
        resources = {"limits": {resource: str(count) for resource, count in limits.items()}}
        return {"name": name, "image": vgpu_node.IMAGE, "command": ["/bin/sh", "-c", command], "resources": resources}

    spec = {
        "restartPolicy": "Never",
        "terminationGracePeriodSeconds": 0,
        "containers": [container("main", script)],
        "initContainers": [] if init is None else [container("init", init)],
    }
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": f"d-{uuid.uuid4().hex[:8]}"}, "spec": spec}


def offer_as_resource(cluster: Cluster, gpus: str) -> None:
    """Has device-plugin advertise these GPUs, such as "7" or "none", and dra-plugin the others. Returns when both know."""
    for daemon, container in (("vgpu-manager", "dra-plugin"), ("vgpu-device-plugin", "device-plugin")):
        setting = f"VGPU_DEVICE_PLUGIN_GPUS={gpus}"
        kubectl(cluster, "set", "env", f"daemonset/{daemon}", "-n", NAMESPACE, "-c", container, setting)
    wait_rolled_out(cluster)
    kubectl(cluster, "rollout", "status", "daemonset/vgpu-device-plugin", "-n", NAMESPACE, "--timeout=120s")


@contextmanager
def device_plugin(cluster: Cluster, native: Path, folder: Path, *components: str) -> Iterator[DeviceCluster]:
    """In the block, device-plugin runs alone on the cluster's node, with these components; afterwards it is gone."""
    with gpu_node(cluster, native) as node:
        vgpu_node.import_demo_image(cluster.containerd, native, node.root / "image.tar")
        cluster.api.create(_RUNTIME_CLASSES, {"metadata": {"name": "nvidia"}, "handler": "nvidia"})
        kubectl(cluster, "label", "--overwrite", "node", cluster.node_name, LABEL)
        try:
            with applied(cluster, folder, "overlays/device-plugin-only", *components):
                yield DeviceCluster(cluster=cluster, node=node)
        finally:
            kubectl(cluster, "label", "node", cluster.node_name, LABEL.replace("=true", "-"))
            cluster.api.delete(f"{_RUNTIME_CLASSES}/nvidia")


@contextmanager
def applied(cluster: Cluster, folder: Path, kustomization: str, *components: str) -> Iterator[None]:
    """In the block, this kustomization with device-plugin is applied, and its pod is Ready. Then it is deleted, and all pods."""
    try:
        apply(cluster, folder, kustomization, *components)
        yield
    finally:
        for pod in cluster.api.get(PODS)["items"]:
            cluster.api.delete(f"{PODS}/{pod['metadata']['name']}", grace_s=0)
        kubectl(cluster, "delete", "--ignore-not-found", "-k", str(folder), "--timeout=120s")
        # dra-plugin keeps off GPUs that another plugin seems to advertise.
        node = f"/api/v1/nodes/{cluster.node_name}"
        wait_until(lambda: cluster.api.get(node)["status"]["capacity"].get(GPU, "0") == "0", "the Node has no GPUs any more")


def apply(cluster: Cluster, folder: Path, kustomization: str, *components: str, tree: Path = _KUSTOMIZE) -> None:
    """Writes an overlay on the manifests in `tree` into `folder`, applies it, and returns when device-plugin is rolled out."""
    document = {
        "resources": [os.path.relpath(tree / kustomization, folder)],
        "components": [os.path.relpath(tree / "components" / component, folder) for component in components],
        "patches": [{"patch": json.dumps(_SIMULATED)}],
    }
    (folder / "kustomization.yaml").write_text(json.dumps(document))
    kubectl(cluster, "apply", "-k", str(folder))
    kubectl(cluster, "rollout", "status", "daemonset/vgpu-device-plugin", "-n", NAMESPACE, "--timeout=120s")
