"""The product on a test cluster as a user installs it: by its manifests and its images, as the pods of a DaemonSet.

`make image-archives` builds the images. Nodes get them from their archives, since a test cluster reaches no registry.
"""

import os
import subprocess
from pathlib import Path

from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.machine import Machine
from vgpu_simulator.containerd.image_store import ensure_store
from vgpu_simulator.polling import wait_until

LABEL = "manager.nvidia.com/vgpu=true"

NAMESPACE = "vgpu-manager"

PODS = "/api/v1/namespaces/vgpu-manager/pods?labelSelector=app.kubernetes.io/name=vgpu-manager,app.kubernetes.io/component=node"
"""The pods with the three services."""

_REPOSITORY = Path(__file__).parents[5]
PLAYGROUND = _REPOSITORY / "playground"
"""What the cluster tests install on a node with the mock driver: base and the settings of production."""
_IMAGES = _REPOSITORY / "build/images/images.tar"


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


def ensure_image_store(containerd: Path) -> Path | None:
    """Returns the `image_store` for a `Cluster` that saves `import_images` most of its work. None if the images are not built."""
    return ensure_store(_IMAGES, containerd=containerd) if _IMAGES.exists() else None


def import_images(machine: Machine) -> None:
    """Gives a node the product's images and the one that the examples use, unless it has them.

    Raises:
        FileNotFoundError: the images are not built.
    """
    if not _IMAGES.exists():
        raise FileNotFoundError(f"{_IMAGES} is missing: run make image-archives")
    mark = machine.settings.root / "images-imported"
    if mark.exists():
        return
    if machine.settings.image_store is None:
        machine.containerd.import_image(_IMAGES)
    mark.touch()


def install(cluster: Cluster, kustomization: Path) -> None:
    """Applies a kustomization that contains the DaemonSet, and returns when its pods are Ready on all nodes with the label."""
    applied = kubectl(cluster, "apply", "-k", str(kustomization))
    wait_rolled_out(cluster)
    if "daemonset.apps/vgpu-library " in applied:
        kubectl(cluster, "rollout", "status", "daemonset/vgpu-library", "-n", NAMESPACE, "--timeout=120s")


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
