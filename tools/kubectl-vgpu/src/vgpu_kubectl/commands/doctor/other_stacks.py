"""Reads what `doctor` needs to check the nodes that another GPU stack serves, or has served."""

from collections.abc import Iterator
from contextlib import suppress

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kubectl.commands.doctor.finding import Finding
from vgpu_kubectl.commands.doctor.policy import node_checks
from vgpu_kubectl.commands.doctor.policy.neighbors import gpu_stacks, unrequested
from vgpu_kubectl.commands.doctor.policy.neighbors.second_holders import SecondHolderFinder
from vgpu_kubectl.installation.reading import find, on_node
from vgpu_kubectl.model.installed.workloads import Installation
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import Forbidden, NotFound
from vgpu_state.objects.unrequested import REASON_KEPT


def examine_other_stacks(api: Api, installation: Installation, only: str) -> Iterator[Finding]:
    """Reports what a device plugin's pods would lose on this driver's nodes, and what the GPU Operator does there."""
    with_dra, with_plugin = (node_checks.nodes_with(service, installation.pods) for service in ("dra-plugin", "device-plugin"))
    if "dra-plugin" in installation.services:
        yield from gpu_stacks.check_fractional_units(node for node in _nodes(api, only) if _name(node) not in with_plugin)
        yield from gpu_stacks.check_operator_validator(node for node in _nodes(api, only) if _name(node) in with_dra)


def new_second_holder_finder(api: Api, installation: Installation | None, only: str = "") -> SecondHolderFinder:
    """Returns a finder for all nodes, or for one. It finds nothing if the user cannot list nodes or ResourceSlices."""
    pods = installation.pods if installation else ()
    served = node_checks.nodes_with("dra-plugin", pods)
    divided = served & node_checks.nodes_with("device-plugin", pods)  # our two plugins never have the same GPU
    with suppress(Forbidden, NotFound):  # other checks report the missing permission
        nodes = (node for node in _nodes(api, only) if _name(node) not in divided)
        return SecondHolderFinder(nodes, api.list_all("resourceslices", **on_node(only)), served if installation else None)
    return SecondHolderFinder((), (), None)


def examine_unrequested_gpus(api: Api, only: str) -> Iterator[Finding]:
    """Reports the containers that have GPUs without a request, on all nodes or on the node `only`."""
    listed = api.list_everywhere("events", fieldSelector=f"reason={REASON_KEPT}")
    events = [event for event in listed if only in ("", fields.mapping(event, "source").get("host"))]
    names = {(event["involvedObject"]["namespace"], event["involvedObject"]["name"]) for event in events}
    pods = (find(api, f"/api/v1/namespaces/{namespace}/pods/{name}") for namespace, name in sorted(names))
    yield from unrequested.check_kept_gpus(filter(None, pods), events)


def examine_second_holders(api: Api, installation: Installation | None, node: str) -> Iterator[Finding]:
    """Checks one node for GPUs with two holders. It lists the claims only if another stack advertises GPUs there."""
    finder = new_second_holder_finder(api, installation, node)
    if finder.has_conflicts(node):
        with suppress(NotFound):  # the cluster does not serve DRA
            for claim in api.list_all("resourceclaims"):
                finder.add(claim)
        yield from finder.findings()


def _nodes(api: Api, only: str) -> Iterator[Document]:
    return iter([api.get(f"/api/v1/nodes/{only}")]) if only else api.list_all("nodes")


def _name(node: Document) -> str:
    return str(node["metadata"]["name"])
