"""The real Cluster Autoscaler with its kwok provider, which creates Node objects and calls no cloud."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_testkit.autoscaling.nodes import RESOURCES, launched_nodes, running_autoscaler

GPU_LABEL = "k8s.amazonaws.com/accelerator"

_MANUAL = Path(__file__).parents[4] / "docs/operate/autoscaling.md"
_CONFIG_MAPS = "/api/v1/namespaces/kube-system/configmaps"
_PROVIDER = {
    "apiVersion": "v1alpha1",
    "readNodesFrom": "configmap",
    "configmap": {"name": "kwok-provider-templates"},
    "nodegroups": {"fromNodeAnnotationKey": "cluster-autoscaler.kwok.nodegroup/name"},
    "nodes": {"skipTaint": True, "gpuConfig": {"gpuLabelKey": GPU_LABEL, "availableGPUTypes": {"nvidia-h100": {}}}},
}
# Seconds instead of minutes.
_TIMERS = (
    *("--scan-interval=2s", "--scale-down-delay-after-add=0s", "--scale-down-unneeded-time=15s"),
    *("--unremovable-node-recheck-timeout=2s", "--node-delete-delay-after-taint=1s"),
)


def manuals_node() -> Object:
    """A Node with the label and the taint of the manual's pool."""
    ((name, label),) = re.findall(r"\| Label \| `(.*?)=(.*?)`", _MANUAL.read_text())
    ((key, value, effect),) = re.findall(r"\| Taint \| `(.*?)=(.*?):(.*?)`", _MANUAL.read_text())
    resources = RESOURCES | {"pods": "110"}
    return {
        "apiVersion": "v1",
        "kind": "Node",
        "metadata": {"name": "gpus", "labels": {name: label}},
        "spec": {"taints": [{"key": key, "value": value, "effect": effect}]},
        "status": {"capacity": resources, "allocatable": resources},
    }


@contextmanager
def running_cluster_autoscaler(cluster: Cluster, *arguments: str, labels: Mapping[str, str] | None = None) -> Iterator[None]:
    """It has one empty pool, with these further labels. Its nodes are deleted afterwards."""
    folder = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "vgpu-cluster-autoscaler")
    if not (folder / "BUILT").exists():
        raise FileNotFoundError("Cluster Autoscaler is not built: run make autoscalers")
    template = manuals_node()
    template["metadata"]["labels"] |= labels or {}
    template["metadata"]["annotations"] = {"cluster-autoscaler.kwok.nodegroup/name": "gpus"}
    maps = {
        "kwok-provider-config": {"config": json.dumps(_PROVIDER)},
        "kwok-provider-templates": {"templates": json.dumps({"apiVersion": "v1", "kind": "List", "items": [template]})},
    }
    for name, data in maps.items():
        cluster.api.create(_CONFIG_MAPS, {"metadata": {"name": name}, "data": data})
    options = (
        f"--kubeconfig={cluster.inner_kubeconfig}",
        "--cloud-provider=kwok",
        "--leader-elect=false",
        "-v=4",
        *_TIMERS,
        *arguments,
    )
    try:
        with running_autoscaler(cluster, folder / "kwok", options, KWOK_PROVIDER_MODE="local", POD_NAMESPACE="kube-system"):
            yield
    finally:
        for name in (*maps, "cluster-autoscaler-status"):
            cluster.api.delete(f"{_CONFIG_MAPS}/{name}")
        for node in launched_nodes(cluster):
            cluster.api.delete(f"/api/v1/nodes/{node['metadata']['name']}")
