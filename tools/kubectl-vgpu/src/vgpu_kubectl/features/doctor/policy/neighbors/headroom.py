"""Finds the nodes on which a rollout of the installed workloads would preempt other pods. Pure.

The chart has the same rules in _preflight-headroom.tpl, where it also knows the requests of the new version.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.scheduling.capacity import ZERO, Amounts, amount
from vgpu_kube.scheduling.nodes import obstacle, selects_labels
from vgpu_kube.scheduling.resources import pod_requests, reserved_requests
from vgpu_kubectl.features.doctor.finding import Finding, join_names, note
from vgpu_kubectl.model.installed.workloads import is_ours

_UNITS = {"cpu": ("1m", "m of CPU"), "memory": ("1Mi", "Mi of memory"), "pods": ("1", " of its pod limit")}


def find_surging_daemons(daemon_sets: Iterable[Document], pods: Sequence[Document]) -> Iterator[Document]:
    """Yields the pods beside which their DaemonSet would start a successor, at most one of each DaemonSet on a node."""
    for daemon_set in daemon_sets:
        strategy = fields.mapping(daemon_set, "spec", "updateStrategy")
        if strategy.get("type") != "OnDelete" and fields.mapping(strategy, "rollingUpdate").get("maxSurge") not in (
            None,
            0,
            "0%",
        ):
            yield from {pod["spec"]["nodeName"]: pod for pod in _pods_of(daemon_set, pods)}.values()


def find_surging_replicas(deployments: Iterable[Document], pods: Sequence[Document]) -> Iterator[Document]:
    """Yields the pods that would overlap with their successors. Whatever its maxSurge, a rolling update awaits no termination."""
    for deployment in deployments:
        if fields.mapping(deployment, "spec", "strategy").get("type") == "RollingUpdate":
            yield from _pods_of(deployment, pods)[: deployment["spec"]["replicas"]]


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
        self, nodes: Iterable[Document], *, daemons: Iterable[Document], replicas: Iterable[Document]
    ) -> Iterator[Finding]:
        """Reports the nodes without room for the successors of these pods. That of a replica can run on another node."""
        by_name = {node["metadata"]["name"]: node for node in nodes}
        new: defaultdict[str, list[Document]] = defaultdict(list)
        for pod in daemons:
            new[pod["spec"]["nodeName"]].append(pod)
        for pod in replicas:
            allowed = [name for name, node in by_name.items() if obstacle(pod, node) is None]
            with_room = (name for name in allowed if not self._lack(by_name[name], [*new[name], pod]))
            with_victims = (name for name in allowed if self._has_victims(name, [pod]))
            if chosen := next(with_room, None) or next(with_victims, None):
                new[chosen].append(pod)
        lacks = {name: self._lack(node, new[name]) for name, node in by_name.items() if self._has_victims(name, new[name])}
        if shortages := [f"{name} ({lack})" for name, lack in sorted(lacks.items()) if lack]:
            yield note(
                "an upgrade would preempt other pods, because these nodes lack unrequested resources for our new pods: "
                + join_names(shortages),
                "before an upgrade, a rollback or a `rollout restart`, free that much, or update in place: "
                "docs/operate/upgrade.md#full-nodes",
            )

    def _has_victims(self, node: str, new: Iterable[Document]) -> bool:
        preempting = (pod["spec"] for pod in new if pod["spec"].get("preemptionPolicy") != "Never")
        return any(spec.get("priority", 0) > self._lowest_priority.get(node, math.inf) for spec in preempting)

    def _lack(self, node: Document, new: Iterable[Document]) -> str:
        """Returns what the node lacks for the new pods, such as "5m of CPU, 120Mi of memory", or ""."""
        needed, allocatable = _sum(*map(pod_requests, new)), fields.mapping(node, "status", "allocatable")
        total = _sum(needed, self._requested[node["metadata"]["name"]])
        return ", ".join(
            f"{math.ceil(missing / amount(unit))}{words}"
            for resource, (unit, words) in _UNITS.items()
            if needed[resource] and (missing := total[resource] - amount(allocatable.get(resource, 0))) > 0
        )


def _pods_of(workload: Document, pods: Iterable[Document]) -> list[Document]:
    selector = fields.mapping(workload, "spec", "selector")
    return [pod for pod in pods if pod["spec"].get("nodeName") and selects_labels(selector, fields.labels(pod))]


def _sum(*amounts: Amounts) -> Amounts:
    return {resource: sum((part.get(resource, ZERO) for part in amounts), ZERO) for resource in _UNITS}
