"""Builds a placeholder's placement: its pod's own, restricted to our nodes and to those that can use the pod's volumes. Pure.

A bound volume gives its own zones, and a new one the allowedTopologies of its StorageClass. A CSI driver's label for the zone
counts as the standard one, unless a node has different values for the two.
"""

import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import reduce

from vgpu_controller.placeholders.policy.demand import Term, read_terms
from vgpu_controller.placeholders.policy.node_pools import NodePool
from vgpu_controller.placeholders.policy.zone_rules import ZONE_LABEL
from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.scheduling import volumes
from vgpu_kube.scheduling.nodes import REQUIRED

_TOPOLOGY_LABELS = {"zone": ZONE_LABEL, "region": "topology.kubernetes.io/region"}
_PLATFORM_LABELS = ("kubernetes.io/arch", "kubernetes.io/os")
_NODE_NAMES = ("hostname", "node", "nodename")  # the ends of the labels by which local volumes name their node


class VolumeTerms:
    """Translates the topology of volumes into labels that an autoscaler knows before a node exists.

    A CSI driver sets its own labels only on a running node. One such as topology.ebs.csi.aws.com/zone stands for the standard
    label, unless a node shows that they differ. Any other is left out, unless a NodePool has it.
    """

    def __init__(self, storage: volumes.Storage, pools: Iterable[NodePool], nodes: Sequence[Document]) -> None:
        self._storage, self._nodes = storage, nodes
        offered = (key for pool in pools for key in (*pool.labels, *pool.required))
        self._labels: dict[str, str | None] = {key: key for key in (*_TOPOLOGY_LABELS.values(), *_PLATFORM_LABELS, *offered)}

    def restrict(self, placement: Document, claims: Iterable[Document | None]) -> Document | None:
        """Returns the placement with the topology of these PersistentVolumeClaims, or None if no new node can use them all."""
        required = _distinct(_distinct(self._list_terms(claim)) if claim else [] for claim in claims)
        return reduce(with_terms, (terms for terms in required if [] not in terms), placement) if all(required) else None

    def _list_terms(self, claim: Document) -> Iterator[Term]:
        for term in volumes.required_terms(claim, self._storage):
            if not any(rule["operator"] == "In" and _last_part(rule["key"]) in _NODE_NAMES for rule in term):
                yield [{**rule, "key": key} for rule in term if (key := self._translate(rule["key"]))]

    def _translate(self, key: str) -> str | None:
        if key not in self._labels:
            standard = _TOPOLOGY_LABELS.get(_last_part(key))
            labeled = (labels for labels in map(fields.labels, self._nodes) if key in labels)
            self._labels[key] = standard if standard and all(labels[key] == labels.get(standard) for labels in labeled) else None
        return self._labels[key]


def on_our_nodes(placement: Document, node_selector: Mapping[str, str]) -> Document | None:
    """Returns a pod's placement with dra-plugin's nodeSelector added, or None if the pod avoids those nodes."""
    own = placement["nodeSelector"]
    selector = own | dict(node_selector)
    return {**placement, "nodeSelector": selector} if own.items() <= selector.items() else None


def with_terms(placement: Document, added: Sequence[Term]) -> Document:
    """Returns the placement that requires one of its own terms, and also one of the added ones, if there are any."""
    if not added:
        return placement
    terms = [{"matchExpressions": [*own, *rules]} for own in read_terms(placement) for rules in added]
    return {**placement, "affinity": {"nodeAffinity": {REQUIRED: {"nodeSelectorTerms": terms}}}}


def _distinct[Item](values: Iterable[list[Item]]) -> list[list[Item]]:
    """Drops repeated lists, and sorts the others, so that equal pods get equal placeholders."""
    return [json.loads(text) for text in sorted({json.dumps(value, sort_keys=True) for value in values})]


def _last_part(key: str) -> str:
    return key.rpartition("/")[2]
