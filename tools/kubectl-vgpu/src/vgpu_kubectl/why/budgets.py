"""What the claims of namespaces with a GPU budget take of it. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

from vgpu_kube.budgets import Amount, Document, GpuBudget, claim_amount, parse_budget
from vgpu_kube.requests.asked import Asked, Kind
from vgpu_kubectl.cluster import WHOLE_PERCENT, Gpu, Object
from vgpu_kubectl.why.placement import by_node
from vgpu_kubectl.why.requests import Classes, parse_requests
from vgpu_state.errors import MalformedInput


@dataclass(frozen=True, slots=True, kw_only=True)
class BudgetUse:
    """A budget and what is taken of it."""

    budget: GpuBudget
    taken: Amount
    note: str = ""


def parse_budgets(namespaces: Iterable[Object]) -> Iterator[GpuBudget]:
    """The budgets of these namespaces. A malformed one is left out: claims there are refused, and say why."""
    for one in namespaces:
        try:
            budget = parse_budget(one)
        except MalformedInput:
            continue
        if budget is not None:
            yield budget


def sum_budgets(
    budgets: Iterable[GpuBudget], claims: Iterable[Object], gpus: Sequence[Gpu], classes: Classes
) -> tuple[BudgetUse, ...]:
    """The budgets by namespace. `claims` are all claims of these namespaces."""
    taken: defaultdict[str, Amount] = defaultdict(Amount)
    known = _Known(gpus, classes)
    for claim in claims:
        taken[claim["metadata"]["namespace"]] += claim_amount(claim, known)
    return tuple(BudgetUse(budget=one, taken=taken[one.namespace]) for one in sorted(budgets, key=lambda one: one.namespace))


class _Known:
    """What can be said of the GPUs without evaluating selectors, which only the scheduler and the webhook do."""

    def __init__(self, gpus: Sequence[Gpu], classes: Classes) -> None:
        self._classes = classes
        self._mig = _largest([gpu for gpu in gpus if gpu.mig_devices])
        self._whole = _largest([gpu for gpu in gpus if not gpu.mig_devices])
        self._held = {(gpu.node, holder.device): holder for gpu in gpus for holder in gpu.holders}

    def read_requests(self, spec: Document) -> Iterable[Sequence[Asked]]:
        return parse_requests({"spec": spec}, self._classes)

    def largest(self, asked: Asked) -> tuple[Amount, int]:
        return self._mig if asked.kind is Kind.MIG else self._whole

    def size(self, pool: str, device: str) -> Amount | None:
        """Is asked only of devices that a claim has as a whole, so their holder has all of them."""
        holder = self._held.get((pool, device))
        return None if holder is None else Amount(memory_bytes=holder.memory_bytes, cores_percent=holder.cores_percent)


def _largest(gpus: Sequence[Gpu]) -> tuple[Amount, int]:
    """The largest device of these GPUs, and how many a node has at most. A GPU without MIG devices is one device."""
    memory = max((gpu.memory_bytes // _devices(gpu) for gpu in gpus), default=0)
    cores = max((WHOLE_PERCENT // _devices(gpu) for gpu in gpus), default=0)
    of_a_node = max((sum(map(_devices, some)) for some in by_node(gpus).values()), default=0)
    return Amount(memory_bytes=memory, cores_percent=cores), of_a_node


def _devices(gpu: Gpu) -> int:
    return max(gpu.mig_devices, 1)
