"""Determines which tolerations a pod lacks to use a GPU node. Pure."""

from collections.abc import Iterable

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.scheduling import holds
from vgpu_kube.scheduling.nodes import obstacle, untolerated
from vgpu_kubectl.model.documents import WHOLE_GPU_RESOURCE
from vgpu_state import driver

USUAL_TAINT: Document = {"key": WHOLE_GPU_RESOURCE, "effect": "NoSchedule"}
# These mark a node that is unhealthy, new, held, leaving or part of the control plane, so they are not for workloads to tolerate.
_SYSTEM_PREFIXES = (
    "node.kubernetes.io/",
    "node-role.kubernetes.io/control-plane",
    "node-role.kubernetes.io/master",
    "node.cloudprovider.kubernetes.io/",
    "node.cilium.io/",
    "karpenter.sh/",
    "CriticalAddonsOnly",
    "ToBeDeletedByClusterAutoscaler",
    driver.STARTUP_TAINT,
    holds.KEY,
)


def is_for_workloads(key: str) -> bool:
    return not key.startswith(_SYSTEM_PREFIXES)


def plan_tolerations(pod: Document, nodes: Iterable[Document]) -> list[Document]:
    """Returns the fewest tolerations that let the pod use one of these nodes, or none if more than taints excludes it."""
    own, ways = pod["spec"].get("tolerations") or [], []
    for node in nodes:
        taints = untolerated(fields.sequence(node, "spec", "taints"), own)
        added = [toleration_for(taint) for taint in taints if is_for_workloads(taint["key"])]
        if added and not obstacle({"spec": {**pod["spec"], "tolerations": [*own, *added]}}, node):
            ways.append(added)
    return min(ways, key=lambda way: (len(way), way[0]["key"] != WHOLE_GPU_RESOURCE), default=[])


def toleration_for(taint: Document) -> Document:
    """Returns the toleration for a taint.

    It matches any value of `nvidia.com/gpu`, which differs among clouds. Another taint's value must match, because it may name
    the team that owns the node.
    """
    matching = {"value": taint["value"]} if taint.get("value") and taint["key"] != WHOLE_GPU_RESOURCE else {"operator": "Exists"}
    return {"key": taint["key"], **matching, **({"effect": taint["effect"]} if taint.get("effect") else {})}
