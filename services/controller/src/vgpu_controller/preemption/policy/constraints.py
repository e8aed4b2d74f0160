"""Evaluates all of kube-scheduler's default filters for a waiting pod, except the one for devices.

Some exclude a node whatever runs there, such as a taint. The others depend on the node's pods: its CPU and memory, and the rules
of `neighbors`.

It cannot see the scheduler's configuration, such as addedAffinity, other plugins and extenders, and ignores disks that a pod
names inline. So a pod preempts only if the scheduler's message counts as many suitable nodes as this module does.
"""

from collections.abc import Iterable, Sequence

from vgpu_controller.preemption.policy.demands import Demand
from vgpu_controller.preemption.policy.inventory import Inventory, Node
from vgpu_controller.preemption.policy.neighbors import Affinity, Neighborhood, Uids, conflict_rules, hard_spreading
from vgpu_controller.preemption.policy.objects import Pod
from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.scheduling import holds
from vgpu_kube.scheduling.capacity import ZERO
from vgpu_kube.scheduling.nodes import REQUIRED, obstacle
from vgpu_kube.scheduling.volumes import VolumeTopology

_ANY_HOLD = {"key": holds.KEY, "operator": "Exists"}


class Constraints:
    """The filters for one waiting pod. The `planned` pods count as running on their nodes."""

    def __init__(self, demand: Demand, planned: Sequence[Pod], inventory: Inventory) -> None:
        spec, storage = demand.document["spec"], inventory.storage()
        claims = [claim for claim in inventory.volume_claims_of(demand.pod) if "deletionTimestamp" not in claim["metadata"]]
        self._demand = demand
        self._tolerant = {"spec": {**spec, "tolerations": [*(spec.get("tolerations") or ()), _ANY_HOLD]}}
        self._lacks_volume_claims = len(claims) < len(demand.pod.volume_claims)
        self._volumes = VolumeTopology(claims, storage) if claims else None
        self._neighborhood = Neighborhood(demand.pod, planned, inventory)
        self._affinity = Affinity(affinity_terms(demand), self._neighborhood)
        self._conflict_rules = conflict_rules(demand.document, self._neighborhood, storage)

    def allows(self, node: Node) -> bool:
        """Returns whether the pod may run on the node if it is empty enough. Holds do not count."""
        if not node.document or self._lacks_volume_claims or obstacle(self._tolerant, node.document):
            return False
        if any(node.allocatable.get(name) for name in self._demand.extended):  # kube-scheduler preempts for a device plugin
            return False
        features = self._demand.pod.required_features
        if features and not features.issubset(fields.sequence(node.document, "status", "declaredFeatures")):
            return False
        return self._volumes is None or self._volumes.allows(node.document)

    def fits(self, node: Node, gone: Uids) -> bool:
        """Returns whether the pod can run beside the node's pods that are not `gone`, apart from its GPUs."""
        return self.fits_rules(node, gone) and has_resources(self._demand, node, self._neighborhood.on(node, gone))

    def fits_rules(self, node: Node, gone: Uids) -> bool:
        """Returns the same as `fits`, but ignores CPU, memory and other resources."""
        return all(rule(node, gone) for rule in self._conflict_rules) and self._affinity.allows(node, gone)

    def partners_to_keep(self, node: Node, candidates: Uids) -> Uids:
        """Returns the candidates that the pod's affinity selects, if it would not hold without them."""
        if not self._affinity.partners or self._affinity.allows(node, candidates):
            return frozenset()
        return frozenset(uid for uid in candidates if uid in self._affinity.partners)


def has_resources(demand: Demand, node: Node, neighbors: Iterable[Pod]) -> bool:
    """Returns whether the node has the pod's CPU, memory and other resources beside these pods."""
    used = [other.requests for other in neighbors if other.uid != demand.pod.uid]
    return all(
        amount + sum(requests.get(name, ZERO) for requests in used) <= node.allocatable.get(name, ZERO)
        for name, amount in demand.pod.requests.items()
        if name not in demand.extended
    )


def depends_on_pods(demand: Demand) -> bool:
    """Returns whether the arrival of another pod can open a node for this one."""
    return bool(hard_spreading(demand.document) or affinity_terms(demand))


def affinity_terms(demand: Demand) -> list[Document]:
    """Returns the terms of the pod's required affinity to other pods."""
    return fields.sequence(demand.document, "spec", "affinity", "podAffinity", REQUIRED)
