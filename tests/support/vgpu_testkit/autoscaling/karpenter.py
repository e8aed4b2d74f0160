"""The real Karpenter with its KWOK provider, which creates Node objects and calls no cloud."""

import json
import os
import re
from collections.abc import Iterator
from contextlib import contextmanager
from copy import deepcopy
from functools import cache
from pathlib import Path

from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_simulator.cluster.vgpu.rollout import kubectl
from vgpu_testkit.autoscaling.nodes import INSTANCE_TYPES, InstanceType, running_autoscaler
from vgpu_testkit.cluster.crds import wait_established
from vgpu_testkit.examples import Kind, examples

KARPENTER = "/apis/karpenter.sh/v1"
ZONES = ("a", "b", "c")

_MODULE_FILE = Path(__file__).parents[3] / "autoscalers/go.mod"
_NODE_CLASS = {"group": "karpenter.kwok.sh", "kind": "KWOKNodeClass", "name": "default"}


@contextmanager
def installed_crds(cluster: Cluster) -> Iterator[None]:
    kubectl(cluster, "create", "-f", str(_find_build() / "crds"))
    wait_established(cluster)
    node_class = {"apiVersion": "karpenter.kwok.sh/v1alpha1", "kind": "KWOKNodeClass", "metadata": {"name": "default"}}
    cluster.api.create("/apis/karpenter.kwok.sh/v1alpha1/kwoknodeclasses", node_class)
    yield
    kubectl(cluster, "delete", "-f", str(_find_build() / "crds"))


def manuals_pool(name: str) -> Object:
    """The NodePool of the manual, for KWOK. It disrupts a node ten seconds after its last change, and all nodes at once."""
    pool = deepcopy(_read_example())
    pool["metadata"]["name"] = name
    pool["spec"]["template"]["spec"]["nodeClassRef"] = _NODE_CLASS
    pool["spec"]["disruption"] |= {"consolidateAfter": "10s", "budgets": [{"nodes": "100%"}]}
    return pool


@contextmanager
def running_karpenter(cluster: Cluster, *arguments: str) -> Iterator[dict[str, str]]:
    """Yields the instance type of each node that it launches, by the node's name."""
    _read_example()  # once, and not in each scenario's thread
    types = cluster.root / "instance-types.json"
    types.write_text(json.dumps([_describe(name, instance_type) for name, instance_type in INSTANCE_TYPES.items()]))
    options = (f"--instance-types-file-path={types}", "--disable-leader-election=true", *arguments)
    with running_autoscaler(cluster, _find_build() / "karpenter", options) as launched:
        yield launched


@cache
def _read_example() -> Object:
    ((pool,),) = examples(Kind.NODE_POOL).values()
    return pool


def _describe(name: str, instance_type: InstanceType) -> Object:
    """Returns the type for the KWOK provider. Spot is cheaper, as in a cloud. It picks one of the allowed zones at random."""
    offerings = [
        {
            "Price": instance_type.price * factor,
            "Requirements": [
                {"key": "karpenter.sh/capacity-type", "operator": "In", "values": [capacity_type]},
                {"key": "topology.kubernetes.io/zone", "operator": "In", "values": [zone]},
            ],
        }
        for capacity_type, factor in (("on-demand", 1), ("spot", 0.5))
        for zone in ZONES
    ]
    platform = {"architecture": "amd64", "operatingSystems": ["linux"]}
    return {"name": name, **platform, "resources": instance_type.resources, "offerings": offerings}


def _find_build() -> Path:
    (version,) = re.findall(r"sigs\.k8s\.io/karpenter (v\S+)", _MODULE_FILE.read_text())
    folder = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "vgpu-karpenter", version)
    if not (folder / "BUILT").exists():
        raise FileNotFoundError(f"Karpenter {version} is not built: run make autoscalers")
    return folder
