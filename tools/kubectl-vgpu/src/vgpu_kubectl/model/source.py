"""What `top`, `who` and `describe` need from a source of GPUs, which is the API server or a node. Pure."""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Protocol

from vgpu_kube.budgets import Amount, GpuBudget
from vgpu_kubectl.model.cluster import Cluster, GpuHolder
from vgpu_kubectl.model.pod_parts import ContainerGpu

HolderUsage = Callable[[GpuHolder], tuple[int | None, int | None]]
"""Returns the bytes and the percent that a holder uses, if they are known."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BudgetUse:
    """A budget and its charge, which is `taken`. `note` explains if the charge is not exact."""

    budget: GpuBudget
    taken: Amount
    note: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class PodDescription:
    """A pod ("namespace/name") with the GPU allocations of its containers, and notes on what is unknown."""

    pod: str
    node: str
    parts: tuple[ContainerGpu, ...]
    notes: tuple[str, ...] = ()


class GpuSource(Protocol):
    """A source of GPUs and their allocations."""

    def read(self, *, with_published_use: bool = False) -> Cluster:
        """Returns all GPUs. Their usage may be missing."""

    def add_use(self, cluster: Cluster, nodes: Iterable[str]) -> tuple[Cluster, list[str]]:
        """Returns the cluster with the usage of these nodes, and notes on what is unknown."""

    def published_use(self) -> HolderUsage:
        """Returns the usage that `read` has found in the claims' status, if it was asked to. It queries no node."""

    def count_waiting(self) -> Mapping[str, int] | None:
        """Returns how many pods of each namespace wait for a GPU, or None if that is unknown."""

    def budgets_of(self, cluster: Cluster) -> tuple[BudgetUse, ...]:
        """Returns the GPU budgets that the user may see, with their charges. `cluster` is the result of `read`."""

    def describe(self, pod: str) -> PodDescription:
        """Describes one pod.

        Raises:
            NotFound: there is no such pod.
        """
