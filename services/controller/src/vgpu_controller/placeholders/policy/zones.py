"""Decides in which zones a pod's rules allow a new node, and which of them its placeholder should prefer. Pure.

Source: kubernetes, pkg/scheduler/framework/plugins: interpodaffinity and podtopologyspread.
"""

import json
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import dataclass

from vgpu_controller.placeholders.policy.attempts import EVERY_ZONE
from vgpu_controller.placeholders.policy.demand import PendingPod, Term, read_terms
from vgpu_controller.placeholders.policy.node_pools import NodePool
from vgpu_controller.placeholders.policy.zone_rules import ZONE_LABEL, Neighbor, Relation, ZoneRule, read_zone
from vgpu_kube.documents import Document
from vgpu_kube.scheduling.nodes import obstacle, selects_labels

OTHER_ZONE = "*"
"""Stands for every zone that no node, NodePool or placement has named."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ZoneChoice:
    """The zones that a placeholder allows, out of the `offered` ones, and the one that it prefers, if any."""

    offered: frozenset[str] = frozenset()
    allowed: frozenset[str] = frozenset()
    preferred: str = ""

    @property
    def terms(self) -> list[Term]:
        """The terms for its node affinity, or none if it allows every zone. Karpenter tries them in order."""
        first = [[_require("In", {self.preferred})]] if self.preferred and len(self.allowed) > 1 else []
        if self.allowed == self.offered:
            return [*first, [{"key": ZONE_LABEL, "operator": "Exists"}]] if first else []
        rule = _require("NotIn", self.offered - self.allowed) if OTHER_ZONE in self.allowed else _require("In", self.allowed)
        return [*first, [rule]]


class Zones:
    """Counts the pods that each rule selects, by zone: those that have a node, and those that are about to get one."""

    def __init__(self, nodes: Sequence[Document], find_neighbors: Callable[[str], Iterable[Neighbor]]) -> None:
        self._nodes, self._find_neighbors = nodes, find_neighbors
        self._bound: dict[ZoneRule, Counter[str]] = {}
        self._planned: dict[ZoneRule, Counter[str]] = {}
        self._assumed: list[tuple[PendingPod, str]] = []

    def allows_now(self, pod: PendingPod, zone: str) -> bool:
        """Returns whether the scheduler would put the pod in the zone now."""
        return all(_allows(rule, pod, zone, self._count_bound(rule)) for rule in pod.zone_rules)

    def allows(self, pod: PendingPod, zone: str) -> bool:
        """Returns whether it will, once the assumed pods are bound."""
        return all(_allows(rule, pod, zone, self._count_planned(rule)) for rule in pod.zone_rules)

    def choose(self, pod: PendingPod, offered: frozenset[str], ruled_out: Collection[str]) -> ZoneChoice | None:
        """Returns the zones for the pod's placeholder, or None if none remains.

        Replicas that count each other each prefer the zone with the fewest of them, so that a burst gets its nodes in one round.
        The other zones serve if Karpenter has no such node there.
        """
        remaining = frozenset() if EVERY_ZONE in ruled_out else offered.difference(ruled_out)
        offered = offered.union(ruled_out)  # their nodes may have gone
        allowed = frozenset(zone for zone in remaining if self.allows(pod, zone))
        if not allowed:
            return None
        counts = [self._count_planned(rule) for rule in pod.zone_rules if rule.selects(pod.labels)]
        if not counts:
            return ZoneChoice(offered=offered, allowed=allowed) if allowed != offered else ZoneChoice()
        if allowed == {OTHER_ZONE}:
            return ZoneChoice(offered=offered, allowed=allowed, preferred=OTHER_ZONE)
        preferred = min(allowed - {OTHER_ZONE}, key=lambda zone: (sum(count[zone] for count in counts), zone))
        # These are the same for all replicas, so that those with one preference can share a GPU.
        others = {zone for zone in remaining if self.allows_now(pod, zone)}
        return ZoneChoice(offered=offered, allowed=frozenset({preferred, *others}), preferred=preferred)

    def assume(self, pod: PendingPod, zone: str) -> None:
        """Counts the pod in the zone for the pods after it. In "", it counts nowhere."""
        if not zone:
            return
        self._assumed.append((pod, zone))
        for rule, counts in self._planned.items():
            if _counts(rule, pod):
                counts[zone] += 1

    def _count_bound(self, rule: ZoneRule) -> Counter[str]:
        """Returns the selected pods by zone. It has a 0 for each further zone that the rule compares."""
        if rule not in self._bound:
            counted = {"spec": json.loads(rule.nodes)}
            admitted = (node for node in self._nodes if read_zone(node) and obstacle(counted, node) is None)
            zones = {node["metadata"]["name"]: read_zone(node) for node in admitted}
            counts = self._bound[rule] = Counter(dict.fromkeys(zones.values(), 0))
            for neighbor in self._find_neighbors(rule.namespace):
                is_ignored = neighbor.is_terminating and rule.relation is Relation.SPREAD
                if neighbor.node in zones and rule.selects(neighbor.labels) and not is_ignored:
                    counts[zones[neighbor.node]] += 1
        return self._bound[rule]

    def _count_planned(self, rule: ZoneRule) -> Counter[str]:
        if rule not in self._planned:
            self._planned[rule] = self._count_bound(rule).copy()
            self._planned[rule].update(zone for pod, zone in self._assumed if _counts(rule, pod))
        return self._planned[rule]


def list_offered(placement: Document, pools: Collection[NodePool], nodes: Iterable[Document]) -> frozenset[str]:
    """Returns the zones in which the placement may get a node of these pools. Unless each lists its zones, that can be any."""
    selector = {key: value for key, value in placement["nodeSelector"].items() if key == ZONE_LABEL}
    terms = [[rule for rule in term if rule["key"] == ZONE_LABEL] for term in read_terms(placement)]
    zones = {zone for pool in pools for zone in pool.zones}
    if not pools or not all(pool.zones for pool in pools):
        named = (zone for term in terms for rule in term for zone in rule.get("values") or ())
        zones |= {OTHER_ZONE, *selector.values(), *named, *filter(None, map(read_zone, nodes))}
    selectors = [{"matchLabels": selector, "matchExpressions": term} for term in terms]
    offered = frozenset(zone for zone in zones if any(selects_labels(either, {ZONE_LABEL: zone}) for either in selectors))
    return offered if offered or pools else frozenset({OTHER_ZONE})  # Cluster Autoscaler's nodes may have no zone


def _allows(rule: ZoneRule, pod: PendingPod, zone: str, counts: Counter[str]) -> bool:
    if zone == OTHER_ZONE and counts[zone]:  # only the first pod's node will show which zone that is
        return False
    match rule.relation:
        case Relation.AFFINITY:
            return counts[zone] > 0 or (rule.selects(pod.labels) and not counts.total())
        case Relation.ANTI_AFFINITY:
            return counts[zone] == 0
        case Relation.SPREAD:
            fewest = min(counts.values()) if len(counts) >= rule.min_domains else 0
            return counts[zone] + rule.selects(pod.labels) - fewest <= rule.max_skew


def _counts(rule: ZoneRule, pod: PendingPod) -> bool:
    return rule.namespace == pod.namespace and rule.selects(pod.labels)


def _require(operator: str, zones: Iterable[str]) -> Document:
    return {"key": ZONE_LABEL, "operator": operator, "values": sorted(zones)}
