"""The Helm release `vgpu` on a test cluster."""

import json
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path

from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.machine import Machine
from vgpu_simulator.cluster.vgpu.rollout import LABEL, PLAYGROUND, kubectl
from vgpu_simulator.polling import wait_until
from vgpu_state import __version__
from vgpu_testkit.cluster.vgpu import deployment
from vgpu_testkit.cluster.vgpu.pod_daemons import pod_stack
from vgpu_testkit.cluster.vgpu.pods import Namespace
from vgpu_testkit.cluster.vgpu.services import VgpuCluster
from vgpu_testkit.containerd import vgpu_node
from vgpu_testkit.helm import run_helm

NAMESPACE = "gpu-system"
ENFORCE = "pod-security.kubernetes.io/enforce"
VALIDATING = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations/vgpu-manager"

# As playground/simulated-driver.yaml: on the simulated node, only the node's own /proc shows its mounts and its driver.
_HOST_PROC = {
    "extraEnv": [{"name": "VGPU_PROC_ROOT", "value": "/host-proc"}],
    "extraVolumes": [{"name": "host-proc", "hostPath": {"path": "/proc"}}],
    "extraVolumeMounts": [{"name": "host-proc", "mountPath": "/host-proc", "readOnly": True}],
}
SIMULATED_NODE = f"--set-json=draPlugin={json.dumps(_HOST_PROC)}"
REGISTRY = "registry.example.com/gpu"
VALUES = (f"--set=image.registry={REGISTRY}", SIMULATED_NODE)
# gpu-setup marks its MIG instances there.
_WRITABLE_HOST_PROC = _HOST_PROC | {"extraVolumeMounts": [{"name": "host-proc", "mountPath": "/host-proc"}]}
SIMULATED_GPU_SETUP = f"--set-json=gpuSetup={json.dumps(_WRITABLE_HOST_PROC)}"


@dataclass(frozen=True, slots=True)
class Release:
    """Runs one major version of Helm."""

    cluster: Cluster
    major: int = 4

    def helm(self, command: str, *arguments: str | Path) -> str:
        """All that Helm prints."""
        kubeconfig = self.cluster.admin_kubeconfig
        done = run_helm(command, "vgpu", *arguments, "--namespace", NAMESPACE, major=self.major, kubeconfig=kubeconfig)
        return done.stdout + done.stderr

    def uninstall(self) -> str:
        """Returns Helm's output once the release's pods are gone. It skips the hooks, which need an image, and no shares."""
        output = self.helm("uninstall", "--wait", "--ignore-not-found", "--no-hooks")
        pods = f"/api/v1/namespaces/{NAMESPACE}/pods?labelSelector=app.kubernetes.io/part-of=vgpu-manager"
        wait_until(lambda: not self.cluster.api.get(pods)["items"], "the release's pods are gone", timeout_s=120)
        return output


@contextmanager
def uninstalled_node(cluster: Cluster, native: Path, *, fixture: str = "h100x8") -> Iterator[Namespace]:
    """The default namespace, on a labelled GPU node without the driver. The release is removed afterwards."""
    with deployment.gpu_node(cluster, native, fixture=fixture) as node, labelled_node(cluster):
        vgpu_node.import_demo_image(cluster.containerd, native, node.root / "image.tar")
        namespace = Namespace(vgpu=VgpuCluster(cluster=cluster, stack=pod_stack(cluster, node)))
        try:
            yield namespace
            namespace.clear()
        finally:
            Release(cluster).uninstall()
            kubectl(cluster, "delete", "namespace", NAMESPACE, "--ignore-not-found")


@contextmanager
def labelled_node(cluster: Cluster) -> Iterator[None]:
    """In the block, the node has our label, and the RuntimeClass nvidia exists."""
    runtime_class = str(PLAYGROUND / "runtime-class.yaml")
    kubectl(cluster, "apply", "-f", runtime_class)
    kubectl(cluster, "label", "--overwrite", "node", cluster.node_name, LABEL)
    try:
        yield
    finally:
        kubectl(cluster, "delete", "-f", runtime_class)
        kubectl(cluster, "label", "node", cluster.node_name, LABEL.replace("=true", "-"))


def tag_images(machine: Machine) -> None:
    """Gives a node's images the names that they have in the manual's registry."""
    for name in ("dra-plugin", "nri-plugin", "registry", "monitor", "webhook", "kubectl"):
        machine.containerd.tag_image(f"docker.io/library/vgpu-{name}:{__version__}", f"{REGISTRY}/vgpu-{name}:{__version__}")


def written_by_webhook(cluster: Cluster) -> Object:
    """The webhook's certificate and CA bundles, once it has written them. The secret paths change by themselves."""
    configuration = cluster.api.wait_for(VALIDATING, _is_written, timeout_s=120)
    secret = cluster.api.get(f"/api/v1/namespaces/{NAMESPACE}/secrets/vgpu-webhook")
    return {
        "clients": {entry["name"]: {"caBundle": entry["clientConfig"]["caBundle"]} for entry in configuration["webhooks"]},
        "certificate": secret["data"],
    }


def _is_written(configuration: Object) -> bool:
    clients = (entry["clientConfig"] for entry in configuration["webhooks"])
    return all("caBundle" in client and "path" in client["service"] for client in clients)


def _version(stored: Object) -> int:
    return int(stored["metadata"]["resourceVersion"])


def written_version(cluster: Cluster) -> int:
    """The version of the webhook's configuration, once each entry has its bundle and path."""
    return _version(cluster.api.wait_for(VALIDATING, _is_written, timeout_s=120))


def count_resets(cluster: Cluster, *, since: int) -> int:
    """Counts the versions after a `written_version` in which an entry lacked its bundle or path, which the webhook restores."""
    resets, until = 0, written_version(cluster)
    with closing(cluster.api.watch(VALIDATING.rpartition("/")[0], since=str(since))) as events:
        while since < until:
            stored = next(events)["object"]
            since = _version(stored)
            resets += stored["metadata"]["name"] == "vgpu-manager" and not _is_written(stored)
    return resets
