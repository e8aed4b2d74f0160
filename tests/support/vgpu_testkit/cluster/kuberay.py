"""The KubeRay operator on a test cluster, installed from the manifests of its Go module, and a stand-in for Ray's images."""

import json
import shutil
from pathlib import Path

from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.vgpu.rollout import kubectl
from vgpu_simulator.containerd import image
from vgpu_testkit.cluster.kueue import find_build

RAY_CLUSTERS = "/apis/ray.io/v1/namespaces/default/rayclusters"

_IMAGE = "localhost/kuberay:1"
_NAMESPACE = "ray-system"
_CONTAINER = "/spec/template/spec/containers/0"
# KubeRay runs `ray health-check` in an init container, and then `ray start --block`, both through bash.
_STAND_IN = {
    "/bin/bash": b'#!/bin/sh\nexec /bin/sh "$@"\n',
    "/bin/ray": b'#!/bin/sh\necho "$@"\n[ "$1" = start ] || exit 0\ntrap exit TERM\nsleep 100000 &\nwait\n',
}


def install(cluster: Cluster) -> None:
    """Returns when the operator is ready.

    Raises:
        FileNotFoundError: it is not built.
    """
    built, folder = find_build(), cluster.root / "kuberay"
    shutil.copytree(built / "ray-operator-config", folder / "config")
    _import(cluster, _IMAGE, {"/manager": built / "ray-operator"})
    changes = [
        {"op": "replace", "path": f"{_CONTAINER}/image", "value": _IMAGE},
        {"op": "add", "path": f"{_CONTAINER}/securityContext/runAsUser", "value": 65532},  # the published image sets it
        # A busy machine must not cost the operator its lease or a restart.
        {"op": "add", "path": f"{_CONTAINER}/args/-", "value": "--enable-leader-election=false"},
        {"op": "remove", "path": f"{_CONTAINER}/livenessProbe"},
        {"op": "remove", "path": f"{_CONTAINER}/resources"},
    ]
    patches = [{"target": {"kind": "Deployment"}, "patch": json.dumps(changes)}]
    (folder / "kustomization.yaml").write_text(
        json.dumps({"namespace": _NAMESPACE, "resources": ["config/default"], "patches": patches})
    )
    kubectl(cluster, "create", "namespace", _NAMESPACE)
    kubectl(cluster, "apply", "--server-side", "-k", str(folder))
    kubectl(cluster, "rollout", "status", f"--namespace={_NAMESPACE}", "deployment/kuberay-operator")


def import_ray_image(cluster: Cluster, name: str, native: Path) -> None:
    """Gives the node an image of this name, whose `ray` prints its arguments. It also has `read-limits`."""
    _import(cluster, name, {**_STAND_IN, "/bin/read-limits": native / "read-limits"})


def _import(cluster: Cluster, name: str, files: dict[str, bytes | Path]) -> None:
    archive = cluster.root / "kuberay.tar"
    image.write_image(archive, name=name, files=files)
    cluster.containerd.import_image(archive)
    archive.unlink()
