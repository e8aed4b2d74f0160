"""Builds the placeholders that keep Karpenter from counting the GPUs of a full node as free. Pure.

Karpenter sees no shares. Until it has initialized a node, 30 seconds after the node began to serve, it puts placeholders on that
node's GPUs, and launches nothing for them. A filler takes those GPUs first. It is safe only in a pool for placeholders: without
the toleration of the startup taint, it can neither launch a node there, nor take one that still starts.

Source: Karpenter 1.14.1, `StateNode.Allocatable` and `byCPUAndMemoryDescending`.

A placeholder can still launch a surplus node if it outlasts the second startup taint, as when the controller is down, or if a
pending pod with plain nvidia.com/gpu and at least as much CPU displaces it from the new node.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from decimal import Decimal

from vgpu_controller.placeholders.policy.new_nodes import Room
from vgpu_controller.placeholders.policy.node_pools import NodePool
from vgpu_controller.placeholders.policy.node_types import POOL_LABEL, TYPE_LABEL, NodeType, TypeName, read_type_name
from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.pods.short_form import GPU
from vgpu_kube.scheduling.nodes import has_startup_taint, obstacle
from vgpu_state.driver import STARTUP_TAINT

_MILLICORE = Decimal("0.001")


def plan_fillers(
    rooms: Iterable[Room],
    placeholders: Sequence[Document],
    nodes: Iterable[Document],
    pools: Iterable[NodePool],
    types: Mapping[TypeName, NodeType],
) -> Iterator[Document]:
    """Yields the fillers for the nodes of these rooms, apart from those of an unknown type or NodePool."""
    by_name = {pool.name: pool for pool in pools}
    starting = Counter[str]()  # GPUs by NodePool
    for name in filter(None, map(read_type_name, filter(is_starting, nodes))):
        starting[name.pool] += types[name].gpu_count if name in types else 1
    for room in rooms:
        own = read_type_name(room.node)
        if own is None or own not in types or own.pool not in by_name:
            continue
        gpu_count = types[own].gpu_count
        if filler := build_filler(room, by_name[own.pool], placeholders, gpu_count=gpu_count, starting_gpus=starting[own.pool]):
            yield filler


def build_filler(
    room: Room, pool: NodePool, placeholders: Iterable[Document], *, gpu_count: int, starting_gpus: int
) -> Document | None:
    """Returns the filler for a node with `gpu_count` GPUs, or None if the node delays no launch.

    A node delays a launch only if the placeholders request more than the pool's `starting_gpus`. Otherwise a filler is only a
    risk: if it outlasted its node's second taint, it could take the next node that serves, whose placeholders would launch a
    surplus one.
    """
    if not pool.is_for_placeholders or is_starting(room.node) or not has_startup_taint(room.node):
        return None
    labels = fields.labels(room.node)
    matching = (placeholder for placeholder in placeholders if _selects(placeholder, labels))
    requests = [request for placeholder in matching if GPU in (request := placeholder["resources"]["requests"])]
    if sum(int(request[GPU]) for request in requests) <= starting_gpus:
        return None
    cpus = [Decimal(request.get("cpu", 0)) for request in requests]
    most = max((amount for amount in cpus if amount < room.cpus), default=None)
    if most is None:
        return None
    gpus = {GPU: str(gpu_count)}
    tolerations = [{"key": taint["key"], "operator": "Exists"} for taint in pool.taints if taint["key"] != STARTUP_TAINT]
    return {
        "labels": {},
        "spec": {"nodeSelector": {name: labels[name] for name in (POOL_LABEL, TYPE_LABEL)}, "tolerations": tolerations},
        # Karpenter places the pods with the most CPU first.
        "resources": {"requests": {"cpu": str(most + _MILLICORE), **gpus}, "limits": gpus},
    }


def is_starting(node: Document) -> bool:
    """Returns whether the node does not serve yet. Karpenter adds the startup taints only when it registers the node."""
    taints = {(taint["key"], taint["effect"]) for taint in fields.sequence(node, "spec", "taints")}
    return bool(taints & {(STARTUP_TAINT, "NoSchedule"), ("karpenter.sh/unregistered", "NoExecute")})


def _selects(placeholder: Document, labels: Document) -> bool:
    return obstacle(placeholder, {"metadata": {"name": "", "labels": labels}}) is None
