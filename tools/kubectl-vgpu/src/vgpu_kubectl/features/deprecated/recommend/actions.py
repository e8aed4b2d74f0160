"""Deprecated: the actions of `recommend` that predict whether a size will run. The command uses `recommend.actions`."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from functools import cached_property

from vgpu_kube import fields
from vgpu_kubectl.features.advice import risks
from vgpu_kubectl.features.deprecated.methods import as_amount
from vgpu_kubectl.features.deprecated.prediction.fit import Fit, with_verdict
from vgpu_kubectl.features.deprecated.prediction.proposal import Proposal, propose_restart
from vgpu_kubectl.features.deprecated.prediction.state import ClusterState
from vgpu_kubectl.features.deprecated.resize.sizing import Resize, plan_resizes, plan_sizing
from vgpu_kubectl.features.recommend.actions import plan_manifest
from vgpu_kubectl.features.recommend.allocations import ObservedAllocation
from vgpu_kubectl.features.recommend.plan import (
    Action,
    Effect,
    Recommendation,
    Suggestion,
    Workload,
    as_action,
    plan_recommendations,
    plan_sizes,
)
from vgpu_kubectl.features.resize.policy.obstacles import least
from vgpu_kubectl.features.sizing import sizes
from vgpu_kubectl.features.sizing.changes import Controller
from vgpu_kubectl.features.sizing.sizes import ZERO, Size, changed_totals
from vgpu_kubectl.model.amounts import format_quantity
from vgpu_kubectl.model.objects import plugin_resources

_Sized = tuple[ObservedAllocation, Size, list[Action]]


def plan_advice(
    workloads: Sequence[Workload], find_cluster_state: Callable[[], ClusterState], *, unused_s: float
) -> Iterator[Recommendation]:
    """Deprecated: use `plan_actions`. Yields the recommendations in the order in which to follow them.

    It reads the cluster's state only if a size changes. Those that need free room come first, because any pod
    that restarts may move into that room.
    """
    planner = _Planner(find_cluster_state)
    suggested = [(workload, list(plan_sizes(workload))) for workload in workloads]
    for workload, suggestions in sorted(suggested, key=lambda entry: min(map(_rank, entry[1]), default=())):
        sized: list[_Sized] = [(held, size, []) for held, size, _ in suggestions if size == held.share.limit]
        groups: dict[tuple[str, bool], list[Suggestion]] = {}
        for suggestion in suggestions:
            if suggestion.size != (share := suggestion.held.share).limit:
                groups.setdefault((suggestion.held.target.container, share.own == ZERO), []).append(suggestion)
        changed = [entry for group in groups.values() for entry in planner.plan(group, workload.controller)]
        yield from plan_recommendations(workload, [*changed, *sized], unused_s=unused_s)


def resize_action(resize: Resize) -> Action:
    totals = changed_totals(resize.share.limit, resize.size)
    memory = [format_quantity(totals.memory_bytes)] if totals.memory_bytes else []
    amounts = " and ".join([*memory, f"{totals.cores_percent} % compute"] if totals.cores_percent else memory)
    change = "; ".join(filter(None, (f"resize it to {amounts}", resize.caveat)))
    risk = "" if resize.share.limit.fits_in(resize.size) else risks.SHRINKING
    return Action(effect=Effect.RESIZE, change=change, command=resize.command, risk=risk)


class _Planner:
    """Plans the actions for one container after another, each in the room that the earlier ones leave."""

    def __init__(self, find_cluster_state: Callable[[], ClusterState]) -> None:
        self._find_cluster_state = find_cluster_state

    @cached_property
    def _cluster(self) -> ClusterState:
        return self._find_cluster_state()

    def plan(self, group: Sequence[Suggestion], controller: Controller | None) -> list[_Sized]:
        """Returns the size and the actions for each of a container's allocations, in all replicas."""
        first, _, for_all = group[0]
        own, least_bytes = first.share.limit_with([]), max(map(_least_bytes, group))
        wanted = [Resize(held.target, held.share, size.or_more(held.share.limit_with([]))) for held, size, _ in group]
        keeps_manifest = own in (ZERO, for_all)
        if keeps_manifest or (controller is None and own.fits_in(for_all)):
            resizes, after = plan_resizes(wanted, self._cluster, least_bytes=least_bytes)
            if keeps_manifest or all(resize.command for resize in resizes):
                self._cluster = after
                return [_sized(suggestion, resize, []) for suggestion, resize in zip(group, resizes, strict=True)]
        restart = propose_restart(first.target.pod, controller, first.target.container, as_amount(for_all), self._cluster)
        sizing = plan_sizing(wanted, restart, self._cluster, least_bytes=least_bytes)
        self._cluster, actions = sizing.after, self._restart_actions(first, restart, sizing.restart)
        return [_sized(suggestion, resize, actions) for suggestion, resize in zip(group, sizing.resizes, strict=True)]

    def _restart_actions(self, held: ObservedAllocation, restart: Proposal, fit: Fit) -> list[Action]:
        change = with_verdict(plan_manifest(held, restart.controller, Size(fit.size.memory_bytes, fit.size.cores_percent)), fit)
        if plugin_resources.held(held.target.pod) and all(node.name != held.target.node for node in self._cluster.free_bytes):
            moved = f"all {restart.count} replicas" if restart.count > 1 else "it"
            change = replace(change, edit=f"{change.edit}; that moves {moved} to the pool")
        return [*([as_action(Effect.PREPARE, change.first)] if change.first else []), as_action(Effect.RESTART, change)]


def _rank(suggestion: Suggestion) -> tuple[int, ...]:
    """Sorts first what grows, then whole GPUs, and last the smallest saving.

    Of those that grow, bare pods come first, because they depend on their own GPU. Then come those that have failed.
    """
    held, size, _ = suggestion
    limit = held.share.limit
    if size.fits_in(limit):
        return True, bool(held.target.shares), size.memory_bytes - limit.memory_bytes
    return False, bool(fields.controller(held.target.pod)), not held.has_run_out, size.memory_bytes - limit.memory_bytes


def _least_bytes(suggestion: Suggestion) -> int:
    held, size, _ = suggestion
    return min(held.need.least_bytes or sizes.least_growth_bytes(held.share.limit.memory_bytes), size.memory_bytes)


def _sized(suggestion: Suggestion, resize: Resize, restart: Sequence[Action]) -> _Sized:
    """Returns the allocation's size, which the check may have lowered, and its actions."""
    size = least([suggestion.size, resize.size])
    return suggestion.held, size, [*([resize_action(resize)] if resize.command else []), *restart]
