"""The real Cluster Autoscaler with its kwok provider, which creates Node objects and calls no cloud."""

import json
import os
import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path

from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_testkit.autoscaling.nodes import INSTANCE_TYPES, launched_nodes, running_autoscaler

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


def manuals_node(labels: Mapping[str, str] | None = None) -> Object:
    """A Node with two GPUs, the label and the taint of the manual's pool, and these further labels."""
    ((name, label),) = re.findall(r"\| Label \| `(.*?)=(.*?)`", _MANUAL.read_text())
    ((key, value, effect),) = re.findall(r"\| Taint \| `(.*?)=(.*?):(.*?)`", _MANUAL.read_text())
    node = node_without_us("gpus", "p5.12xlarge", {name: label, **(labels or {})})
    return node | {"spec": {"taints": [{"key": key, "value": value, "effect": effect}]}}


def node_without_us(name: str, instance_type: str, labels: Mapping[str, str]) -> Object:
    """A Node whose GPUs, if it has any, a device plugin will advertise."""
    resources = INSTANCE_TYPES[instance_type].resources
    return {
        "apiVersion": "v1",
        "kind": "Node",
        "metadata": {"name": name, "labels": {"node.kubernetes.io/instance-type": instance_type, **labels}},
        "spec": {},
        "status": {"capacity": resources, "allocatable": resources},
    }


@contextmanager
def running_cluster_autoscaler(cluster: Cluster, *arguments: str, pools: Sequence[Object] = ()) -> Iterator[None]:
    """It has an empty pool for each of these Nodes, by default the manual's. Its nodes are deleted afterwards."""
    folder = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "vgpu-cluster-autoscaler")
    if not (folder / "BUILT").exists():
        raise FileNotFoundError("Cluster Autoscaler is not built: run make autoscalers")
    templates = list(pools) or [manuals_node()]
    for template in templates:
        template["metadata"]["annotations"] = {"cluster-autoscaler.kwok.nodegroup/name": template["metadata"]["name"]}
    maps = {
        "kwok-provider-config": {"config": json.dumps(_PROVIDER)},
        "kwok-provider-templates": {"templates": json.dumps({"apiVersion": "v1", "kind": "List", "items": templates})},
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
