"""Decides which placeholders should exist, and which pods get no node. Pure."""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from decimal import Decimal
from functools import reduce

from vgpu_controller.placeholders.policy import packing
from vgpu_controller.placeholders.policy.attempts import RETRY_HOURS, Attempt, NewNode, plan_attempt
from vgpu_controller.placeholders.policy.demand import Demand, PendingPod, capacity_of, is_within, plan_demands
from vgpu_kube import fields
from vgpu_kube.budgets import Amount, GpuBudget
from vgpu_kube.cluster.kept import keep_metadata
from vgpu_kube.documents import Document
from vgpu_kube.pods.short_form import GPU
from vgpu_kube.quantity import shown_gib
from vgpu_kube.requests.asked import Kind
from vgpu_kube.requests.hardware import Hardware
from vgpu_kube.requests.sizes import Catalog
from vgpu_kube.scheduling import holds
from vgpu_kube.scheduling.nodes import obstacle, untolerated
from vgpu_state import driver

PATIENCE_S = 5.0  # for preemption to begin, and for a burst to arrive
BINDING_S = 45.0  # for the scheduler to fill a new node. It outlasts the node's second startup taint
_NEW = timedelta(minutes=30)
_UNKNOWN_BYTES = 1 << 60  # so that only the cores count, which requests too few GPUs rather than too many
_KARPENTER_LABEL = "karpenter.sh/nodepool"
_EXPENDABLE_BELOW = -10  # Cluster Autoscaler's default: it adds no node for a pod of lower priority
# The API server may give a placeholder the first, although its pod lacks it.
_OF_NEW_NODES = [{"key": GPU, "operator": "Exists"}, {"key": holds.KEY, "operator": "Exists"}]
_PAGE = "docs/operate/autoscaling.md#a-pod-gets-no-node"
_ADVICE = f"select nodes with suitable GPUs, and recreate it: {_PAGE}"


@dataclass(frozen=True, slots=True, kw_only=True)
class Cluster:
    """The cluster's objects, as `read_pod`, `keep_node` and `keep_claim` reduce them. `node_selector` is dra-plugin's."""

    pods: Sequence[PendingPod]
    nodes: Sequence[Document]
    claims: Iterable[Document]
    find_budget: Callable[[str], GpuBudget | None]
    find_class: Callable[[str], Document | None]
    node_selector: Mapping[str, str]
    has_karpenter: bool
    now: datetime


@dataclass(slots=True, kw_only=True)
class Plan:
    """The placeholders by name, and why pods get no node."""

    placeholders: dict[str, Document] = field(default_factory=dict)
    denials: dict[PendingPod, str] = field(default_factory=dict)


@dataclass(slots=True, kw_only=True)
class _NodeHistory:
    """What is known of a new node. `state` is what the scheduler waits for there, and `changed` is when that last changed."""

    state: object
    changed: datetime
    is_used: bool = False


def keep_node(node: Document) -> Document:
    metadata = {**keep_metadata(node)["metadata"], "creationTimestamp": node["metadata"]["creationTimestamp"]}
    spec = {name: value for name, value in fields.mapping(node, "spec").items() if name in ("taints", "unschedulable")}
    return {"metadata": metadata, "spec": spec, "status": {"allocatable": fields.mapping(node, "status", "allocatable")}}


class Planner:
    """Plans from the cluster's state and `attempts`, which the caller stores. `gpu_bytes` is a new GPU's memory, or 0."""

    def __init__(self, hardware: Hardware, attempts: Mapping[str, Attempt], *, gpu_bytes: int) -> None:
        self.attempts = dict(attempts)
        self._hardware, self._gpu_bytes = hardware, gpu_bytes
        self._waiting_since: dict[str, datetime] = {}
        self._new_nodes: dict[str, _NodeHistory] = {}

    def advance(self, cluster: Cluster) -> Plan:
        """Takes note of the cluster's state, and returns the plan for it."""
        claims = list(cluster.claims)
        self._note_nodes(cluster, claims)
        self.attempts = {pod.uid: self.attempts[pod.uid] for pod in cluster.pods if pod.uid in self.attempts}
        demands = sorted(self._demands(cluster, claims), key=lambda demand: _queue_order(demand.pod))
        self._waiting_since = {demand.pod.uid: self._waiting_since.get(demand.pod.uid, cluster.now) for demand in demands}
        placements = {text: _on_our_nodes(text, cluster) for text in {demand.pod.placement for demand in demands}}
        groups: defaultdict[str, list[Demand]] = defaultdict(list)
        for demand in demands:
            if placement := placements[demand.pod.placement]:
                groups[placement].append(demand)
        plan = Plan()
        for placement, group in groups.items():
            self._plan_group(plan, json.loads(placement), group, cluster)
        return plan

    def _note_nodes(self, cluster: Cluster, claims: Iterable[Document]) -> None:
        new = {node["metadata"]["name"]: node for node in cluster.nodes if cluster.now - _created(node) < _NEW}
        results = (result for claim in (claims if new else ()) for result in fields.allocation_results(claim))
        used = {result["pool"] for result in results if result["driver"] == driver.NAME and not result.get("adminAccess")}
        known, self._new_nodes = self._new_nodes, {}
        for name, node in new.items():
            state = untolerated(fields.sequence(node, "spec", "taints"), _OF_NEW_NODES), bool(self._hardware.devices_of(name))
            history = self._new_nodes[name] = known.get(name) or _NodeHistory(state=state, changed=cluster.now)
            history.is_used |= name in used
            if history.state != state:
                history.state, history.changed = state, cluster.now

    def _demands(self, cluster: Cluster, claims: Iterable[Document]) -> Iterator[Demand]:
        held = {taint.get("value", "") for taint in filter(None, map(holds.hold_taint, cluster.nodes))}
        pods: defaultdict[str, list[PendingPod]] = defaultdict(list)
        for pod in sorted(cluster.pods, key=_queue_order):
            if pod.is_unschedulable and pod.hold not in held and (cluster.has_karpenter or pod.priority >= _EXPENDABLE_BELOW):
                pods[pod.namespace].append(pod)
        by_namespace: defaultdict[str, dict[str, Document]] = defaultdict(dict)
        for claim in claims if pods else ():
            by_namespace[claim["metadata"]["namespace"]][claim["metadata"]["name"]] = claim
        catalog = Catalog(cluster.find_class, self._hardware, Amount(memory_bytes=self._gpu_bytes, cores_percent=100))
        for namespace, waiting in pods.items():
            yield from plan_demands(waiting, by_namespace[namespace], cluster.find_budget(namespace), catalog)

    def _plan_group(self, plan: Plan, placement: Document, demands: Iterable[Demand], cluster: Cluster) -> None:
        """Adds the placeholders and the denials of pods that select the same nodes."""
        tolerant = {"spec": {**placement, "tolerations": [*placement["tolerations"], *_OF_NEW_NODES]}}
        nodes = {node["metadata"]["name"]: node for node in cluster.nodes if obstacle(tolerant, node) is None}
        new = [self._new_node(nodes[name]) for name in self._new_nodes if name in nodes]
        gpu, wanted = self._gpu_size(nodes.values()), []
        for demand in demands:
            uid = demand.pod.uid
            if attempt := plan_attempt(demand, self.attempts.pop(uid, None), new, cluster.now):
                self.attempts[uid] = attempt
            if (cluster.now - self._waiting_since[uid]).total_seconds() < PATIENCE_S:
                continue
            if reason := _explain_size(demand, gpu) or _explain_attempt(attempt, cluster.now):
                plan.denials[demand.pod] = reason
            elif not attempt:
                wanted.append(demand)
        ages_s = ((cluster.now - history.changed).total_seconds() for name, history in self._new_nodes.items() if name in nodes)
        if all(age_s >= BINDING_S for age_s in ages_s):
            if not cluster.has_karpenter:  # Cluster Autoscaler needs only a first node, whose devices it then copies
                wanted = [] if self._has_node(placement, cluster.nodes) else sorted(wanted, key=_size)[:1]
            plan.placeholders |= packing.name_placeholders(packing.plan_placeholders(packing.pack(wanted, gpu), placement))

    def _new_node(self, node: Document) -> NewNode:
        name = node["metadata"]["name"]
        devices, is_used = self._hardware.devices_of(name), self._new_nodes[name].is_used
        return NewNode(document=node, created=_created(node), devices=devices, is_used=is_used)

    def _gpu_size(self, nodes: Iterable[Document]) -> Amount:
        """Returns the largest GPU that Karpenter has added for such pods, or else the configured one."""
        names = (node["metadata"]["name"] for node in nodes if _KARPENTER_LABEL in fields.labels(node))
        devices = {device for name in names for device in self._hardware.devices_of(name)}
        sizes = [capacity_of(device) for device in devices if device.kind in (Kind.SHARE, Kind.WHOLE)]
        return reduce(Amount.or_more, sizes or [Amount(memory_bytes=self._gpu_bytes or _UNKNOWN_BYTES, cores_percent=100)])

    def _has_node(self, placement: Document, nodes: Iterable[Document]) -> bool:
        """Returns whether a node admits such pods, or is new and may do so once it has started."""
        as_is, tolerant = {"spec": placement}, {"spec": {**placement, "tolerations": [{"operator": "Exists"}]}}
        return any(obstacle(tolerant if node["metadata"]["name"] in self._new_nodes else as_is, node) is None for node in nodes)


def _on_our_nodes(text: str, cluster: Cluster) -> str | None:
    """Returns a pod's placement with dra-plugin's nodeSelector added, or None if the pod avoids those nodes."""
    placement = json.loads(text)
    own = placement["nodeSelector"]
    selector = own | dict(cluster.node_selector)
    return json.dumps({**placement, "nodeSelector": selector}, sort_keys=True) if own.items() <= selector.items() else None


def _explain_size(demand: Demand, gpu: Amount) -> str | None:
    for need in demand.needs:
        if not is_within(need.amount_of(gpu), gpu):
            memory = "" if gpu.memory_bytes == _UNKNOWN_BYTES else f"{shown_gib(gpu.memory_bytes)} and "
            size = f"{memory}{gpu.cores_percent} cores"
            return f"no node is requested for this pod: it needs {need.asked.words}, but a new GPU has {size}; {_ADVICE}"
    return None


def _explain_attempt(attempt: Attempt | None, now: datetime) -> str | None:
    if attempt and attempt.is_misfit:
        return f"no further node is requested for this pod: no GPU of the new node {attempt.node} can serve its claims; {_ADVICE}"
    if attempt and (now - attempt.since).total_seconds() >= BINDING_S:
        return (
            f"no further node is requested for this pod for {RETRY_HOURS} hours: it did not use the new, idle node "
            f"{attempt.node}; check its tolerations, volumes and pod affinity, and recreate it: {_PAGE}"
        )
    return None


def _size(demand: Demand) -> tuple[int, Decimal, Decimal]:
    return sum(need.asked.count for need in demand.needs), demand.pod.cpus, demand.pod.memory_bytes


def _queue_order(pod: PendingPod) -> tuple[int, datetime, str]:
    return -pod.priority, pod.created, pod.uid


def _created(node: Document) -> datetime:
    return datetime.fromisoformat(node["metadata"]["creationTimestamp"])
