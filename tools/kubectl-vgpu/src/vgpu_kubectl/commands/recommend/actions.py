"""Turns the sizes of a workload into actions, by the rule of `advice`: a share grows by a resize, and shrinks by an edit.

Each action stands alone. It reserves nothing, because a resize that finds its room taken changes nothing.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from vgpu_kube.pods.short_form import DEFAULT_CORES_PERCENT
from vgpu_kubectl.advice import changes, risks
from vgpu_kubectl.advice.adviser import Adviser, Growth, Shortfall, grow_replicas
from vgpu_kubectl.advice.changes import Controller, LastingChange
from vgpu_kubectl.advice.facts import Facts
from vgpu_kubectl.advice.fractions import find_fraction
from vgpu_kubectl.advice.keeping import plan_keeping, totals_to_keep
from vgpu_kubectl.advice.suggestion import resize_command, workload_command
from vgpu_kubectl.commands.recommend.allocations import ObservedAllocation
from vgpu_kubectl.commands.recommend.plan import Action, Effect, Suggestion, Workload, as_action
from vgpu_kubectl.commands.recommend.rollouts import plan_rollout
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.objects import plugin_resources
from vgpu_kubectl.model.sizes import ZERO, Size, changed_totals

Sized = tuple[ObservedAllocation, Size, Sequence[Action]]

_GROW_FIRST = "new pods lack what a resize adds to another container, so grow that one first"
_UNREAD = "a pod whose log was not read may need more than its peak"
_MOVES = "all replicas move to the nodes of the pool, and need room there"
_STARTS_LIMIT = markup("`cores` starts a compute limit, also on an idle GPU")


def plan_actions(workload: Workload, facts: Facts) -> Iterator[Sized]:
    """Yields each allocation that has a suggestion, with its size and its actions.

    A container that must grow in one replica shrinks in none, because its manifest has one size for all.
    """
    by_container: dict[str, list[Suggestion]] = {}
    for suggestion in workload.suggestions:
        by_container.setdefault(suggestion.held.target.container, []).append(suggestion)
    growing = [group for group in by_container.values() if any(map(_grows, group))]
    grown = [_plan_growth(group, workload, facts) for group in growing]
    reasons = [_GROW_FIRST] if any(_has_effect(planned, Effect.RESIZE) for planned in grown) else []
    for planned in grown:  # A resize names the edit itself.
        yield from planned if _has_effect(planned, Effect.RESIZE) else _with_keeping(planned, workload, facts, reasons)
    for group in by_container.values():
        if not any(map(_grows, group)):
            planned = list(_plan_shrinking(group, workload, facts, reasons))
            is_edited = _has_effect(planned, Effect.RESTART) or _has_effect(planned, Effect.ROLLOUT)
            yield from planned if is_edited else _with_keeping(planned, workload, facts, reasons)


def plan_stop(workload: Workload) -> Iterator[Sized]:
    """Yields each allocation with the action that stops it. What stops needs no other size."""
    for held in workload.allocations:
        yield held, held.share.limit, [as_action(Effect.STOP, changes.plan_stop(held.target.pod, workload.controller))]


def plan_manifest(held: ObservedAllocation, controller: Controller | None, size: Size) -> LastingChange:
    """Returns the change that gives the container's manifest this size."""
    pod, container = held.target.pod, held.target.container
    if held.target.shares:
        totals = changed_totals(held.share.limit_with([]), size)
        return changes.plan_change(
            pod, controller, container, memory_bytes=totals.memory_bytes, cores_percent=totals.cores_percent
        )
    cores = None if size.cores_percent == DEFAULT_CORES_PERCENT else size.cores_percent
    return changes.plan_share(pod, controller, container, memory_bytes=size.memory_bytes, cores_percent=cores)


def _grows(suggestion: Suggestion) -> bool:
    return not suggestion.size.fits_in(suggestion.held.share.limit)


def _has_effect(planned: Sequence[Sized], effect: Effect) -> bool:
    return any(action.effect is effect for _, _, actions in planned for action in actions)


def _plan_growth(group: Sequence[Suggestion], workload: Workload, facts: Facts) -> list[Sized]:
    """Plans the resizes of one container. If all replicas get the same one, it is one command."""
    replicas, container = workload.replicas, group[0].held.target.container
    short = [(held, size.or_more(held.share.limit)) for held, size, _ in filter(_grows, group)]
    needs = [Shortfall(held.target, held.share, wanted, held.need.least_bytes, held.node_use) for held, wanted in short]
    growths = zip(short, grow_replicas(facts, replicas, needs), strict=True)
    planned: list[Sized] = [(held, growth.size, [_growth_action(held, wanted, growth)]) for (held, wanted), growth in growths]
    planned += [(suggestion.held, suggestion.held.share.limit, []) for suggestion in group if not _grows(suggestion)]
    targets = [target for target in replicas.targets if target.container == container]
    totals = {changed_totals(held.share.limit, size) for held, size, _ in planned}
    are_resized = all(actions and actions[0].effect is Effect.RESIZE for _, _, actions in planned)
    if are_resized and len(totals) == 1 and len(planned) == len(targets) > 1 and (command := workload_command(targets, *totals)):
        action = replace(planned[0][2][0], command=command)
        return [(held, size, [action]) for held, size, _ in planned]
    return planned


def _growth_action(held: ObservedAllocation, wanted: Size, growth: Growth) -> Action:
    needed = changed_totals(held.share.limit, wanted).describe()
    if growth.command:
        details = () if growth.size == wanted else (f"it needs {needed}", *growth.clauses)
        return replace(_resize_action(held.share.limit, growth.size, growth.command), details=details)
    change = growth.edit or LastingChange(controller="", edit=f"make room for {needed}")
    action = as_action(Effect.RESTART if growth.edit else Effect.PREPARE, change)
    return replace(action, details=(*growth.clauses, *growth.remedies))


def _with_keeping(planned: Sequence[Sized], workload: Workload, facts: Facts, reasons: Sequence[str]) -> Sequence[Sized]:
    """Adds the way to a manifest that is large enough to those of one container's replicas that have outgrown theirs."""
    if not (outgrown := [held for held, _, _ in planned if workload.has_outgrown_manifest(held)]):
        return planned
    target = outgrown[0].target
    replicas = (held for held in workload.allocations if held.target.container == target.container and held.share.own != ZERO)
    memory_bytes = max(min(held.need.size.memory_bytes, held.share.limit.memory_bytes) for held in replicas)
    totals = totals_to_keep(workload.replicas, target.container, memory_bytes)
    keeping = plan_keeping(facts, workload.replicas, target, totals)
    if keeping.edit:
        is_unread = _shrinks_unread(workload, target.container, memory_bytes)
        steps = [as_action(Effect.RESTART, changes.in_words(keeping.edit, [*reasons, *[_UNREAD] * is_unread]))]
    elif keeping.resizes:
        change = f"resize the other replicas to {totals.describe()}"
        steps = [Action(effect=Effect.RESIZE, change=change, command=command) for command in keeping.resizes]
    else:
        change = f"the manifest of {workload.controller} needs {totals.describe()}"
        steps = [Action(effect=Effect.PREPARE, change=change, command="", details=tuple(keeping.obstacles))]
    return [(held, size, [*actions, *(steps if workload.has_outgrown_manifest(held) else ())]) for held, size, actions in planned]


def _plan_shrinking(group: Sequence[Suggestion], workload: Workload, facts: Facts, reasons: Sequence[str]) -> Iterator[Sized]:
    """Plans one container. A resize returns its extensions, and only an edit goes below the pod's own claim."""
    below_own = (suggestion for suggestion in group if not suggestion.held.share.limit_with([]).fits_in(suggestion.for_all))
    first = next((suggestion for suggestion in below_own if suggestion.held.share.own != ZERO), None)
    edit = [_plan_edit(first, workload, facts, reasons)] if first else []
    for held, size, _ in group:
        live = size.or_more(held.share.limit_with([]))
        command = resize_command(held.target, held.share, live)
        resize = [_resize_action(held.share.limit, live, command)] if command else []
        is_edited = size != held.share.limit and held.share.own != ZERO
        yield held, size, [*resize, *(edit if is_edited else ())]


def _plan_edit(suggestion: Suggestion, workload: Workload, facts: Facts, reasons: Sequence[str]) -> Action:
    """Plans the edit for all replicas. One of its amounts can be above the pod's own claim, if a resize has raised it."""
    held, _, size = suggestion
    pod, container, own = held.target.pod, held.target.container, held.share.limit_with([])
    if changes.is_edited(pod, workload.controller, container, own, size):
        return plan_rollout(workload, pod, facts)
    totals = changed_totals(own, size)
    change = Adviser(facts, workload.replicas, held.target).check(plan_manifest(held, workload.controller, size), totals)
    change = changes.in_words(change, [*reasons, *[_UNREAD] * _shrinks_unread(workload, container, size.memory_bytes)])
    if size.memory_bytes < own.memory_bytes and (fraction := find_fraction(pod, container)):
        change = changes.in_words(change, [fraction.explain_shrinking(own.memory_bytes, size.memory_bytes)])
    return as_action(Effect.RESTART, change if held.target.shares else _with_effects_of_a_share(change, held, size, facts))


def _shrinks_unread(workload: Workload, container: str, memory_bytes: int) -> bool:
    """Returns whether this size takes memory from a replica whose log was not read."""
    replicas = (held for held in workload.allocations if held.target.container == container)
    return any(held.has_run_out is None and memory_bytes < held.share.limit.memory_bytes for held in replicas)


def _with_effects_of_a_share(change: LastingChange, held: ObservedAllocation, size: Size, facts: Facts) -> LastingChange:
    """Adds what else changes for a container that has a whole GPU. The output prints a command without its `edit`."""
    is_outside = plugin_resources.held(held.target.pod) and facts.room(held.target.node, held.share.gpu) is None
    has_limit = change.command and size.cores_percent != DEFAULT_CORES_PERCENT
    effects = (_MOVES if is_outside else "", _STARTS_LIMIT if has_limit else "", *change.risks)
    return replace(change, risks=tuple(filter(None, effects)))


def _resize_action(limit: Size, size: Size, command: str) -> Action:
    change = f"resize it to {changed_totals(limit, size).describe()}"
    return Action(effect=Effect.RESIZE, change=change, command=command, risks=() if limit.fits_in(size) else (risks.SHRINKING,))
