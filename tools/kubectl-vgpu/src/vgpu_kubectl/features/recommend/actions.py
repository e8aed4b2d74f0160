"""Turns the sizes of a workload into actions, by the rule of `sizing`: a share grows by a resize, and shrinks by an edit.

Each action stands alone. It reserves nothing, because a resize that finds its room taken changes nothing.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import asdict, replace

from vgpu_kube.pods.short_form import DEFAULT_CORES_PERCENT
from vgpu_kubectl.features.advice import risks
from vgpu_kubectl.features.recommend.allocations import ObservedAllocation
from vgpu_kubectl.features.recommend.plan import Action, Effect, Suggestion, Workload, as_action, plan_sizes
from vgpu_kubectl.features.resize.advice import Adviser
from vgpu_kubectl.features.resize.policy import edits
from vgpu_kubectl.features.resize.suggestion import resize_command, workload_command
from vgpu_kubectl.features.sizing import changes
from vgpu_kubectl.features.sizing.changes import Controller, LastingChange
from vgpu_kubectl.features.sizing.facts import Facts
from vgpu_kubectl.features.sizing.sizes import ZERO, Size, changed_totals
from vgpu_kubectl.model.objects import plugin_resources

Sized = tuple[ObservedAllocation, Size, Sequence[Action]]

_GROW_FIRST = "new pods lack what a resize adds to another container, so grow that one first"
_UNREAD = "a pod whose log was not read may need more than its peak"
_MOVES = "all replicas move to the nodes of the pool, and need room there"
_STARTS_LIMIT = "`cores` starts a compute limit, also on an idle GPU"


def plan_actions(workload: Workload, facts: Facts) -> Iterator[Sized]:
    """Yields each allocation that has a suggestion, with its size and its actions.

    A container that must grow in one replica shrinks in none, because its manifest has one size for all.
    """
    by_container: dict[str, list[Suggestion]] = {}
    for suggestion in plan_sizes(workload):
        by_container.setdefault(suggestion.held.target.container, []).append(suggestion)
    growing = [group for group in by_container.values() if any(map(_grows, group))]
    grown = [sized for group in growing for sized in _plan_growth(group, workload, facts)]
    is_resized = any(action.effect is Effect.RESIZE for _, _, actions in grown for action in actions)
    yield from grown
    for group in by_container.values():
        if not any(map(_grows, group)):
            yield from _plan_shrinking(group, workload, facts, [_GROW_FIRST] if is_resized else [])


def plan_manifest(held: ObservedAllocation, controller: Controller | None, size: Size) -> LastingChange:
    """Returns the change that gives the container's manifest this size."""
    pod, container = held.target.pod, held.target.container
    if held.target.shares:
        return changes.plan_change(pod, controller, container, **asdict(changed_totals(held.share.limit_with([]), size)))
    cores = None if size.cores_percent == DEFAULT_CORES_PERCENT else size.cores_percent
    return changes.plan_share(pod, controller, container, memory_bytes=size.memory_bytes, cores_percent=cores)


def _grows(suggestion: Suggestion) -> bool:
    return not suggestion.size.fits_in(suggestion.held.share.limit)


def _plan_growth(group: Sequence[Suggestion], workload: Workload, facts: Facts) -> list[Sized]:
    """Plans the resizes of one container. If all replicas get the same one, it is one command."""
    replicas, container = workload.replicas, group[0].held.target.container
    planned = [_grow(held, size.or_more(held.share.limit), replicas, facts) for held, size, _ in group]
    targets = [target for target in replicas.targets if target.container == container]
    totals = {changed_totals(held.share.limit, size) for held, size, _ in planned}
    are_resized = all(actions and actions[0].effect is Effect.RESIZE for _, _, actions in planned)
    if are_resized and len(totals) == 1 and len(planned) == len(targets) > 1 and (command := workload_command(targets, *totals)):
        return [(held, size, [replace(actions[0], command=command)]) for held, size, actions in planned]
    return planned


def _grow(held: ObservedAllocation, wanted: Size, replicas: edits.Replicas, facts: Facts) -> Sized:
    if wanted == (limit := held.share.limit):
        return held, limit, []
    growth = Adviser(facts, replicas, held.target, held.node_use).grow(held.share, wanted, held.need.least_bytes)
    if growth.command:
        return held, growth.size, [_resize_action(limit, growth.size, growth.command)]
    change = growth.edit or LastingChange(controller="", edit=f"make room for {changed_totals(limit, wanted).describe()}")
    change = replace(change, edit="; ".join([change.edit, *growth.clauses]))
    return held, growth.size, [as_action(Effect.RESTART if growth.edit else Effect.PREPARE, change)]


def _plan_shrinking(group: Sequence[Suggestion], workload: Workload, facts: Facts, reasons: Sequence[str]) -> Iterator[Sized]:
    """Plans one container. A resize returns its extensions, and only an edit goes below the pod's own claim."""
    below_own = (suggestion for suggestion in group if not suggestion.held.share.limit_with([]).fits_in(suggestion.for_all))
    first = next((suggestion for suggestion in below_own if suggestion.held.share.own != ZERO), None)
    edit = [as_action(Effect.RESTART, _plan_edit(first, workload, facts, reasons))] if first else []
    for held, size, _ in group:
        live = size.or_more(held.share.limit_with([]))
        command = resize_command(held.target, held.share, live)
        resize = [_resize_action(held.share.limit, live, command)] if command else []
        is_edited = size != held.share.limit and held.share.own != ZERO
        yield held, size, [*resize, *(edit if is_edited else ())]


def _plan_edit(suggestion: Suggestion, workload: Workload, facts: Facts, reasons: Sequence[str]) -> LastingChange:
    """Plans the edit for all replicas. One of its amounts can be above the pod's own claim, if a resize has raised it."""
    held, _, size = suggestion
    totals = changed_totals(held.share.limit_with([]), size)
    change = Adviser(facts, workload.replicas, held.target).check(plan_manifest(held, workload.controller, size), totals)
    replicas = (replica for replica in workload.allocations if replica.target.container == held.target.container)
    is_unread = any(replica.has_run_out is None and size.memory_bytes < replica.share.limit.memory_bytes for replica in replicas)
    change = edits.in_words(change, [*reasons, *[_UNREAD] * is_unread])
    return change if held.target.shares else _with_effects_of_a_share(change, held, size, facts)


def _with_effects_of_a_share(change: LastingChange, held: ObservedAllocation, size: Size, facts: Facts) -> LastingChange:
    """Adds what else changes for a container that has a whole GPU. The output prints a command without its `edit`."""
    is_outside = plugin_resources.held(held.target.pod) and facts.room(held.target.node, held.share.gpu) is None
    has_limit = change.command and size.cores_percent != DEFAULT_CORES_PERCENT
    effects = (_MOVES if is_outside else "", _STARTS_LIMIT if has_limit else "", change.risk)
    return replace(change, risk="; ".join(filter(None, effects)))


def _resize_action(limit: Size, size: Size, command: str) -> Action:
    risk = "" if limit.fits_in(size) else risks.SHRINKING
    change = f"resize it to {changed_totals(limit, size).describe()}"
    return Action(effect=Effect.RESIZE, change=change, command=command, risk=risk)
