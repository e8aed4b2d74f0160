"""The errors for a claim that exceeds its namespace's budget: which claims use how much, and what would fit. Pure."""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from itertools import chain

from vgpu_kube.budgets import Amount, GpuBudget
from vgpu_kube.pods.workloads import Workload
from vgpu_kube.quantity import format_size
from vgpu_kube.requests.denials import OverBudget, with_cause
from vgpu_kube.share_size import MIN_MEMORY_BYTES

_MOST_NAMED = 3
_OF_EXTENSION = (
    "this claim is an extension, so these amounts are added to the container's size; "
    "`kubectl vgpu resize POD --dry-run=server` names the total that fits"
)


def explain_over_budget(
    asked: Amount, budget: GpuBudget, taken: Mapping[str, Amount], *, claims: int = 1, subject: str = "this claim"
) -> tuple[str, ...]:
    """Returns an error for the memory, for the compute, or for both. `taken` has the amounts of the other claims, by name.

    `asked` is the total of one pod's claims, and `claims` their number. `subject` names a claim that alone exceeds the budget.
    """
    budget = budget.with_rounding(sum(taken.values(), asked))
    several = f"the {claims} claims of this pod"
    phrases = (
        (f"{subject} alone requests", "this one requests") if claims == 1 else (f"{several} alone request", f"{several} request")
    )
    memory = {name: amount.memory_bytes for name, amount in taken.items()}
    cores = {name: amount.cores_percent for name, amount in taken.items()}
    messages = chain(
        _explain(_MEMORY, asked.memory_bytes, (budget.namespace, budget.memory_bytes), memory, phrases),
        _explain(_COMPUTE, asked.cores_percent, (budget.namespace, budget.cores_percent), cores, phrases),
    )
    return tuple(messages)


def explain_held(namespace: str, pod: str) -> str:
    return (
        f"the free part of the GPU budget of namespace {namespace} is held for pod {pod}, which has a higher priority or is "
        "older; this pod is retried when its turn comes"
    )


def explain_reserved(namespace: str, gang: Workload) -> str:
    return (
        f"the free part of the GPU budget of namespace {namespace} is held for {gang.kind} {gang.name}, which has started only "
        "some of its pods; otherwise both workloads could wait forever for the rest; this pod is retried when its turn comes"
    )


def explain_backlog(namespace: str) -> str:
    """Returns the error for a pod that stays in its controller. Argo Workflows retries only if it says "exceeded quota"."""
    return (
        f"exceeded quota (the GPU budget of namespace {namespace}): enough pods already wait for it; this pod's controller "
        "creates it when some of them have started"
    )


def explain_failure(namespace: str, cause: Exception) -> str:
    return f"the GPU budget of namespace {namespace} cannot be evaluated: {cause}"


def for_extension(errors: tuple[str, ...]) -> tuple[str, ...]:
    """Adds a note that keeps users from passing the suggested amount to `kubectl vgpu resize`, which would shrink a container."""
    return (*errors, _OF_EXTENSION)


@dataclass(frozen=True, slots=True, kw_only=True)
class _Resource:
    """Memory or compute, as messages show it. `least` is the smallest amount that a claim can request."""

    name: str
    capacity: str
    least: int
    shown: Callable[[int], str]


_MEMORY = _Resource(name="GPU memory", capacity="memory", least=MIN_MEMORY_BYTES, shown=format_size)
_COMPUTE = _Resource(name="GPU compute", capacity="cores", least=1, shown="{} %".format)


def _explain(
    resource: _Resource, asked: int, budget: tuple[str, int | None], taken: Mapping[str, int], who: tuple[str, str]
) -> Iterator[str]:
    """Yields an error if the claim does not fit. `budget` is the namespace and its limit."""
    namespace, limit = budget
    used, shown, (alone, among_others) = sum(taken.values()), resource.shown, who
    if limit is None or used + asked <= limit:
        return
    advice = [f"request at most {shown(limit - used)}"] if limit - used >= resource.least else []
    facts = f"namespace {namespace} is limited to {shown(limit)} of {resource.name}"
    if asked <= limit:
        facts += f"; its claims have {shown(used)} ({_largest(taken, shown)})"
        advice.insert(0, "delete one")
    message = (
        f"{facts}, and {alone if asked > limit else among_others} {shown(asked)}{'; ' if advice else ''}{', or '.join(advice)}"
    )
    yield with_cause(message, OverBudget(capacity=resource.capacity, left=limit - used, facts=facts))


def _largest(taken: Mapping[str, int], shown: Callable[[int], str]) -> str:
    """The claims that have the most, and how many others there are."""
    names = sorted((name for name, part in taken.items() if part), key=lambda name: (-taken[name], name))
    more = [f"{len(names) - _MOST_NAMED} more"] if len(names) > _MOST_NAMED else []
    return ", ".join([*(f"{name} {shown(taken[name])}" for name in names[:_MOST_NAMED]), *more])
