"""Explains the GPUs that are tainted because a device plugin has stopped or was removed. Pure."""

from vgpu_kube.scheduling.nodes import untolerated
from vgpu_kubectl.explain.reasons import Cause, Reason
from vgpu_kubectl.explain.unscheduled.placement import Placement
from vgpu_kubectl.installation import removed_plugins
from vgpu_kubectl.model.cluster import DevicePluginNode
from vgpu_kubectl.model.documents import format_taint
from vgpu_kubectl.model.objects.plugin_resources import resource_in_taint
from vgpu_kubectl.model.snapshot import Node


def explain_stopped_plugins(placement: Placement) -> list[Reason]:
    """Returns a message for the stopped plugins on whose nodes the pod could otherwise have a GPU."""
    tainted = {
        (node, resource): None
        for node, request, device in placement.matches()
        for taint in untolerated(device.taints, request.tolerations)
        if (resource := resource_in_taint(format_taint(taint))) and not node.allocatable.get(resource)
    }
    plugins = (_read_plugin(node, resource) for node, resource in tainted)
    explanations = removed_plugins.explain(plugins, hidden=placement.snapshot.hidden)
    return [Reason(Cause.STOPPED_PLUGIN, fact, remedy) for fact, remedy in explanations]


def _read_plugin(node: Node, resource: str) -> DevicePluginNode:
    pods = {pod.name: int(count) for pod in node.pods if (count := pod.requests.get(resource)) and not pod.has_extended_claim}
    return DevicePluginNode(node=node.name, resource=resource, count=0, unhealthy=int(node.capacity.get(resource, 0)), pods=pods)
