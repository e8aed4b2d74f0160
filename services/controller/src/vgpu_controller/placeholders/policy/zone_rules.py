"""Reads a pod's required affinity, anti-affinity and spread constraints for zones. Pure.

A rule that selects pods in other namespaces is left out, like every other cause that only an idle node shows.

So are rules for hosts: small shares that must run on different hosts get one node in each round.
"""

import json
from collections.abc import Iterator
from dataclasses import dataclass
from enum import Enum
from functools import lru_cache

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.scheduling.nodes import REQUIRED, selects_labels

ZONE_LABEL = "topology.kubernetes.io/zone"

Labels = tuple[tuple[str, str], ...]

_EVERY_NODE: Document = {"nodeSelector": {}, "affinity": {}, "tolerations": [{"operator": "Exists"}]}


class Relation(Enum):
    """What a rule requires of the selected pods in a zone."""

    AFFINITY = "podAffinity"
    ANTI_AFFINITY = "podAntiAffinity"
    SPREAD = "topologySpreadConstraints"


@dataclass(frozen=True, slots=True, kw_only=True)
class Neighbor:
    """A pod that has a node."""

    uid: str
    labels: Labels
    node: str
    is_terminating: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class ZoneRule:
    """A rule about the pods of a namespace. `selector` is the JSON of its label selector.

    `nodes` is the JSON of a placement: only the nodes that it admits count, with their pods and zones.
    """

    relation: Relation
    namespace: str
    selector: str
    nodes: str = json.dumps(_EVERY_NODE)
    max_skew: int = 0
    min_domains: int = 0

    def selects(self, labels: Labels) -> bool:
        return _selects(self.selector, labels)


def read_zone_rules(pod: Document, placement: Document) -> Iterator[ZoneRule]:
    """Yields the pod's rules. The API server has already added their `matchLabelKeys` to their selectors."""
    namespace = pod["metadata"]["namespace"]
    for relation in (Relation.AFFINITY, Relation.ANTI_AFFINITY):
        for term in fields.sequence(pod, "spec", "affinity", relation.value, REQUIRED):
            is_local = "namespaceSelector" not in term and set(term.get("namespaces") or ()) <= {namespace}
            if term["topologyKey"] == ZONE_LABEL and is_local and "labelSelector" in term:
                yield ZoneRule(relation=relation, namespace=namespace, selector=json.dumps(term["labelSelector"], sort_keys=True))
    for constraint in fields.sequence(pod, "spec", Relation.SPREAD.value):
        counts_pods = any(fields.mapping(constraint, "labelSelector").values())
        if (constraint["topologyKey"], constraint["whenUnsatisfiable"]) == (ZONE_LABEL, "DoNotSchedule") and counts_pods:
            yield ZoneRule(
                relation=Relation.SPREAD,
                namespace=namespace,
                selector=json.dumps(constraint["labelSelector"], sort_keys=True),
                nodes=json.dumps(_plan_counted_nodes(constraint, placement), sort_keys=True),
                max_skew=constraint["maxSkew"],
                min_domains=constraint.get("minDomains", 1),
            )


def read_neighbor(pod: Document) -> Neighbor:
    metadata, node = pod["metadata"], pod["spec"]["nodeName"]
    return Neighbor(uid=metadata["uid"], labels=read_labels(pod), node=node, is_terminating="deletionTimestamp" in metadata)


def read_labels(pod: Document) -> Labels:
    return tuple(sorted(fields.labels(pod).items()))


def read_zone(node: Document) -> str:
    """Returns the node's zone, or "" if it has none."""
    return fields.labels(node).get(ZONE_LABEL, "")


def _plan_counted_nodes(constraint: Document, placement: Document) -> Document:
    selecting = _EVERY_NODE if constraint.get("nodeAffinityPolicy") == "Ignore" else placement
    tolerating = placement if constraint.get("nodeTaintsPolicy") == "Honor" else _EVERY_NODE
    return {**selecting, "tolerations": tolerating["tolerations"]}


@lru_cache(maxsize=4096)  # replicas have equal labels
def _selects(selector: str, labels: Labels) -> bool:
    return selects_labels(json.loads(selector), dict(labels))
