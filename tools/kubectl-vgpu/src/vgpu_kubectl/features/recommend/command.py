"""`kubectl vgpu recommend`: prints each share or GPU that is too large, too tight or idle, and how to change it."""

from __future__ import annotations

import argparse
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import asdict, replace
from functools import partial

from rich.console import RenderableType
from rich.text import Text

from vgpu_kubectl.features.advice.changes import with_flags
from vgpu_kubectl.features.advice.competitors import read_unscheduled
from vgpu_kubectl.features.advice.lasting import for_cluster
from vgpu_kubectl.features.advice.risks import Competitors, name_competitors
from vgpu_kubectl.features.advice.sizes import IDLE_S, UNUSED_S
from vgpu_kubectl.features.recommend.actions import plan_advice
from vgpu_kubectl.features.recommend.allocations import Kind, ObservedAllocation
from vgpu_kubectl.features.recommend.findings import Finding
from vgpu_kubectl.features.recommend.logs import with_logs
from vgpu_kubectl.features.recommend.notes import caveats, explain_inconclusive, shown_age, shown_count
from vgpu_kubectl.features.recommend.plan import Action, Effect, Recommendation, is_only_stop
from vgpu_kubectl.features.recommend.reading import read_workloads
from vgpu_kubectl.features.recommend.saturation import NEEDS_WEBHOOK, SaturatedGpu, describe, find_saturated
from vgpu_kubectl.features.resize.policy.size import ZERO, Size, memory_quantity
from vgpu_kubectl.features.why.reading import converts_short_form, find_cluster_state
from vgpu_kubectl.model.amounts import format_duration, format_gib, format_percent
from vgpu_kubectl.output.tables import new_table
from vgpu_kubectl.output.terminal.answer import CommandResult
from vgpu_kubectl.transport.api import Api
from vgpu_state.units import GIB

_LEADS = {
    Effect.RESIZE: "Without a restart",
    Effect.PREPARE: "Before a restart",
    Effect.RESTART: "With a restart",
    Effect.STOP: "If it is no longer needed",
}
_DEVICES = {Kind.GPU: "whole GPU", Kind.MIG: "MIG device", Kind.REPLICA: "shared device"}


def recommend(options: argparse.Namespace, api: Api) -> CommandResult:
    """Returns the recommendations, those that free the most memory first. Their actions are printed in the order to follow."""
    namespace = "" if options.all_namespaces else api.namespace
    api = api.with_cache("pods", "resourceclaims", "resourceslices", "namespaces")
    workloads, notes = read_workloads(api, namespace, min_observed_s=options.min_observation)
    workloads = with_logs(api, workloads)
    unused_s = UNUSED_S if options.min_observation >= IDLE_S else 0  # A user who shortens the time gets what was requested.
    planned = list(
        _for_cluster(list(plan_advice(workloads, partial(find_cluster_state, api, namespace), unused_s=unused_s)), api)
    )
    recommendations = sorted(planned, key=lambda advice: (-advice.frees.memory_bytes, advice.namespace, advice.pod))
    held = [observed for workload in workloads for observed in workload.allocations]
    notes = [*explain_inconclusive(held, options.min_observation), *notes, *caveats(recommendations, held)]
    names = partial(_names, held=held, with_namespaces=not namespace)
    shown: list[RenderableType] = (
        [_table(recommendations, names(recommendations)), *_advice(planned, names(planned)), ""] if recommendations else []
    )
    saturated = list(find_saturated(workloads, partial(for_cluster, api), min_observed_s=options.min_observation))
    if saturated and converts_short_form(api) is False:
        notes.append(NEEDS_WEBHOOK)
    shown += _saturation(saturated, with_namespaces=not namespace)
    summary = [_summary(recommendations, held, namespace)] if recommendations or not saturated else []
    if saturated:
        summary.append(f"Advice for {len(saturated)} saturated GPU{'s' if saturated[1:] else ''}.")
    document = {
        "recommendations": list(map(asdict, recommendations)),
        "saturated_gpus": list(map(asdict, saturated)),
        "notes": notes,
    }
    return CommandResult(document=document, shown=[*shown, *summary, *notes])


def _for_cluster(planned: Sequence[Recommendation], api: Api) -> Iterator[Recommendation]:
    """Adds the user's kubectl flags to the commands, and the competing pods to the risks."""
    has_risks = any(action.risk for found in planned for action in found.actions)
    competitors = Competitors(read_unscheduled(api) if has_risks else ())
    for found in planned:
        names = competitors.of(found.namespace, found.controller)
        actions = (
            replace(action, command=with_flags(action.command, api.kubectl_flags), risk=name_competitors(action.risk, names))
            for action in found.actions
        )
        yield replace(found, actions=tuple(actions))


def _names(recommendations: Sequence[Recommendation], held: Sequence[ObservedAllocation], *, with_namespaces: bool) -> list[str]:
    """Returns the name of each row. It includes the container and the GPU only for a pod with several allocations."""
    counts = Counter((observed.target.pod["metadata"]["namespace"], observed.target.name) for observed in held)
    return [
        (f"{advice.namespace}/{advice.pod}" if with_namespaces else advice.pod)
        + (f" ({advice.container}, GPU {advice.gpu})" if counts[advice.namespace, advice.pod] > 1 else "")
        for advice in recommendations
    ]


def _table(recommendations: Sequence[Recommendation], names: Sequence[str]) -> RenderableType:
    table = new_table("POD", "FINDING", "REQUEST", "PEAK", "IDLE", "SUGGESTED", "FREES")
    for advice, name in zip(recommendations, names, strict=True):
        peak = f"{format_gib(advice.memory_peak_bytes)}, {format_percent(advice.compute_peak_percent)}"
        idle = format_duration(advice.idle_s) if advice.idle_s != 0 else "-"
        suggested = "stop" if is_only_stop(advice.findings, advice.actions) else _size(advice.suggested)
        request = _DEVICES.get(advice.kind) or _size(advice.request)
        if advice.suggested == advice.request and advice.kind in _DEVICES and not advice.actions:
            suggested = "-"
        table.add_row(name, _findings(advice), request, peak, idle, suggested, _size(_rounded(advice.frees)))
    return table


def _findings(advice: Recommendation) -> str:
    """Formats the findings. A whole GPU is always too large in both memory and compute, so that is abbreviated."""
    if advice.kind is Kind.GPU and advice.suggested != advice.request:
        return "idle, too large" if Finding.IDLE in advice.findings else "too large"
    return ", ".join(advice.findings)


def _advice(recommendations: Sequence[Recommendation], names: Sequence[str]) -> Iterator[RenderableType]:
    """Yields the actions of each recommendation. The change to a controller is printed once, after the resizes of its pods."""
    printed: set[tuple[str, Action]] = set()
    resized = (advice for advice in recommendations if any(action.effect is Effect.RESIZE for action in advice.actions))
    last_resized = {(advice.namespace, action): advice for advice in resized for action in advice.actions}
    for advice, name in zip(recommendations, names, strict=True):
        due = (action for action in advice.actions if last_resized.get((advice.namespace, action), advice) is advice)
        new = [action for action in due if (advice.namespace, action) not in printed]
        printed.update((advice.namespace, action) for action in new)
        if new or not advice.actions:
            yield from ("", f"{name}: {_history(advice)}")
        if not advice.actions and Finding.IDLE in advice.findings:
            yield _why_it_stays(advice)
        yield from _actions(new)


def _why_it_stays(advice: Recommendation) -> str:
    if (advice.idle_s or 0) < UNUSED_S:
        return f"  It has been idle for less than {UNUSED_S // 3600} hours, so it may be in daily use."
    return f"  Other GPUs or shares of {advice.controller or 'the pod'} may be in use. It may need fewer replicas or GPUs."


def _saturation(saturated: Sequence[SaturatedGpu], *, with_namespaces: bool) -> Iterator[RenderableType]:
    for gpu in saturated:
        yield from (describe(gpu, with_namespaces=with_namespaces), *_actions(gpu.actions), "")


def _actions(actions: Sequence[Action]) -> Iterator[RenderableType]:
    for action in actions:
        yield f"  {_LEADS[action.effect]}: {action.change}."
        if action.risk:
            yield f"  Risk: {action.risk}."
        if action.command:  # A line break would make a copied command fail.
            yield Text(f"    {action.command}", no_wrap=True, overflow="ignore")


def _history(advice: Recommendation) -> str:
    times = {"memory": advice.at_memory_limit_s, "compute": advice.at_compute_limit_s}
    at_limits = (f", {format_duration(seconds)} at its {kind} limit" for kind, seconds in times.items() if seconds)
    return f"observed for {format_duration(advice.observed_s)}{''.join(at_limits)}{shown_age(advice.age_s)}{_log(advice)}"


def _log(advice: Recommendation) -> str:
    if advice.is_out_of_memory:
        return "; its log ends with an out-of-memory error"
    return "; its log was not read" if advice.is_out_of_memory is None and Finding.MEMORY_TOO_LARGE in advice.findings else ""


def _summary(recommendations: Sequence[Recommendation], held: Sequence[ObservedAllocation], namespace: str) -> str:
    if not held:
        return f"No running pod has a GPU{f' in namespace {namespace}; -A shows all namespaces' if namespace else ''}."
    if not recommendations:
        return "Nothing to change." if all(observed.need.is_conclusive for observed in held) else "No advice."
    frees = sum((advice.frees for advice in recommendations), ZERO)
    if frees == ZERO:
        return f"Advice for {len(recommendations)} of {shown_count(held)}."
    gpus = sum(advice.frees_gpus or 0 for advice in recommendations)
    bound = "at least " if any(advice.frees_gpus is None and advice.frees != ZERO for advice in recommendations) else ""
    in_gpus = f": {bound}{gpus:.1f} GPUs" if round(gpus, 1) else ""
    return f"Advice for {len(recommendations)} of {shown_count(held)} frees {_size(_rounded(frees))}{in_gpus}."


def _rounded(size: Size) -> Size:
    """Rounds the memory down to whole GiB, because a GPU's total is not a round number."""
    return Size(size.memory_bytes // GIB * GIB or size.memory_bytes, size.cores_percent)


def _size(size: Size) -> str:
    amounts = [memory_quantity(size.memory_bytes)] if size.memory_bytes else []
    return ", ".join([*amounts, format_percent(size.cores_percent)] if size.cores_percent else amounts) or "-"
