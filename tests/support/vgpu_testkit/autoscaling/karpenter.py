"""The real Karpenter with its KWOK provider, which creates Node objects and calls no cloud."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.vgpu.rollout import kubectl
from vgpu_testkit.autoscaling.nodes import RESOURCES, running_autoscaler
from vgpu_testkit.cluster.crds import wait_established
from vgpu_testkit.examples import Kind, examples

KARPENTER = "/apis/karpenter.sh/v1"

_MODULE_FILE = Path(__file__).parents[3] / "autoscalers/go.mod"
_NODE_CLASS = {"group": "karpenter.kwok.sh", "kind": "KWOKNodeClass", "name": "default"}
_OFFERING = {"karpenter.sh/capacity-type": "on-demand", "topology.kubernetes.io/zone": "a"}
# The manual's instance type, with two GPUs.
_INSTANCE_TYPE: Object = {
    "name": "p5.4xlarge",
    "architecture": "amd64",
    "operatingSystems": ["linux"],
    "resources": RESOURCES,
    "offerings": [
        {"Price": 1, "Requirements": [{"key": key, "operator": "In", "values": [value]} for key, value in _OFFERING.items()]}
    ],
}


@contextmanager
def installed_crds(cluster: Cluster) -> Iterator[None]:
    kubectl(cluster, "create", "-f", str(_find_build() / "crds"))
    wait_established(cluster)
    node_class = {"apiVersion": "karpenter.kwok.sh/v1alpha1", "kind": "KWOKNodeClass", "metadata": {"name": "default"}}
    cluster.api.create("/apis/karpenter.kwok.sh/v1alpha1/kwoknodeclasses", node_class)
    yield
    kubectl(cluster, "delete", "-f", str(_find_build() / "crds"))


def manuals_pool(name: str) -> Object:
    """The NodePool of the manual, for KWOK. It removes an empty node at once."""
    ((pool,),) = examples(Kind.NODE_POOL).values()
    pool["metadata"]["name"] = name
    pool["spec"]["template"]["spec"]["nodeClassRef"] = _NODE_CLASS
    pool["spec"]["disruption"] |= {"consolidateAfter": "0s", "budgets": [{"nodes": "100%"}]}
    return pool


@contextmanager
def running_karpenter(cluster: Cluster, *arguments: str) -> Iterator[None]:
    types = cluster.root / "instance-types.json"
    types.write_text(json.dumps([_INSTANCE_TYPE]))
    options = (f"--instance-types-file-path={types}", "--disable-leader-election=true", *arguments)
    with running_autoscaler(cluster, _find_build() / "karpenter", options):
        yield


def _find_build() -> Path:
    (version,) = re.findall(r"sigs\.k8s\.io/karpenter (v\S+)", _MODULE_FILE.read_text())
    folder = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "vgpu-karpenter", version)
    if not (folder / "BUILT").exists():
        raise FileNotFoundError(f"Karpenter {version} is not built: run make autoscalers")
    return folder
