"""What somebody is told whose claim has no room in the budget of its namespace: who has how much, and what would fit. Pure."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from itertools import chain

from vgpu_kube.budgets import Amount, GpuBudget
from vgpu_kube.requests.denials import OverBudget, with_cause
from vgpu_kube.share_size import LEAST_MEMORY_BYTES

_GIB = 1 << 30
_MOST_NAMED = 3
_OF_EXTENSION = (
    "this claim is an extension, so these amounts are added to the container's size; "
    "`kubectl vgpu resize --dry-run=server` names the total that fits"
)


def explain_refusal(
    asked: Amount, budget: GpuBudget, taken: Mapping[str, Amount], *, claims: int = 1, subject: str = "this claim"
) -> tuple[str, ...]:
    """A sentence for the memory, for the compute, or for both. `taken` has what other claims have, by their names.

    `asked` is the sum of so many `claims` of one pod. `subject` names a single claim that exceeds the budget by itself.
    """
    several = f"the {claims} claims of this pod"
    who = (
        (f"{subject} alone requests", "this one requests") if claims == 1 else (f"{several} alone request", f"{several} request")
    )
    memory = {name: amount.memory_bytes for name, amount in taken.items()}
    cores = {name: amount.cores_percent for name, amount in taken.items()}
    found = chain(
        _explain(_MEMORY, asked.memory_bytes, (budget.namespace, budget.memory_bytes), memory, who),
        _explain(_COMPUTE, asked.cores_percent, (budget.namespace, budget.cores_percent), cores, who),
    )
    return tuple(found)


def explain_failure(namespace: str, cause: Exception) -> str:
    return f"the GPU budget of namespace {namespace} cannot be evaluated: {cause}"


def for_extension(refusals: tuple[str, ...]) -> tuple[str, ...]:
    """Keeps the user from passing the amount of the advice to `kubectl vgpu resize`, which would shrink the container."""
    return (*refusals, _OF_EXTENSION)


@dataclass(frozen=True, slots=True, kw_only=True)
class _Resource:
    """`least` is the smallest part that a claim can ask for."""

    name: str
    capacity: str
    least: int
    shown: Callable[[int], str]


def _shown_gib(amount_bytes: int) -> str:
    """Rounded down, so that what is told to be free is free."""
    return f"{amount_bytes * 10 // _GIB / 10:g} GiB"


_MEMORY = _Resource(name="GPU memory", capacity="memory", least=LEAST_MEMORY_BYTES, shown=_shown_gib)
_COMPUTE = _Resource(name="GPU compute", capacity="cores", least=1, shown="{} %".format)


def _explain(
    resource: _Resource, asked: int, budget: tuple[str, int | None], taken: Mapping[str, int], who: tuple[str, str]
) -> Iterator[str]:
    """A message if the claim has no room. `budget` is the namespace and its limit."""
    namespace, most = budget
    used, shown, (alone, among_others) = sum(taken.values()), resource.shown, who
    if most is None or used + asked <= most:
        return
    advice = [f"request at most {shown(most - used)}"] if most - used >= resource.least else []
    facts = f"namespace {namespace} is limited to {shown(most)} of {resource.name}"
    if asked <= most:
        facts += f"; its claims have {shown(used)} ({_largest(taken, shown)})"
        advice.insert(0, "delete one")
    message = (
        f"{facts}, and {alone if asked > most else among_others} {shown(asked)}{'; ' if advice else ''}{', or '.join(advice)}"
    )
    yield with_cause(message, OverBudget(capacity=resource.capacity, left=most - used, facts=facts))


def _largest(taken: Mapping[str, int], shown: Callable[[int], str]) -> str:
    """The claims that have the most, and how many others there are."""
    names = sorted((name for name, part in taken.items() if part), key=lambda name: (-taken[name], name))
    more = [f"{len(names) - _MOST_NAMED} more"] if len(names) > _MOST_NAMED else []
    return ", ".join([*(f"{name} {shown(taken[name])}" for name in names[:_MOST_NAMED]), *more])
