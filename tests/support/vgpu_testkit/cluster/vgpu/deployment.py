"""Deploys the product on a test cluster for the duration of a test, and removes it."""

import json
import os
import subprocess
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.vgpu import gpu_host
from vgpu_simulator.cluster.vgpu.rollout import LABEL, NAMESPACE, PLAYGROUND, import_images, install, kubectl
from vgpu_simulator.node.folders import Node
from vgpu_simulator.polling import NotSettled, wait_until
from vgpu_testkit.cluster.vgpu.pod_daemons import pod_stack
from vgpu_testkit.cluster.vgpu.services import VgpuCluster
from vgpu_testkit.containerd import vgpu_node

UNASKED = "manager.nvidia.com/webhook"
"""The label of a namespace about which the webhook is not asked, if its value is `off`."""

_APPS = f"/apis/apps/v1/namespaces/{NAMESPACE}"
_ALL_PODS = f"/api/v1/namespaces/{NAMESPACE}/pods"
_REPOSITORY = Path(__file__).parents[5]


def kubectl_vgpu(cluster: Cluster, *arguments: str, config: Path | None = None, expected: int | set[int] = 0) -> str:
    """What `kubectl vgpu` prints, with one space between words. `config` is another user's kubeconfig."""
    path = f"{cluster.kubectl.parent}:{Path(sys.executable).parent}:{os.environ['PATH']}"
    environment = {**os.environ, "PATH": path, "KUBECONFIG": str(config or cluster.admin_kubeconfig)}
    done = subprocess.run(["kubectl", "vgpu", *arguments], env=environment, capture_output=True, text=True, check=False)
    assert done.returncode in ({expected} if isinstance(expected, int) else expected), done.stdout + done.stderr
    return " ".join(done.stdout.split())


def remove_webhook(cluster: Cluster) -> None:
    """Deletes the webhook's pods at once: they would answer for ten seconds more, and their namespace would wait for them."""
    api, selector = cluster.api, "labelSelector=app.kubernetes.io/component=webhook"
    api.delete(f"{_APPS}/deployments/vgpu-webhook")
    wait_until(lambda: not api.get(f"{_APPS}/replicasets?{selector}")["items"], "nothing recreates the webhook's pods")
    api.delete(f"{_ALL_PODS}?{selector}&gracePeriodSeconds=1")
    wait_until(lambda: not api.get(f"{_ALL_PODS}?{selector}")["items"], "the webhook's pods are gone")


def remove_workloads(cluster: Cluster) -> None:
    """Deletes all pods of our namespace. The deletion of a namespace with pods is retried only after half their grace period."""
    cluster.api.delete(f"{_APPS}/daemonsets")
    remove_webhook(cluster)
    cluster.api.delete(_ALL_PODS)
    wait_until(lambda: not cluster.api.get(_ALL_PODS)["items"], "our pods are gone", timeout_s=120)


def overlay(folder: Path, *, components: Iterable[str] = (), images: Iterable[Mapping[str, str]] = ()) -> Path:
    """A new folder with a kustomization: the playground, with further components, and with other names of images."""
    folder.mkdir()
    named = [os.path.relpath(_REPOSITORY / "deploy/kustomize/components" / component, folder) for component in components]
    document = {"resources": [os.path.relpath(PLAYGROUND, folder)], "components": named, "images": list(images)}
    (folder / "kustomization.yaml").write_text(json.dumps(document))
    return folder


def uninstall(cluster: Cluster, kustomization: Path = PLAYGROUND) -> None:
    """Deletes the product. kubelet removes the node's ResourceSlices half a minute later."""
    remove_workloads(cluster)
    kubectl(cluster, "delete", "--ignore-not-found", "-k", str(kustomization), "--timeout=120s")


@contextmanager
def gpu_node(cluster: Cluster, native: Path, *, fixture: str = "h100x8") -> Iterator[Node]:
    """In the block, the cluster's node has GPUs and the images. Nothing is installed yet."""
    import_images(cluster.machine)
    with gpu_host.simulated_node(cluster, native, fixture=fixture) as node, gpu_host.furnished(cluster.machine, node):
        yield node


@contextmanager
def deployed(
    cluster: Cluster,
    native: Path,
    kustomization: Path = PLAYGROUND,
    *,
    set_up_gpus: Callable[[Node], None] = lambda _node: None,
    shares: int = 8,
) -> Iterator[VgpuCluster]:
    """In the block, the product runs on the cluster's node; afterwards it is gone. `shares` GPUs are not in MIG mode."""
    with gpu_node(cluster, native) as node:
        set_up_gpus(node)
        vgpu_node.import_demo_image(cluster.containerd, native, node.root / "image.tar")
        kubectl(cluster, "label", "--overwrite", "node", cluster.node_name, LABEL)
        try:
            # Pods that the webhook would reject must reach the node, because these tests are about the node's reaction.
            kubectl(cluster, "label", "--overwrite", "namespace", "default", f"{UNASKED}=off")
            install(cluster, kustomization)
            running = VgpuCluster(cluster=cluster, stack=pod_stack(cluster, node), shares=shares)
            running.settle()
            yield running
            assert running.denied_writes() == []
        finally:
            uninstall(cluster, kustomization)
            kubectl(cluster, "label", "namespace", "default", f"{UNASKED}-")
            kubectl(cluster, "label", "node", cluster.node_name, LABEL.replace("=true", "-"))


def wait_for_stalled_standby(cluster: Cluster, pods: str, *, serving: str) -> str:
    """Waits for a new pod in which only dra-plugin is not ready, because it lacks the driver. Returns its name.

    `pods` is the API path of the DaemonSet's pods.
    """

    def standbys() -> list[Object]:
        return [pod for pod in cluster.api.get(pods)["items"] if pod["metadata"]["name"] != serving]

    def is_stalled(pod: Object) -> bool:
        statuses = pod["status"].get("containerStatuses", ())
        if [(status["name"], status["started"]) for status in statuses if not status["ready"]] != [("dra-plugin", True)]:
            return False
        log = kubectl(cluster, "logs", "-n", pod["metadata"]["namespace"], pod["metadata"]["name"])
        return any("not ready to take over" in line and "no libnvidia-ml.so.1" in line for line in log.splitlines())

    try:
        wait_until(lambda: any(map(is_stalled, standbys())), "the standby reports the wrong driver root", timeout_s=120)
    except NotSettled as error:
        error.add_note(str([pod["status"] for pod in standbys()]))
        raise
    return str(standbys()[0]["metadata"]["name"])
