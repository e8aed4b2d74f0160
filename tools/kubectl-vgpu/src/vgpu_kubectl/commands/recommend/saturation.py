"""Finds saturated GPUs beside idle ones, and plans the change that spreads their shares."""

import json
import math
import shlex
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from vgpu_kube.documents import Document
from vgpu_kube.requests import spreading
from vgpu_kubectl.advice import edits
from vgpu_kubectl.advice.changes import Controller, LastingChange, in_words, plan_edit, written_annotations
from vgpu_kubectl.advice.facts import Facts
from vgpu_kubectl.advice.risks import DELETION
from vgpu_kubectl.commands.recommend.allocations import Kind, ObservedAllocation
from vgpu_kubectl.commands.recommend.plan import Action, Effect, Workload, as_action
from vgpu_kubectl.commands.recommend.rollouts import plan_rollout
from vgpu_kubectl.markup import join, markup
from vgpu_kubectl.model.cluster import WHOLE_PERCENT
from vgpu_kubectl.model.sizes import UNCHANGED
from vgpu_state.usage import PhysicalGpuUsage

NEEDS_WEBHOOK = "Spreading needs the webhook; add components/webhook (Helm: components.webhook=true)."

_SATURATED_PERCENT = 90
_IDLE_PERCENT = 5  # of a GPU or a share
_TREND_MINUTES = 60
_PAGE = markup("docs/operate/placement.md#spread-shares-over-gpus")
_ANNOTATION = markup(t"`{spreading.GPU_POLICY}: spread`")


@dataclass(frozen=True, slots=True, kw_only=True)
class SaturatedGpu:
    """A GPU for whose compute the shares of these `pods` compete. They are named "namespace/name".

    `idle_gpus` are the node's idle GPUs with room for one of the shares. None if the user cannot see the node's GPUs.
    """

    node: str
    gpu: int
    compute_used_percent: int
    pods: tuple[str, ...]
    idle_gpus: tuple[int, ...] | None
    actions: tuple[Action, ...]


class _BusyShare(NamedTuple):
    workload: Workload
    held: ObservedAllocation


def find_saturated(workloads: Sequence[Workload], facts: Facts, *, min_observed_s: float) -> Iterator[SaturatedGpu]:
    """Finds the GPUs with at least two busy pods of these workloads. Spreading separates only pods that all spread."""
    by_gpu: defaultdict[tuple[str, int], list[_BusyShare]] = defaultdict(list)
    for workload in workloads:
        for held in workload.allocations:
            if held.kind is Kind.SHARE and held.target.shares and _utilization(held, min_observed_s) >= _IDLE_PERCENT:
                by_gpu[held.target.node, held.share.gpu].append(_BusyShare(workload, held))
    for (node, number), shares in sorted(by_gpu.items()):
        used, idle = _measure([share.held for share in shares], min_observed_s)
        # Where the idle GPUs are unknown, shares that spread already are a sign that there are none.
        leading = _leading_shares(shares)
        has_remedy = not all(_spreads(share.held) for share in leading) if idle is None else bool(idle)
        if len(leading) > 1 and used >= _SATURATED_PERCENT and has_remedy:
            yield SaturatedGpu(
                node=node,
                gpu=number,
                compute_used_percent=used,
                pods=tuple(sorted({"/".join(share.held.container_key[:2]) for share in shares})),
                idle_gpus=idle,
                actions=tuple(_plan_actions(leading, facts)),
            )


def describe(found: SaturatedGpu, *, with_namespaces: bool) -> str:
    """Returns the finding as a sentence."""
    pods = ", ".join(found.pods if with_namespaces else (pod.partition("/")[2] for pod in found.pods))
    state = f"GPU {found.gpu} of {found.node} is saturated ({found.compute_used_percent} %) by {pods}"
    if found.idle_gpus is None:
        return f"{state}; if the node has idle GPUs, spread the shares"
    numbers = ", ".join(map(str, found.idle_gpus))
    return f"{state}, while {f'GPUs {numbers} are' if found.idle_gpus[1:] else f'GPU {numbers} is'} idle"


def _utilization(held: ObservedAllocation, min_observed_s: float) -> int:
    return (held.use.compute_used_percent or 0) if held.use and held.use.observed_s >= min_observed_s else 0


def _measure(shares: Sequence[ObservedAllocation], min_observed_s: float) -> tuple[int, tuple[int, ...] | None]:
    """Returns the utilization of the shares' GPU, and the idle GPUs. The claims' status has only the shares' latest sample."""
    gpus, number = shares[0].node_gpus, shares[0].share.gpu
    if not gpus:
        return min(sum(_utilization(held, min_observed_s) for held in shares), WHOLE_PERCENT), None
    minutes = min(max(math.ceil(min_observed_s / 60), 1), _TREND_MINUTES)
    means = {gpu.number: mean for gpu in gpus if (mean := _mean_percent(gpu, minutes)) is not None}
    idle = (gpu for gpu in gpus if means.get(gpu.number, WHOLE_PERCENT) < _IDLE_PERCENT)
    return means.get(number, 0), tuple(sorted(gpu.number for gpu in idle if any(_has_room(gpu, held) for held in shares)))


def _mean_percent(gpu: PhysicalGpuUsage, minutes: int) -> int | None:
    """Returns the GPU's mean utilization, or None if more than a tenth of the samples are missing."""
    samples = [percent for percent in gpu.trend_compute_percent[-minutes:] if percent is not None]
    return round(sum(samples) / len(samples)) if len(samples) * 10 >= minutes * 9 else None


def _has_room(gpu: PhysicalGpuUsage, held: ObservedAllocation) -> bool:
    """Returns whether the share fits on the GPU. It ignores oversubscription, which the monitor does not report."""
    if gpu.faults or gpu.mig_devices or gpu.advertised_devices or gpu.memory_given_bytes is None:
        return False
    size = held.share.own
    has_memory = gpu.memory_given_bytes + size.memory_bytes <= gpu.memory_bytes
    return has_memory and (gpu.compute_given_percent or 0) + size.cores_percent <= WHOLE_PERCENT


def _leading_shares(shares: Sequence[_BusyShare]) -> list[_BusyShare]:
    """Returns one share of each pod, if possible one that spreads. Those of its other containers follow it."""
    by_pod: defaultdict[tuple[str, ...], list[_BusyShare]] = defaultdict(list)
    for share in shares:
        by_pod[share.held.container_key[:2]].append(share)
    return [max(own, key=lambda share: _spreads(share.held)) for own in by_pod.values()]


def _spreads(held: ObservedAllocation) -> bool:
    annotations = held.target.pod["metadata"].get("annotations") or {}
    return spreading.level_of(held.share.request) is not None or annotations.get(spreading.GPU_POLICY) == "spread"


def _plan_actions(shares: Sequence[_BusyShare], facts: Facts) -> Iterator[Action]:
    """Plans one change for each workload that does not spread. If all do, a pod on a later level moves when it is recreated."""
    plain = {id(share.workload): share for share in shares if not _spreads(share.held)}
    for workload, held in plain.values():
        if written_annotations(workload.controller).get(spreading.GPU_POLICY) == "spread":
            yield plan_rollout(workload, held.target.pod, facts)
            continue
        change = facts.complete(held.target.pod, _plan_spreading(held.target.pod, workload.controller))
        losses = edits.explain_objections(workload.replicas, held.target, UNCHANGED)
        yield as_action(Effect.RESTART, in_words(change, list(losses)))
    if not plain:
        last = max((share.held for share in shares), key=lambda held: spreading.level_of(held.share.request) or 0)
        edit = f"these pods are set to spread already, so recreate pod {last.target.name}"
        change = LastingChange(controller="", edit=edit, notes=(markup(t"if it stays, see {_PAGE}"),), risks=(DELETION,))
        yield as_action(Effect.RESTART, facts.complete(last.target.pod, change))


def _plan_spreading(pod: Document, controller: Controller | None) -> LastingChange:
    entries, name = pod["spec"]["resourceClaims"], pod["metadata"]["name"]
    if claims := [entry["resourceClaimName"] for entry in entries if entry.get("resourceClaimName")]:
        edit = markup(t"for pod {name}, use a copy of ResourceClaim {join(' or ', claims)} with the annotation {_ANNOTATION}")
        return plan_edit(pod, controller, edit)
    if controller is None:
        return plan_edit(pod, None, markup(t"add the annotation {_ANNOTATION} to pod {name}, and recreate it"))
    edit = markup(t"in {controller}, add the annotation {_ANNOTATION} to the pod template")
    edit += ", and recreate the Job" if controller.kind == "Job" else ""
    return plan_edit(pod, controller, edit, _patch_command(controller, pod["metadata"]["namespace"]))


def _patch_command(controller: Controller, namespace: str) -> str:
    if controller.document is None or not controller.applies_edits:
        return ""
    patch: Document = {"spec": {"template": {"metadata": {"annotations": {spreading.GPU_POLICY: "spread"}}}}}
    if controller.kind == "CronJob":
        patch = {"spec": {"jobTemplate": patch}}
    return shlex.join(("kubectl", "patch", str(controller), "-n", namespace, "-p", json.dumps(patch, separators=(",", ":"))))
