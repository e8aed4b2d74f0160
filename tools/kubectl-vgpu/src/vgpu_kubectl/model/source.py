"""What `top`, `who` and `describe` need from a source of GPUs, which is the API server or a node. Pure."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Protocol

from vgpu_kube.budgets import Amount, GpuBudget
from vgpu_kubectl.model.cluster import Cluster
from vgpu_kubectl.model.pod_parts import Part


@dataclass(frozen=True, slots=True, kw_only=True)
class BudgetUse:
    """A budget and what is taken of it. `note` says so if that is not exact."""

    budget: GpuBudget
    taken: Amount
    note: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Description:
    """A pod ("namespace/name"), what its containers have of GPUs, and sentences about what is not known."""

    pod: str
    node: str
    parts: tuple[Part, ...]
    notes: tuple[str, ...] = ()


class Source(Protocol):
    """Knows GPUs, and who has something of them."""

    def read(self) -> Cluster:
        """All GPUs. What is used may be missing."""

    def add_use(self, cluster: Cluster, nodes: Iterable[str]) -> tuple[Cluster, list[str]]:
        """The cluster with what is used on these nodes, and sentences about what is not known."""

    def budgets_of(self, cluster: Cluster) -> tuple[BudgetUse, ...]:
        """The namespaces that have a budget for GPUs, as far as the user may see them. `cluster` is what `read` has told."""

    def describe(self, pod: str) -> Description:
        """One pod.

        Raises:
            NotFound: there is no such pod.
        """
