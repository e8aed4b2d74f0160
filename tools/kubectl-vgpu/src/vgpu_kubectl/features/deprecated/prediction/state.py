"""Deprecated: what a size is checked against: the nodes, the namespaces, and the room that earlier advice has taken. Pure."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property

from vgpu_kube import fields
from vgpu_kube.budgets import GpuBudget, is_allocated
from vgpu_kube.documents import Document
from vgpu_kube.pods.quota_scopes import is_in_scope
from vgpu_kube.scheduling.allocator import Usage
from vgpu_kubectl.features.advice.budgets import ChargeCalculator, charged_claims
from vgpu_kubectl.features.deprecated.prediction.quotas import quota_usage
from vgpu_kubectl.features.why.placement import allocations_on
from vgpu_kubectl.features.why.snapshot import Node, Snapshot, full_name, holders_of


@dataclass(slots=True, kw_only=True)
class Charges:
    """What counts against a budget, by holder. It is not complete if the size of an allocated GPU is unknown."""

    memory_bytes: Counter[str] = field(default_factory=Counter)
    cores_percent: Counter[str] = field(default_factory=Counter)
    shares: Counter[str] = field(default_factory=Counter)
    is_complete: bool = True


@dataclass(frozen=True, kw_only=True)  # `cached_property` needs a __dict__
class Namespace:
    """A namespace's objects. `pods` have not terminated. `hidden` has the resources that the user cannot read there."""

    pods: Sequence[Document]
    claims: Mapping[str, Document]
    find_template: Callable[[str], Document | None]
    budget: GpuBudget | None
    quotas: Sequence[Document]
    calculator: ChargeCalculator
    hidden: frozenset[str]

    @cached_property
    def charges(self) -> Charges:
        waiting = [pod for pod in self.pods if not pod["spec"].get("nodeName")]
        charges = Charges()
        for claim in charged_claims(list(self.claims.values()), lambda: waiting):
            amounts, holder = self.calculator.exact([claim]), self._holder(claim)
            charges.is_complete &= amounts is not None
            for amount in amounts or ():
                charges.memory_bytes[holder] += amount.memory_bytes
                charges.cores_percent[holder] += amount.cores_percent
                charges.shares[holder] += amount.shares
        return charges

    @cached_property
    def quota_holders(self) -> defaultdict[tuple[str, str], Counter[str]]:
        """What the pods use, by the quota's name and the resource. A companion counts for its target."""
        holders = defaultdict[tuple[str, str], Counter[str]](Counter)
        for pod in self.pods:
            usage = quota_usage(pod, self.claims_of(pod))
            for quota in (quota for quota in self.quotas if is_in_scope(pod, quota)):
                for resource, amount in usage.items():
                    holders[quota["metadata"]["name"], resource][_owning_pod_name(pod) or full_name(pod)] += amount
        return holders

    def claims_of(self, pod: Document) -> list[Document]:
        return [self.claims[name] for name in fields.all_claim_names(pod) if name in self.claims]

    def replicas_of(self, pod: Document) -> Sequence[Document]:
        """Returns the pods of the pod's workload, of all revisions."""
        return self._by_workload.get(_workload(pod), ())

    def _holder(self, claim: Document) -> str:
        """Returns a pod with whose workload the claim ends, or the claim's name if several workloads use it."""
        holders = holders_of(claim)
        if len(holders) > 1 and len({_workload(pod) for pod in self.pods if full_name(pod) in holders}) > 1:
            return f"{full_name(claim)} (claim)"
        return min(holders) if is_allocated(claim) else _owning_pod_name(claim) or min(holders)

    @cached_property
    def _by_workload(self) -> dict[str, list[Document]]:
        pods: dict[str, list[Document]] = {}
        for pod in self.pods:
            pods.setdefault(_workload(pod), []).append(pod)
        return pods


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterState:
    """The cluster. `free_bytes` is the result of `rank_nodes`.

    One output can advise several changes, which must fit together. `reserved_nodes` are copies with what the earlier ones take.
    `reserved_shares` counts their shares. `reserved_usage` has what they take of budgets and quotas, by namespace and resource.
    """

    snapshot: Snapshot
    free_bytes: Mapping[Node, int]
    namespace: Callable[[str], Namespace]
    reserved_nodes: Mapping[Node, Node] = field(default_factory=dict)
    reserved_shares: int = 0
    reserved_usage: Mapping[tuple[str, str], Counter[str]] = field(default_factory=dict)


def rank_nodes(snapshot: Snapshot) -> dict[Node, int]:
    """Returns the nodes with shares, each with the most memory that one of its GPUs has free. The largest comes first."""
    free = {}
    for node in snapshot.nodes:
        if node.name and (shared := [device for device in node.devices if device.is_shared and "memory" in device.capacities]):
            usage = Usage(allocations_on(node))
            free[node] = max(usage.available(device, "memory") for device in shared)
    return dict(sorted(free.items(), key=lambda entry: -entry[1]))


def _owning_pod_name(document: Document) -> str:
    owner = fields.controller(document) or {}
    return f"{document['metadata']['namespace']}/{owner['name']}" if owner.get("kind") == "Pod" else ""


def _workload(pod: Document) -> str:
    if (owner := fields.controller(pod)) is None:
        return f"pod/{pod['metadata'].get('name')}"
    deployments = (name for name in workloads_of(pod) if name.startswith("deployment/"))
    return min(deployments, default=f"{owner['kind']}/{owner['name']}")


def workloads_of(pod: Document) -> set[str]:
    """Returns the pod's owners and their Deployments. A Deployment names its ReplicaSets NAME-REVISION, so none is read."""
    revision = fields.labels(pod).get("pod-template-hash")
    owners = {f"{owner['kind'].lower()}/{owner['name']}" for owner in pod["metadata"].get("ownerReferences") or ()}
    return owners | {owner.replace("replicaset/", "deployment/").removesuffix(f"-{revision}") for owner in owners}
