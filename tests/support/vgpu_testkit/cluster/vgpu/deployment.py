"""The product on a test cluster as a user installs it: by its manifests and its images, as the pods of a DaemonSet.

`make image-archives` builds the images. Nodes get them from their archives, since a test cluster reaches no registry.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from vgpu_testkit.cluster.kubernetes import Cluster
from vgpu_testkit.cluster.machine import Machine
from vgpu_testkit.cluster.vgpu import gpu_host
from vgpu_testkit.cluster.vgpu.pod_daemons import PODS, pod_stack
from vgpu_testkit.cluster.vgpu.services import VgpuCluster, wait_until
from vgpu_testkit.containerd import image, vgpu_node
from vgpu_testkit.node.folders import Node

LABEL = "manager.nvidia.com/vgpu=true"

UNASKED = "manager.nvidia.com/webhook"
"""The label of a namespace about which the webhook is not asked, if its value is `off`."""

NAMESPACE = "vgpu-manager"

_APPS = f"/apis/apps/v1/namespaces/{NAMESPACE}"
_ALL_PODS = f"/api/v1/namespaces/{NAMESPACE}/pods"
_REPOSITORY = Path(__file__).parents[5]
PLAYGROUND = _REPOSITORY / "playground"
"""What `make playground` installs: base, the settings of production, and a library."""
_IMAGES = _REPOSITORY / "build/images/images.tar"
# The image that components/library-set names, with our stand-in for the library where that image has the real one.
_LIBRARY_IMAGE = "ghcr.io/coldzerofear/vgpu-manager-dra-driver:latest"
_LIBRARY = {
    "/installed/driver/libvgpu-control.so.v1.0.0": "libvgpu-control.so",
    "/installed/ld.so.preload": "ld.so.preload",
    "/installed/registry/device-client": "device-client",
}


class KubectlFailed(Exception):
    """Raised when kubectl fails; says what it wrote."""


def kubectl(cluster: Cluster, *arguments: str) -> str:
    """What kubectl prints, run as the cluster's administrator.

    Raises:
        KubectlFailed: it fails.
    """
    environment = {**os.environ, "KUBECONFIG": str(cluster.admin_kubeconfig)}
    done = subprocess.run([cluster.kubectl, *arguments], env=environment, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise KubectlFailed(f"kubectl {' '.join(arguments)}: {done.stderr.strip()}")
    return done.stdout


def kubectl_vgpu(cluster: Cluster, *arguments: str, config: Path | None = None, expected: int = 0) -> str:
    """What `kubectl vgpu` prints, with one space between words. `config` is another user's kubeconfig."""
    path = f"{cluster.kubectl.parent}:{Path(sys.executable).parent}:{os.environ['PATH']}"
    environment = {**os.environ, "PATH": path, "KUBECONFIG": str(config or cluster.admin_kubeconfig)}
    done = subprocess.run(["kubectl", "vgpu", *arguments], env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == expected, done.stdout + done.stderr
    return " ".join(done.stdout.split())


def import_images(machine: Machine, native: Path) -> None:
    """Gives a node the product's images, the one that the examples use, and one with the stand-in for the enforcement library.

    Does nothing where the node has them.

    Raises:
        FileNotFoundError: the images are not built.
    """
    if not _IMAGES.exists():
        raise FileNotFoundError(f"{_IMAGES} is missing: run make image-archives")
    mark = machine.settings.root / "images-imported"
    if mark.exists():
        return
    machine.containerd.import_image(_IMAGES)
    library = machine.settings.root / "library-set.tar"
    image.write_image(library, name=_LIBRARY_IMAGE, files={place: native / name for place, name in _LIBRARY.items()})
    machine.containerd.import_image(library)
    library.unlink()
    mark.touch()


def install(cluster: Cluster, kustomization: Path) -> None:
    """Applies a kustomization that contains the DaemonSet, and returns when its pods are Ready on all nodes with the label."""
    applied = kubectl(cluster, "apply", "-k", str(kustomization))
    wait_rolled_out(cluster)
    if "daemonset.apps/vgpu-library " in applied:
        kubectl(cluster, "rollout", "status", "daemonset/vgpu-library", "-n", NAMESPACE, "--timeout=120s")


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


def wait_rolled_out(cluster: Cluster) -> None:
    """Returns when the DaemonSet's pods are Ready on all nodes, all of its newest version, and those before are gone.

    Raises:
        KubectlFailed: they are not within two minutes; with what the containers wrote last.
    """
    try:
        kubectl(cluster, "rollout", "status", "daemonset/vgpu-manager", "-n", NAMESPACE, "--timeout=120s")
    except KubectlFailed as failure:
        logs = kubectl(
            cluster, "logs", "-n", NAMESPACE, "-l", "app.kubernetes.io/name=vgpu-manager", "--all-containers", "--tail=3"
        )
        raise KubectlFailed(f"{failure}\n{logs}") from None
    wait_until(lambda: not any("deletionTimestamp" in one["metadata"] for one in cluster.api.get(PODS)["items"]), "no pod ends")


def overlay(folder: Path, *, components: Iterable[str] = (), images: Iterable[Mapping[str, str]] = ()) -> Path:
    """A new folder with a kustomization: the playground, with further components, and with other names of images."""
    folder.mkdir()
    named = [os.path.relpath(_REPOSITORY / "deploy/kustomize/components" / one, folder) for one in components]
    document = {"resources": [os.path.relpath(PLAYGROUND, folder)], "components": named, "images": list(images)}
    (folder / "kustomization.yaml").write_text(json.dumps(document))
    return folder


def uninstall(cluster: Cluster, kustomization: Path = PLAYGROUND) -> None:
    """Deletes the product. kubelet removes the node's ResourceSlices half a minute later."""
    remove_workloads(cluster)
    kubectl(cluster, "delete", "--ignore-not-found", "-k", str(kustomization), "--timeout=120s")


@contextmanager
def gpu_node(cluster: Cluster, native: Path) -> Iterator[Node]:
    """In the block, the cluster's node has GPUs and the images. Nothing is installed yet."""
    import_images(cluster.machine, native)
    with gpu_host.simulated_node(cluster, native) as node, gpu_host.furnished(cluster.machine, node):
        yield node


@contextmanager
def deployed(cluster: Cluster, native: Path, kustomization: Path = PLAYGROUND) -> Iterator[VgpuCluster]:
    """In the block, the product runs on the cluster's node; afterwards it is gone."""
    with gpu_node(cluster, native) as node:
        vgpu_node.import_demo_image(cluster.containerd, native, node.root / "image.tar")
        kubectl(cluster, "label", "--overwrite", "node", cluster.node_name, LABEL)
        try:
            # What the webhook refuses is to reach the node here: these tests are about what the node does then.
            kubectl(cluster, "label", "--overwrite", "namespace", "default", f"{UNASKED}=off")
            install(cluster, kustomization)
            running = VgpuCluster(cluster=cluster, stack=pod_stack(cluster, node))
            running.settle()
            yield running
            assert running.denied_writes() == []
        finally:
            uninstall(cluster, kustomization)
            kubectl(cluster, "label", "namespace", "default", f"{UNASKED}-")
            kubectl(cluster, "label", "node", cluster.node_name, LABEL.replace("=true", "-"))
