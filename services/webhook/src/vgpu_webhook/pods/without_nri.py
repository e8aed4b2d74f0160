"""Finds out whether a pod can be scheduled to a node that prepares claims without NRI, which has more restrictions."""

from collections.abc import Iterable, Sequence
from itertools import chain

from vgpu_kube.cel import matching
from vgpu_kube.requests.asked import Kind, RequestedDevices
from vgpu_kube.requests.hardware import DeviceModel
from vgpu_state import driver
from vgpu_webhook.cluster.view import ClusterView
from vgpu_webhook.pods.policy.used_claims import UsedClaim


def node_without_nri(claims: Sequence[UsedClaim], cluster: ClusterView) -> str:
    """The pod's node, or one that could have its shares, if it prepares claims without NRI. "" if there is no such node.

    A claim that was allocated has a node already.
    """
    requests = [request for claim in claims for request in claim.requests if any(asked.kind is Kind.SHARE for asked in request)]
    allocated = frozenset(chain.from_iterable(claim.nodes for claim in claims))
    for name in allocated or cluster.hardware.nodes.values():
        devices = [device for device in cluster.hardware.devices_of(name) if device.attributes.get(driver.WORKS_WITHOUT_NRI)]
        if devices and (allocated or all(_may_match(request, devices, cluster) for request in requests)):
            return name
    return ""


def _may_match(request: Iterable[RequestedDevices], devices: Iterable[DeviceModel], cluster: ClusterView) -> bool:
    """Whether one of the devices may match one of the request's alternatives."""
    for asked in request:
        wanted = cluster.selectors(asked)
        if any(matching.matches(wanted, device.known) is not False for device in devices):
            return True
    return False
