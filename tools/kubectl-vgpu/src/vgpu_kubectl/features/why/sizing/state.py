"""What a size is checked against: the nodes, the namespaces, and the room that earlier advice has taken. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property

from vgpu_kube import fields
from vgpu_kube.budgets import Amount, GpuBudget
from vgpu_kube.documents import Document
from vgpu_kube.scheduling.allocator import Usage
from vgpu_kubectl.features.advice.budgets import ChargeCalculator, charged_claims
from vgpu_kubectl.features.advice.risks import workloads_of
from vgpu_kubectl.features.why.placement import allocations_on
from vgpu_kubectl.features.why.snapshot import AllocatedClaim, Node, Snapshot
from vgpu_kubectl.features.why.tenant.quotas import quota_usage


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
    def charges(self) -> list[tuple[Document, Amount | None]]:
        """The claims that count against the budget, each with its charge. That is None if the size of its GPU is unknown."""
        waiting = [pod for pod in self.pods if not pod["spec"].get("nodeName")]
        charged = charged_claims(list(self.claims.values()), lambda: waiting)
        return [(claim, amounts[0] if (amounts := self.calculator.exact([claim])) else None) for claim in charged]

    @cached_property
    def quota_usages(self) -> list[tuple[Document, Counter[str]]]:
        """Each pod with what it counts against quotas."""
        return [(pod, quota_usage(pod, self.claims_of(pod))) for pod in self.pods]

    def claims_of(self, pod: Document) -> list[Document]:
        return [self.claims[name] for name in fields.all_claim_names(pod) if name in self.claims]

    def replicas_of(self, pod: Document) -> Sequence[Document]:
        """Returns the pods of the pod's workload, of all revisions."""
        return self._by_workload.get(_workload(pod), ())

    @cached_property
    def _by_workload(self) -> dict[str, list[Document]]:
        pods: dict[str, list[Document]] = {}
        for pod in self.pods:
            pods.setdefault(_workload(pod), []).append(pod)
        return pods


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterState:
    """The cluster. `free_bytes` is the result of `rank_nodes`.

    One output can advise several changes, which must fit together. `reserved_gpus` has what the earlier ones may take, by node.
    `reserved_usage` has what they take of budgets and quotas, as the namespace, the holder and the amounts.
    """

    snapshot: Snapshot
    free_bytes: Mapping[Node, int]
    namespace: Callable[[str], Namespace]
    reserved_gpus: Mapping[Node, Sequence[AllocatedClaim]] = field(default_factory=dict)
    reserved_usage: Sequence[tuple[str, str, Counter[str]]] = ()


def rank_nodes(snapshot: Snapshot) -> dict[Node, int]:
    """Returns the nodes with shares, each with the most memory that one of its GPUs has free. The largest comes first."""
    free = {}
    for node in snapshot.nodes:
        if node.name and (shared := [device for device in node.devices if device.is_shared and "memory" in device.capacities]):
            usage = Usage(allocations_on(node))
            free[node] = max(usage.available(device, "memory") for device in shared)
    return dict(sorted(free.items(), key=lambda entry: -entry[1]))


def _workload(pod: Document) -> str:
    if (owner := fields.controller(pod)) is None:
        return f"pod/{pod['metadata'].get('name')}"
    deployments = (name for name in workloads_of(pod) if name.startswith("deployment/"))
    return min(deployments, default=f"{owner['kind']}/{owner['name']}")
