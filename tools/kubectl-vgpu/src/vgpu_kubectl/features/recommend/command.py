"""`kubectl vgpu recommend`: prints each share that is too large, too tight or idle, and how to change it."""

from __future__ import annotations

import argparse
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import asdict, replace

from rich.console import RenderableType
from rich.text import Text

from vgpu_kubectl.features.recommend.findings import Finding
from vgpu_kubectl.features.recommend.plan import Action, Effect, Observed, Recommendation, is_only_stop, plan_workload
from vgpu_kubectl.features.recommend.reading import read_workloads
from vgpu_kubectl.features.resize.policy.size import ZERO, Size, memory_quantity
from vgpu_kubectl.model.amounts import shown_duration, shown_gib, shown_percent
from vgpu_kubectl.output.advice.changes import with_flags
from vgpu_kubectl.output.tables import new_table
from vgpu_kubectl.output.terminal.answer import Answer
from vgpu_kubectl.transport.api import Api

_LEADS = {Effect.RESIZE: "Without a restart", Effect.RESTART: "With a restart", Effect.STOP: "If it is no longer needed"}
_CAVEATS = {
    Finding.MEMORY_TOO_LARGE: "Peaks exclude refused allocations. If a program runs out of memory, use `kubectl vgpu why`.",
    Finding.MEMORY_TOO_TIGHT: "TensorFlow fills any share by default, so it always looks tight: docs/use/right-size.md.",
}


def recommend(options: argparse.Namespace, api: Api) -> Answer:
    """The recommendations, those that free the most memory first."""
    namespace = "" if options.all_namespaces else api.namespace
    workloads, notes = read_workloads(api, namespace, min_observed_s=options.min_observation)
    planned = (one for workload in workloads for one in plan_workload(workload.shares, workload.controller))
    found = sorted((_for_cluster(one, api) for one in planned), key=lambda one: (-one.frees.memory_bytes, one.namespace, one.pod))
    shares = [one for workload in workloads for one in workload.shares]
    notes = [*_inconclusive(shares, options.min_observation), *notes]
    notes += (caveat for finding, caveat in _CAVEATS.items() if any(finding in one.findings for one in found))
    names = _names(found, shares, with_namespaces=not namespace)
    shown: list[RenderableType] = [_table(found, names), *_advice(found, names), ""] if found else []
    document = {"recommendations": [asdict(one) for one in found], "notes": notes}
    return Answer(document=document, shown=[*shown, _summary(found, shares, namespace), *notes])


def _for_cluster(found: Recommendation, api: Api) -> Recommendation:
    actions = (replace(one, command=with_flags(one.command, api.kubectl_flags)) for one in found.actions)
    return replace(found, actions=tuple(actions))


def _names(found: Sequence[Recommendation], shares: Sequence[Observed], *, with_namespaces: bool) -> list[str]:
    """The container and the GPU are named only for a pod with several shares."""
    counts = Counter((one.target.pod["metadata"]["namespace"], one.target.name) for one in shares)
    return [
        (f"{one.namespace}/{one.pod}" if with_namespaces else one.pod)
        + (f" ({one.container}, GPU {one.gpu})" if counts[one.namespace, one.pod] > 1 else "")
        for one in found
    ]


def _table(found: Sequence[Recommendation], names: Sequence[str]) -> RenderableType:
    table = new_table("POD", "FINDING", "REQUEST", "PEAK", "IDLE", "SUGGESTED", "FREES")
    for one, name in zip(found, names, strict=True):
        peak = f"{shown_gib(one.memory_peak_bytes)}, {shown_percent(one.compute_peak_percent)}"
        idle = shown_duration(one.idle_s) if one.idle_s != 0 else "-"
        suggested = "stop" if is_only_stop(one.findings, one.actions) else _size(one.suggested)
        table.add_row(name, ", ".join(one.findings), _size(one.request), peak, idle, suggested, _size(one.frees))
    return table


def _advice(found: Sequence[Recommendation], names: Sequence[str]) -> Iterator[RenderableType]:
    """The change to a controller is printed once, for its first pod."""
    printed: set[tuple[str, Action]] = set()
    for one, name in zip(found, names, strict=True):
        new = [action for action in one.actions if action.effect is Effect.RESIZE or (one.namespace, action) not in printed]
        printed.update((one.namespace, action) for action in new)
        if new or not one.actions:
            yield from ("", f"{name}: {_history(one)}")
        if not one.actions and Finding.IDLE in one.findings:
            yield f"  Other shares of {one.controller or 'the pod'} are in use. It may need fewer replicas or GPUs."
        for action in new:
            yield f"  {_LEADS[action.effect]}: {action.change}."
            if action.command:  # A line break would make a copied command fail.
                yield Text(f"    {action.command}", no_wrap=True, overflow="ignore")


def _history(one: Recommendation) -> str:
    times = {"memory": one.at_memory_limit_s, "compute": one.at_compute_limit_s}
    at_limits = (f", {shown_duration(seconds)} at its {kind} limit" for kind, seconds in times.items() if seconds)
    return f"observed for {shown_duration(one.observed_s)}{''.join(at_limits)}"


def _summary(found: Sequence[Recommendation], shares: Sequence[Observed], namespace: str) -> str:
    if not shares:
        return f"No running pod has a GPU share{f' in namespace {namespace}; -A shows all namespaces' if namespace else ''}."
    if not found:
        return "Nothing to change." if all(one.need.is_conclusive for one in shares) else "No advice."
    frees = sum((one.frees for one in found), ZERO)
    return f"Advice for {len(found)} of {_shares(len(shares))}{'' if frees == ZERO else f' frees {_size(frees)}'}."


def _inconclusive(shares: Sequence[Observed], min_observed_s: float) -> Iterator[str]:
    uses = [one.use for one in shares if not one.need.is_conclusive]
    short = [use.observed_s for use in uses if use and use.memory_peak_bytes is not None]
    if short:
        yield (
            f"Observed too briefly for a size: {_shares(len(short))} ({shown_duration(max(short))} at most). "
            f"--min-observation is {shown_duration(min_observed_s)}."
        )
    if len(uses) > len(short):
        yield f"Without usage history: {_shares(len(uses) - len(short))}."


def _size(size: Size) -> str:
    amounts = [memory_quantity(size.memory_bytes)] if size.memory_bytes else []
    return ", ".join([*amounts, shown_percent(size.cores_percent)] if size.cores_percent else amounts) or "-"


def _shares(count: int) -> str:
    return "1 share" if count == 1 else f"{count} shares"
