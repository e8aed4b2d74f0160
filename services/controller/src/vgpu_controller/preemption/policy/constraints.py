"""On which nodes a waiting pod may run, whatever is free there.

It does not evaluate pod affinity, spreading, or the limits of volumes. For a pod with those, it verifies its result with the
scheduler's message. The device filter runs last, so the nodes that it has rejected have no other obstacle.

Source: kubernetes, pkg/scheduler/framework: FitError, and the plugins InterPodAffinity, NodePorts and VolumeBinding.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence

from vgpu_controller.preemption.policy.demands import Demand
from vgpu_controller.preemption.policy.inventory import Inventory, Node
from vgpu_controller.preemption.policy.objects import REQUIRED, Pod
from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.scheduling import holds
from vgpu_kube.scheduling.capacity import ZERO
from vgpu_kube.scheduling.nodes import obstacle, selects_labels, selects_node

_NO_ROOM = re.compile(r"(\d+) cannot allocate all claims")
_ANY_HOLD = {"key": holds.KEY, "operator": "Exists"}


def count_rejected(pod: Document) -> int:
    """Returns how many nodes the scheduler has rejected only for their devices, also after its own search for victims."""
    return sum(map(int, _NO_ROOM.findall(pod["scheduled"].get("message") or "")))


def depends_on_pods(demand: Demand) -> bool:
    """Returns whether the pod has a rule about other pods that only the scheduler evaluates."""
    spec = demand.document["spec"]
    spreads = any(rule["whenUnsatisfiable"] == "DoNotSchedule" for rule in spec.get("topologySpreadConstraints") or ())
    return spreads or bool(fields.sequence(spec, "affinity", "podAffinity", REQUIRED))


def allowed_nodes(demand: Demand, nodes: Iterable[Node], planned: Sequence[Pod], inventory: Inventory) -> list[Node]:
    """Returns the nodes on which the pod may run, ignoring holds. The `planned` pods count as running on their nodes."""
    spec = demand.document["spec"]
    tolerant = {"spec": {**spec, "tolerations": [*(spec.get("tolerations") or ()), _ANY_HOLD]}}
    excluded = set(_excluded_domains(demand.pod, planned, inventory))
    affinities = list(_volume_affinities(demand, inventory))
    ports = set(demand.pod.host_ports)
    return [
        node
        for node in nodes
        if node.document
        and obstacle(tolerant, node.document) is None
        and not any(node.allocatable.get(name) for name in demand.extended)  # kube-scheduler preempts for a device plugin
        and excluded.isdisjoint(fields.labels(node.document).items())
        and all(selects_node(affinity, node.document) for affinity in affinities)
        and not (ports and _uses_ports(node, ports, planned, demand.pod))
    ]


def confirmed_nodes(demand: Demand, nodes: Sequence[Node], inventory: Inventory) -> Sequence[Node] | None:
    """Returns those of the allowed nodes that the scheduler also allows, or None if that is unknown."""
    if not depends_on_pods(demand) and not demand.document["spec"]["volumes"]:
        return nodes
    pod = demand.pod
    roomy = [
        node
        for node in nodes
        if has_resources(demand, node, (other for other in node.pods.values() if other.priority >= pod.priority))
    ]
    # The scheduler's message can be older or newer than a hold.
    for candidates in (roomy, [node for node in roomy if node.name not in inventory.holds]):
        if len(candidates) == count_rejected(demand.document):
            return candidates
    return None


def has_resources(demand: Demand, node: Node, neighbors: Iterable[Pod]) -> bool:
    """Returns whether the node has the pod's CPU, memory and other resources beside these pods."""
    used = [other.requests for other in neighbors if other.uid != demand.pod.uid]
    return all(
        amount + sum(requests.get(name, ZERO) for requests in used) <= node.allocatable.get(name, ZERO)
        for name, amount in demand.pod.requests.items()
        if name not in demand.extended
    )


def attracts(other: Pod, demand: Demand, inventory: Inventory) -> bool:
    """Returns whether the waiting pod's required affinity selects the other pod."""
    terms = fields.sequence(demand.document, "spec", "affinity", "podAffinity", REQUIRED)
    return any(_selects(term, demand.pod, other, inventory.namespaces.of()) for term in terms)


def _excluded_domains(pod: Pod, planned: Sequence[Pod], inventory: Inventory) -> Iterator[tuple[str, str]]:
    """Yields the node labels that an anti-affinity excludes: the pod's own, or that of another pod."""
    namespaces = inventory.namespaces.of()
    for other in (*(inventory.pods if pod.anti_affinity else inventory.repelling).values(), *planned):
        terms = [term for term in pod.anti_affinity if _selects(term, pod, other, namespaces)]
        terms += [term for term in other.anti_affinity if _selects(term, other, pod, namespaces)]
        if terms and other.node and other.uid != pod.uid:
            labels = fields.labels(inventory.nodes[other.node].document) if other.node in inventory.nodes else {}
            yield from ((key, labels[key]) for term in terms if (key := term["topologyKey"]) in labels)


def _selects(term: Document, owner: Pod, pod: Pod, namespaces: Mapping[str, Document]) -> bool:
    if "labelSelector" not in term or not selects_labels(term["labelSelector"], pod.labels):
        return False
    if "namespaceSelector" not in term:
        return pod.namespace in (term.get("namespaces") or (owner.namespace,))
    labels = fields.labels(namespaces.get(pod.namespace, {}))
    return pod.namespace in (term.get("namespaces") or ()) or selects_labels(term["namespaceSelector"], labels)


def _volume_affinities(demand: Demand, inventory: Inventory) -> Iterator[Document | None]:
    pod = demand.pod
    for volume in demand.document["spec"]["volumes"]:
        generated = f"{pod.name}-{volume['name']}" if "ephemeral" in volume else ""
        claim = fields.mapping(volume, "persistentVolumeClaim").get("claimName", generated)
        yield inventory.volume_affinities.of().get(inventory.volume_names.of(pod.namespace).get(claim, ""))


def _uses_ports(node: Node, ports: set[tuple[str, int]], planned: Sequence[Pod], pod: Pod) -> bool:
    neighbors = (*node.pods.values(), *(other for other in planned if other.node == node.name))
    return any(not ports.isdisjoint(other.host_ports) for other in neighbors if other.uid != pod.uid)
