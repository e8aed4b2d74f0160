"""Finds the nodes on which a rollout of the installed workloads would preempt other pods. Pure.

Our pods request no memory, so only CPU and the pod limit count.
The chart has the same rules in _preflight-headroom.tpl, where it also knows the requests of the new version.
"""

import math
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import filterfalse

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.scheduling.capacity import ZERO, Amounts, amount
from vgpu_kube.scheduling.nodes import obstacle, selects_labels
from vgpu_kube.scheduling.resources import pod_requests, reserved_requests
from vgpu_kubectl.commands.doctor.finding import Finding, join_names, note
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.installed.workloads import is_ours

_UNITS = {"cpu": ("1m", "m of CPU"), "pods": ("1", " of its pod limit")}


def find_surging_daemons(daemon_sets: Iterable[Document], pods: Sequence[Document]) -> Iterator[Document]:
    """Yields the pods beside which their DaemonSet would start a successor, at most one of each DaemonSet on a node."""
    return _find_daemons(filter(_surges, daemon_sets), pods)


def find_daemons_updated_in_place(daemon_sets: Iterable[Document], pods: Sequence[Document]) -> Iterator[Document]:
    """Yields the pods that their DaemonSet would stop before it starts their successors."""
    return _find_daemons(filterfalse(_surges, daemon_sets), pods)


def find_surging_replicas(deployments: Iterable[Document], pods: Sequence[Document]) -> Iterator[Document]:
    """Yields the pods that would overlap with their successors. Whatever its maxSurge, a rolling update awaits no termination."""
    return _find_replicas(deployments, pods, "RollingUpdate")


def find_recreated_replicas(deployments: Iterable[Document], pods: Sequence[Document]) -> Iterator[Document]:
    """Yields the pods that their Deployment would stop before it starts their successors."""
    return _find_replicas(deployments, pods, "Recreate")


@dataclass(frozen=True, slots=True, kw_only=True)
class _Successor:
    """The next version of `pod`. If it `is_in_place`, that pod exits before it starts."""

    pod: Document
    is_in_place: bool

    def growth(self, node: str) -> Amounts:
        return {} if self.is_in_place and self.pod["spec"]["nodeName"] == node else pod_requests(self.pod)


class Headroom:
    """What the pods of each node request. It retains none of them."""

    def __init__(self) -> None:
        self._requested: defaultdict[str, Amounts] = defaultdict(dict)
        self._lowest_priority: dict[str, float] = {}

    def add(self, pod: Document) -> None:
        if (node := pod["spec"].get("nodeName")) and not fields.has_terminated(pod):
            self._requested[node] = _sum(self._requested[node], reserved_requests(pod))
            if not is_ours(pod):
                self._lowest_priority[node] = min(self._lowest_priority.get(node, math.inf), pod["spec"].get("priority", 0))

    def note_pods(self, pods: Iterable[Document]) -> Iterator[Document]:
        """Yields the pods, and adds each."""
        for pod in pods:
            self.add(pod)
            yield pod

    def findings(
        self,
        nodes: Iterable[Document],
        *,
        daemons: Iterable[Document],
        replicas: Iterable[Document],
        daemons_in_place: Iterable[Document] = (),
        recreated_replicas: Iterable[Document] = (),
    ) -> Iterator[Finding]:
        """Reports the nodes without room for the successors of these pods. That of a replica can run on another node.

        A pod that exits first leaves room for its successor, unless the node is more than full, as with a deferred resize.
        """
        by_name = {node["metadata"]["name"]: node for node in nodes}
        new: defaultdict[str, list[_Successor]] = defaultdict(list)
        for successor in _successors(daemons, daemons_in_place):
            name = successor.pod["spec"]["nodeName"]
            if name in by_name and obstacle(successor.pod, by_name[name]) is None:  # an unreachable node gets no new pod
                new[name].append(successor)
        for successor in _successors(replicas, recreated_replicas):
            allowed = [name for name, node in by_name.items() if obstacle(successor.pod, node) is None]
            with_room = (name for name in allowed if not self._lack(by_name[name], [*new[name], successor]))
            with_victims = (name for name in allowed if self._has_victims(name, [successor]))
            if chosen := next(with_room, None) or next(with_victims, None):
                new[chosen].append(successor)
        lacks = {name: self._lack(node, new[name]) for name, node in by_name.items() if self._has_victims(name, new[name])}
        if shortages := [f"{name} ({lack})" for name, lack in sorted(lacks.items()) if lack]:
            is_overfull = any(
                self._lack(by_name[name], [replace(successor, is_in_place=True) for successor in new[name]]) for name in lacks
            )
            remedy = "free that much" if is_overfull else "free that much, or update in place"
            yield note(
                "an upgrade would preempt other pods, because these nodes lack unrequested resources for our new pods: "
                + join_names(shortages),
                markup(
                    t"before an upgrade, a rollback, a `rollout restart` or the deletion of one of our pods, {remedy}: "
                    t"docs/operate/upgrade.md#full-nodes"
                ),
            )

    def _has_victims(self, node: str, new: Iterable[_Successor]) -> bool:
        specs = (successor.pod["spec"] for successor in new)
        preempting = (spec for spec in specs if spec.get("preemptionPolicy") != "Never")
        return any(spec.get("priority", 0) > self._lowest_priority.get(node, math.inf) for spec in preempting)

    def _lack(self, node: Document, new: Sequence[_Successor]) -> str:
        """Returns what the node lacks for the new pods, such as "5m of CPU, 1 of its pod limit", or ""."""
        name = node["metadata"]["name"]
        allocatable = fields.mapping(node, "status", "allocatable")
        needed = _sum(*(pod_requests(successor.pod) for successor in new))
        total = _sum(self._requested[name], *(successor.growth(name) for successor in new))
        return ", ".join(
            f"{math.ceil(missing / amount(unit))}{words}"
            for resource, (unit, words) in _UNITS.items()
            if needed[resource] and (missing := total[resource] - amount(allocatable.get(resource, 0))) > 0
        )


def _successors(surging: Iterable[Document], in_place: Iterable[Document]) -> Iterator[_Successor]:
    yield from (_Successor(pod=pod, is_in_place=False) for pod in surging)
    yield from (_Successor(pod=pod, is_in_place=True) for pod in in_place)


def _surges(daemon_set: Document) -> bool:
    return fields.mapping(daemon_set, "spec", "updateStrategy", "rollingUpdate").get("maxSurge") not in (None, 0, "0%")


def _find_daemons(daemon_sets: Iterable[Document], pods: Sequence[Document]) -> Iterator[Document]:
    for daemon_set in daemon_sets:
        if fields.mapping(daemon_set, "spec", "updateStrategy").get("type") != "OnDelete":
            yield from {pod["spec"]["nodeName"]: pod for pod in _pods_of(daemon_set, pods)}.values()


def _find_replicas(deployments: Iterable[Document], pods: Sequence[Document], strategy: str) -> Iterator[Document]:
    for deployment in deployments:
        if fields.mapping(deployment, "spec", "strategy").get("type") == strategy:
            yield from _pods_of(deployment, pods)[: deployment["spec"]["replicas"]]


def _pods_of(workload: Document, pods: Iterable[Document]) -> list[Document]:
    selector = fields.mapping(workload, "spec", "selector")
    return [pod for pod in pods if pod["spec"].get("nodeName") and selects_labels(selector, fields.labels(pod))]


def _sum(*amounts: Amounts) -> Amounts:
    return {resource: sum((part.get(resource, ZERO) for part in amounts), ZERO) for resource in _UNITS}
