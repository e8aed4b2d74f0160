"""Deprecated: the released functions of `constraints` that the controller no longer calls."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace

from vgpu_controller.preemption.policy import messages
from vgpu_controller.preemption.policy.constraints import Constraints, affinity_terms, has_resources
from vgpu_controller.preemption.policy.demands import Demand
from vgpu_controller.preemption.policy.inventory import Inventory, Node
from vgpu_controller.preemption.policy.neighbors import Neighborhood
from vgpu_controller.preemption.policy.objects import Pod, scheduler_condition
from vgpu_kube.documents import Document
from vgpu_kube.scheduling.nodes import selects_node


def count_rejected(pod: Document) -> int:
    """Deprecated: use `messages.count_without_devices`. Returns how many nodes the scheduler has rejected for their devices."""
    return messages.count_without_devices((pod.get("scheduled") or scheduler_condition(pod)).get("message") or "")


def allowed_nodes(demand: Demand, nodes: Iterable[Node], planned: Sequence[Pod], inventory: Inventory) -> list[Node]:
    """Deprecated: use `Constraints`. Returns the nodes on which the pod may run beside all their pods, if it has room."""
    pod, names = demand.pod, inventory.volume_names.of(demand.pod.namespace)
    affinities = [inventory.volume_affinities.of().get(names.get(claim, "")) for claim in pod.volume_claims]
    known = tuple(claim["metadata"]["name"] for claim in inventory.volume_claims_of(pod))
    constraints = Constraints(replace(demand, pod=replace(pod, volume_claims=known)), planned, inventory)
    allowed = (node for node in nodes if constraints.allows(node) and constraints.fits_rules(node, frozenset()))
    return [node for node in allowed if all(selects_node(affinity, node.document) for affinity in affinities)]


def confirmed_nodes(demand: Demand, nodes: Sequence[Node], inventory: Inventory) -> Sequence[Node] | None:
    """Deprecated: use `Constraints`. Returns those of the allowed nodes that the scheduler also allows, or None if unknown."""
    pod = demand.pod
    if len(inventory.volume_claims_of(pod)) == len(demand.document["spec"]["volumes"]):
        return nodes
    roomy = [
        node
        for node in nodes
        if has_resources(demand, node, (other for other in node.pods.values() if other.priority >= pod.priority))
    ]
    return roomy if len(roomy) == messages.count_without_devices(pod.message) else None


def attracts(other: Pod, demand: Demand, inventory: Inventory) -> bool:
    """Deprecated: use `Constraints.partners_to_keep`. Returns whether the waiting pod's affinity selects the other pod."""
    neighborhood = Neighborhood(demand.pod, (), inventory)
    return any(neighborhood.selects(term, demand.pod, other) for term in affinity_terms(demand))
