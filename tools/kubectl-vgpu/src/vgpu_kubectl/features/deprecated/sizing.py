"""Deprecated: the released advice on sizes, which checks only the budget. The commands use `features.sizing`."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace

from vgpu_kube.budgets import Amount, is_allocated
from vgpu_kube.documents import Document
from vgpu_kube.extension import target_of_claim
from vgpu_kubectl.features.advice.budgets import parse_budgets, sum_charges
from vgpu_kubectl.features.deprecated.methods import as_amount
from vgpu_kubectl.features.deprecated.recommend.actions import resize_action
from vgpu_kubectl.features.deprecated.resize.sizing import Resize
from vgpu_kubectl.features.deprecated.rollout import count_replicas, plan_precaution, plan_strategy
from vgpu_kubectl.features.recommend.actions import plan_manifest
from vgpu_kubectl.features.recommend.allocations import ObservedAllocation
from vgpu_kubectl.features.recommend.plan import (
    Action,
    Effect,
    Recommendation,
    Workload,
    as_action,
    plan_recommendations,
    plan_sizes,
)
from vgpu_kubectl.features.resize.suggestion import resize_command
from vgpu_kubectl.features.sizing.changes import Controller, LastingChange
from vgpu_kubectl.features.sizing.lasting import find_controllers
from vgpu_kubectl.features.sizing.sizes import ZERO, Size
from vgpu_kubectl.model.amounts import format_quantity
from vgpu_kubectl.model.requests import DEFAULT_CLASSES
from vgpu_kubectl.model.source import BudgetUse
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import Forbidden, NotFound

NEEDS_BUDGET = ", once the namespace has a larger GPU budget"


def plan_workload(workload: Workload) -> Iterator[Recommendation]:
    """Deprecated: use `plan_advice`. Yields the workload's recommendations."""
    sized = ((held, size, list(_actions(held, size, for_all, workload))) for held, size, for_all in plan_sizes(workload))
    return plan_recommendations(workload, sized, unused_s=0)


def plan_room(
    controller: Controller | None, use: BudgetUse | None, *, old: Amount, new: Amount, running: int = 1
) -> LastingChange | None:
    """Deprecated: use `validate_size`. Returns what must precede a change of each replica's charge from `old` to `new`, or None.

    `use` omits the replicas' extensions, which end with their pods. `running` is the number of replicas that the caller knows.
    """
    if use is None:
        return plan_precaution(controller)
    count, budget = count_replicas(controller, running), use.budget
    total = (use.taken + (new - old).times(count)).or_more(new.times(count))  # replicas that do not run are not charged yet
    peak = (total + old).or_more(use.taken + new)  # beside the last old pod, or with the first new one
    if budget.allows(total):
        return plan_precaution(controller, is_budget_full=not budget.allows(peak))
    needed, surge = (peak, ", including one more pod during the rollout") if plan_strategy(controller) else (total, "")
    amounts = (
        (needed.memory_bytes, budget.memory_bytes, format_quantity),
        (needed.cores_percent, budget.cores_percent, "{} % compute".format),
    )
    lacking = (f"{show(amount)} of its {show(limit)}" for amount, limit, show in amounts if limit is not None and amount > limit)
    subject = f"{count} replicas of {controller}" if count > 1 else controller or "the pod"
    edit = f"ask for a larger GPU budget, because with {subject} at this size, the namespace needs at least"
    return LastingChange(controller=str(controller or ""), edit=f"{edit} {' and '.join(lacking)}{surge}")


def read_budget(api: Api, namespace: str, *, replaced: Document | None = None) -> BudgetUse | None:
    """Deprecated: use `find_cluster_state`. Returns the budget with a lower bound of its usage.

    It omits the extensions of `replaced` and of its fellow replicas.
    """
    with suppress(Forbidden, NotFound):
        for budget in parse_budgets([api.get(f"/api/v1/namespaces/{namespace}")]):
            claims = list(filter(is_allocated, api.list_all("resourceclaims", namespace=namespace)))
            targets = [target.pod.name if (target := target_of_claim(claim)) else "" for claim in claims]
            omitted = _replica_names(api, replaced, set(targets)) if replaced and any(targets) else ()
            charged = (claim for claim, name in zip(claims, targets, strict=True) if name not in omitted)
            return sum_charges([budget], charged, (), DEFAULT_CLASSES, ())[0]
    return None


def _actions(held: ObservedAllocation, size: Size, for_all: Size, workload: Workload) -> Iterator[Action]:
    own, limit, use = held.share.limit_with([]), held.share.limit, workload.budget
    if size == limit:
        return
    live = size.or_more(own)
    if command := resize_command(held.target, held.share, live):
        action = resize_action(Resize(held.target, held.share, live, command))
        is_blocked = not action.risk and use and not use.budget.allows(use.taken + as_amount(live) - as_amount(limit))
        yield replace(action, change=action.change + NEEDS_BUDGET) if is_blocked else action
    if own not in (ZERO, for_all) and not (command and workload.controller is None and live == size):
        yield from _restart(held, plan_manifest(held, workload.controller, for_all), for_all, workload)


def _restart(held: ObservedAllocation, lasting: LastingChange, size: Size, workload: Workload) -> Iterator[Action]:
    """Yields the change, after whatever the new pod needs in order to start. A device plugin's GPU is not charged to a budget."""
    count, is_charged = len(held.target.shares) or 1, held.use is not None and not held.use.resource
    new, old = (as_amount(share).times(count) for share in (size, held.share.limit_with([]) if is_charged else ZERO))
    extensions = sum((extension.size for replica in workload.allocations for extension in replica.share.extensions), ZERO)
    use = workload.budget and replace(workload.budget, taken=workload.budget.taken - as_amount(extensions))
    running = len({replica.target.name for replica in workload.allocations})
    if first := plan_room(workload.controller, use, old=old, new=new, running=running):
        yield as_action(Effect.PREPARE, first)
    yield as_action(Effect.RESTART, lasting)


def _replica_names(api: Api, pod: Document, candidates: set[str]) -> set[str]:
    """Returns the name of `pod`, and those of the candidates that have its topmost controller."""
    listed = api.in_full().list_all("pods", namespace=pod["metadata"]["namespace"])
    pods = [pod, *(other for other in listed if other["metadata"]["name"] in candidates)]
    names = [other["metadata"]["name"] for other in pods]
    workloads = [str(controller or name) for controller, name in zip(find_controllers(api, pods), names, strict=True)]
    return {name for name, workload in zip(names, workloads, strict=True) if workload == workloads[0]}
