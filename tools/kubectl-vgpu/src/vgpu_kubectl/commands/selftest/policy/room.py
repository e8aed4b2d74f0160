"""Decides whether the self-test's pod waits only because other pods hold the GPUs or fill their nodes. Pure."""

from vgpu_kube.scheduling.allocator import Undecided
from vgpu_kubectl.explain.unscheduled.placement import NO_HOLDERS, Names, Placement
from vgpu_kubectl.explain.unscheduled.tenant.scheduler_message import lacks_gpus, lacks_node_resources
from vgpu_kubectl.model.snapshot import Node


def is_full(placement: Placement) -> bool:
    """Returns whether no node has room on its GPUs for the pod, and one would have it without its pods.

    So it is false if the GPUs are tainted, unpublished or too small, and if the pod lacks anything else.
    """
    if not lacks_gpus(placement.document):
        return False
    try:
        has_room = any(_has_visible_room(placement, node) for node in placement.eligible)
        return not has_room and _fits_an_empty_node(placement)
    except Undecided:
        return False


def are_nodes_full(placement: Placement) -> bool:
    """Returns whether the pod lacks CPU, memory or a pod slot, and a GPU node would have room for it without its pods.

    Only the scheduler's message shows that, because `helm test` cannot list the other pods.
    """
    if lacks_gpus(placement.document) or not lacks_node_resources(placement.document):
        return False
    try:
        return _fits_an_empty_node(placement)
    except Undecided:
        return False


def _fits_an_empty_node(placement: Placement) -> bool:
    return any(placement.fits(node, _holders(node)) for node in placement.eligible)


def _has_visible_room(placement: Placement, node: Node) -> bool:
    """Returns whether the node's GPUs are known to have room.

    Only pods show the usage of a device plugin's resource, and `helm test` cannot list them.
    """
    is_usage_hidden = "pods" in placement.snapshot.hidden and any(map(node.allocatable.get, placement.resources))
    return not is_usage_hidden and placement.has_gpus(node)


def _holders(node: Node) -> Names:
    return NO_HOLDERS.union((pod.name for pod in node.pods), *(holding.holders for holding in node.holdings))
