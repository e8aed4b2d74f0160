"""Words the Events that say why a pod gets no node. Pure."""

from collections.abc import Collection, Iterable, Mapping

from vgpu_controller.placeholders.policy.assumed import assume_claims, assume_gpus, count_most_gpus
from vgpu_controller.placeholders.policy.attempts import EVERY_ZONE, RETRY_HOURS, Attempt
from vgpu_controller.placeholders.policy.demand import Demand, is_within
from vgpu_kube.budgets import Amount
from vgpu_kube.pods.short_form import GPU
from vgpu_kube.quantity import format_size
from vgpu_kube.requests.asked import Kind, RequestedDevices

UNKNOWN_BYTES = 1 << 60
"""The memory of a GPU of unknown size. Only the cores count then, which requests too few GPUs rather than too many."""

_PAGE = "docs/operate/autoscaling.md#a-pod-gets-no-node"
_ADVICE = f"change the pod or select nodes with suitable GPUs, and recreate it: {_PAGE}"


def explain_size(demand: Demand, gpu: Amount) -> str | None:
    """Returns why no number of such GPUs can serve the pod, or None."""
    if not assume_claims(demand.needs).explain_misfit(assume_gpus(gpu, count_most_gpus(demand.needs))):
        return None
    memory = "" if gpu.memory_bytes == UNKNOWN_BYTES else f"{format_size(gpu.memory_bytes)} and "
    size = f"a new GPU has {memory}{gpu.cores_percent} cores"
    for need in demand.needs:
        if need.asked.kind is Kind.WHOLE and need.asked.cores is not None:
            return _with_advice(
                f"no node is requested for this pod: {need.asked.who} has cores, which a whole GPU does not publish"
            )
        if not any(is_within(option.amount_of(gpu), gpu) for option in need.options):
            return _with_advice(f"no node is requested for this pod: it needs {_describe(need.asked)}, but {size}")
    return _with_advice(f"no node is requested for this pod: its requests do not fit together under its constraints, and {size}")


def explain_misfit(attempt: Attempt) -> str:
    cause = f" ({attempt.cause})" if attempt.cause else ""
    return _with_advice(
        f"no further node is requested for this pod: no GPU of the new node {attempt.node} can serve its claims{cause}"
    )


def explain_idle(attempt: Attempt, zones: Collection[str] = ()) -> str:
    """Returns the Event for a pod that gets no node in the `zones`, or without them in any."""
    where = f" in the {'zone' if len(zones) == 1 else 'zones'} {', '.join(sorted(zones))}" if zones else ""
    return (
        f"no further node is requested for this pod{where} for {RETRY_HOURS} hours: it did not use the new, idle node "
        f"{attempt.node}; check its tolerations, volumes and pod affinity, and recreate it: {_PAGE}"
    )


def explain_idle_zones(attempts: Mapping[str, Attempt]) -> str | None:
    """Returns the Event for the newest of a pod's attempts, which are by zone."""
    if EVERY_ZONE in attempts:
        return explain_idle(attempts[EVERY_ZONE])
    return explain_idle(max(attempts.values(), key=lambda attempt: attempt.since), attempts) if attempts else None


def explain_zones(pools: Iterable[str]) -> str:
    return (
        f"no node is requested for this pod: its volumes and node selectors allow no zone of the NodePool "
        f"{', '.join(sorted(pools))}; add their zone to its requirements: {_PAGE}"
    )


def explain_types(cause: str, *, is_exhausted: bool) -> str:
    """Returns the Event for a pod that no known type can serve. Unless `is_exhausted`, it may yet get another."""
    if is_exhausted:
        return _with_advice(f"no further node is requested for this pod: {cause}")
    return f"only other instance types are requested for this pod: {cause}; if none comes, add one to the NodePool: {_PAGE}"


def explain_taint(pools: Iterable[str]) -> str:
    return (
        f"no node is requested for this pod: it does not tolerate the taint {GPU} of the NodePool {', '.join(sorted(pools))}; "
        "add the toleration: docs/use/claims.md#tainted-gpu-nodes"
    )


def _with_advice(cause: str) -> str:
    return f"{cause}; {_ADVICE}"


def _describe(asked: RequestedDevices) -> str:
    if asked.kind is Kind.WHOLE:
        return f"a whole GPU of {asked.shown_memory}"
    return asked.words
