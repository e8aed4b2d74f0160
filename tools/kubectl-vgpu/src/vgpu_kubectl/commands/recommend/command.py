"""`kubectl vgpu recommend`: prints each share or GPU that is too large, too tight or idle, and how to change it."""

import argparse
from collections.abc import Iterator, Sequence
from dataclasses import asdict

from rich.console import RenderableType

from vgpu_kube.documents import Document
from vgpu_kubectl.advice.facts import Facts
from vgpu_kubectl.commands.recommend import tables
from vgpu_kubectl.commands.recommend.actions import plan_actions, plan_stop
from vgpu_kubectl.commands.recommend.allocations import ObservedAllocation
from vgpu_kubectl.commands.recommend.logs import with_logs
from vgpu_kubectl.commands.recommend.notes import caveats, explain_inconclusive, explain_unchanged, shown_age, shown_count
from vgpu_kubectl.commands.recommend.plan import Recommendation, Workload, plan_recommendations
from vgpu_kubectl.commands.recommend.reading import observe_workloads
from vgpu_kubectl.commands.recommend.saturation import NEEDS_WEBHOOK, SaturatedGpu, describe, find_saturated
from vgpu_kubectl.commands.recommend.sections import describe_action, format_actions
from vgpu_kubectl.explain.reading import converts_short_form
from vgpu_kubectl.model.amounts import format_duration
from vgpu_kubectl.model.sizes import IDLE_S, UNUSED_S, ZERO
from vgpu_kubectl.output.terminal.answer import CommandResult
from vgpu_kubectl.transport.api import Api


def recommend(options: argparse.Namespace, api: Api) -> CommandResult:
    """Returns the recommendations, those that free the most memory first."""
    namespace = "" if options.all_namespaces else api.namespace
    api = api.with_cache("pods", "resourceclaims", "resourceslices", "namespaces")
    facts = Facts(api, namespace)
    workloads, notes = observe_workloads(api, facts, namespace, min_observed_s=options.min_observation)
    workloads = with_logs(api, workloads)
    unused_s = UNUSED_S if options.min_observation >= IDLE_S else 0  # A user who shortens the time gets what was requested.
    advised = list(_plan(workloads, facts, unused_s))
    planned = (advice for _, of_workload in advised for advice in of_workload)
    found = sorted(planned, key=lambda advice: (-advice.frees.memory_bytes, advice.namespace, advice.pod))
    held = [observed for workload in workloads for observed in workload.allocations]
    notes = [*explain_inconclusive(held, options.min_observation), *notes, *explain_unchanged(found, held), *caveats(found, held)]
    saturated = list(find_saturated(workloads, facts, min_observed_s=options.min_observation))
    if saturated and converts_short_form(api) is False:
        notes.append(NEEDS_WEBHOOK)
    if options.output:
        flags = api.kubectl_flags
        document = {"recommendations": _documents(found, flags), "saturated_gpus": _documents(saturated, flags), "notes": notes}
        return CommandResult(document=document, shown=())
    shown = _advice(advised, saturated, api.kubectl_flags, with_namespaces=not namespace)
    summary = [_summary(found, held, namespace), *_observation(found)] if found or not saturated else []
    if saturated:
        summary.append(f"Advice for {len(saturated)} saturated GPU{'s' if saturated[1:] else ''}.")
    return CommandResult(document=None, shown=[*shown, *summary, *notes])


def _plan(workloads: Sequence[Workload], facts: Facts, unused_s: float) -> Iterator[tables.Advised]:
    """Yields each workload with its advice. To stop an operator's object stops all its templates, so none may be in use."""
    unused = [workload.is_unused(unused_s) for workload in workloads]
    pairs = list(zip(workloads, unused, strict=True))
    in_use = {(workload.namespace, str(workload.controller)) for workload, is_unused in pairs if not is_unused}
    for workload, is_unused in pairs:
        can_stop = is_unused and not (workload.controller and (workload.namespace, str(workload.controller)) in in_use)
        # It gets either a size or a stop. A size comes first if only a shortened --min-observation makes it unused.
        sized = [] if can_stop and workload.is_unused(UNUSED_S) else list(plan_actions(workload, facts))
        if can_stop and not any(actions for _, _, actions in sized):
            sized = list(plan_stop(workload))
        yield workload, list(plan_recommendations(workload, sized))


def _documents(found: Sequence[Recommendation | SaturatedGpu], flags: Sequence[str]) -> list[Document]:
    return [{**asdict(advice), "actions": [describe_action(action, flags) for action in advice.actions]} for advice in found]


def _advice(
    advised: Sequence[tables.Advised], saturated: Sequence[SaturatedGpu], flags: Sequence[str], *, with_namespaces: bool
) -> Iterator[RenderableType]:
    """Yields the table, the saturated GPUs, and the actions for both. The totals come last, where a terminal still shows them."""
    rows = tables.workload_rows(advised) if with_namespaces else tables.pod_rows(advised)
    if rows:
        yield tables.workload_table(rows) if with_namespaces else tables.pod_table(rows)
    yield from [""] if rows and saturated else ()
    yield from (describe(gpu, with_namespaces=with_namespaces) for gpu in saturated)
    named = [(row.name, action) for row in rows for advice in row.members for action in advice.actions]
    named += [(f"GPU {gpu.gpu} of {gpu.node}", action) for gpu in saturated for action in gpu.actions]
    yield from format_actions(named, flags)
    yield from ("", tables.namespace_table(advised)) if rows and with_namespaces else ()
    yield from [""] if rows or saturated else ()


def _observation(found: Sequence[Recommendation]) -> Iterator[str]:
    """Yields the shortest time for which a peak in the table was observed."""
    if shortest := min(found, key=lambda advice: advice.observed_s, default=None):
        age_s = max(advice.age_s or 0 for advice in found)
        yield f"The peaks cover at least {format_duration(shortest.observed_s)}{shown_age(age_s)}."


def _summary(recommendations: Sequence[Recommendation], held: Sequence[ObservedAllocation], namespace: str) -> str:
    if not held:
        return f"No running pod has a GPU{f' in namespace {namespace}; -A shows all namespaces' if namespace else ''}."
    if not recommendations:
        is_certain = all(
            observed.need.is_conclusive and not (observed.is_oversubscribed or observed.has_run_out) for observed in held
        )
        return "Nothing to change." if is_certain else "No advice."
    frees = tables.freed_by(recommendations)
    if frees == ZERO:
        return f"Advice for {len(recommendations)} of {shown_count(held)}."
    gpus = sum(advice.frees_gpus or 0 for advice in recommendations)
    bound = "at least " if any(advice.frees_gpus is None and advice.frees != ZERO for advice in recommendations) else ""
    in_gpus = f": {bound}{gpus:.1f} GPUs" if round(gpus, 1) else ""
    return f"Advice for {len(recommendations)} of {shown_count(held)} frees {tables.format_total(frees)}{in_gpus}."
