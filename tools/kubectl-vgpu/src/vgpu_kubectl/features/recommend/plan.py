"""Turns the needs of a workload's shares and devices into recommendations. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from enum import StrEnum

from vgpu_kube.pods.short_form import DEFAULT_CORES_PERCENT
from vgpu_kubectl.features.advice import changes, risks
from vgpu_kubectl.features.advice.changes import Controller, LastingChange
from vgpu_kubectl.features.advice.rollout import NEEDS_BUDGET, plan_room
from vgpu_kubectl.features.recommend.allocations import Kind, ObservedAllocation
from vgpu_kubectl.features.recommend.findings import Finding, findings_of
from vgpu_kubectl.features.resize.policy.size import MINIMUM, ZERO, Size, memory_quantity
from vgpu_kubectl.features.resize.suggestion import resize_command
from vgpu_kubectl.model.cluster import WHOLE_PERCENT
from vgpu_kubectl.model.source import BudgetUse
from vgpu_state.usage import DeviceUsage


class Effect(StrEnum):
    """The effect of an action on the pod. `PREPARE` has none, but makes room for the restart that follows."""

    RESIZE = "resize"
    PREPARE = "prepare"
    RESTART = "restart"
    STOP = "stop"


@dataclass(frozen=True, slots=True, kw_only=True)
class Workload:
    """The allocations of a controller's pods, or of a bare pod. `budget` is the namespace's, with a lower bound of its usage."""

    controller: Controller | None
    budget: BudgetUse | None = None
    allocations: list[ObservedAllocation] = field(default_factory=list)


@dataclass(frozen=True, slots=True, kw_only=True)
class Action:
    """A suggested change. `change` is a clause. `command` applies it, or is "" if a manifest must be edited. `risk` may be ""."""

    effect: Effect
    change: str
    command: str
    risk: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Recommendation:
    """The advice for one allocation. `frees` is what the suggested size releases, or all of an idle share that should stop.

    `frees_gpus` counts a size as the larger of its fractions of the GPU's memory and compute, and is None if that is unknown.
    `is_out_of_memory` is None unless the container's log was read. `age_s` is the age of usage from a claim's status.
    """

    namespace: str
    pod: str
    container: str
    gpu: int
    controller: str
    findings: tuple[Finding, ...]
    request: Size
    memory_peak_bytes: int | None
    compute_peak_percent: int | None
    observed_s: int
    idle_s: int | None
    at_memory_limit_s: int
    at_compute_limit_s: int
    suggested: Size
    frees: Size
    actions: tuple[Action, ...]
    kind: Kind
    frees_gpus: float | None
    is_out_of_memory: bool | None
    age_s: int | None


def plan_workload(workload: Workload) -> Iterator[Recommendation]:
    """Yields the recommendations. One manifest sizes all replicas and all GPUs of a container, so the largest need decides."""
    is_all_idle = all(held.need.is_idle for held in workload.allocations)
    largest, instead_of_gpu = _largest_needs(workload.allocations), _shares_instead_of_gpus(workload.allocations)
    for held in workload.allocations:
        if held.use is None or not (held.need.is_conclusive or held.need.is_idle):
            continue
        suggested = held.share.limit
        actions: list[Action] = []
        if held.need.is_conclusive and held.target.shares:
            for_all = largest[held.target.container] if held.share.own != ZERO else held.need.size
            suggested = _suggested(held, for_all)
            actions += _sizing(held, suggested, for_all, workload)
        elif held.need.is_conclusive and (share := instead_of_gpu.get(held.target.container)):
            suggested = share
            actions += _sharing(held, share, workload)
        if is_all_idle:
            actions.append(_stop(held, workload.controller))
        if findings := findings_of(held.share.limit, suggested, is_idle=held.need.is_idle):
            yield _recommendation(held, held.use, findings, suggested, (str(workload.controller or ""), tuple(actions)))


def is_only_stop(findings: tuple[Finding, ...], actions: Sequence[Action]) -> bool:
    """Returns whether the only advice is to stop an idle share. An idle replica beside a busy one has no action."""
    return findings == (Finding.IDLE,) and bool(actions)


def _largest_needs(allocations: Sequence[ObservedAllocation]) -> dict[str, Size]:
    """Returns the largest need by container, among the shares that the manifest sizes."""
    largest: dict[str, Size] = {}
    for held in allocations:
        if held.target.shares and held.share.own != ZERO:
            largest[held.target.container] = _larger(largest.get(held.target.container, ZERO), _without_minimums(held))
    return largest


def _shares_instead_of_gpus(allocations: Sequence[ObservedAllocation]) -> dict[str, Size]:
    """Returns, by container, the share that is enough for all its replicas and smaller than each replica's GPU."""
    devices = [held for held in allocations if not held.target.shares]
    largest: dict[str, Size] = {}
    for held in devices:
        largest[held.target.container] = _larger(largest.get(held.target.container, ZERO), held.need.size)
    for held in devices:
        if held.need.size == held.share.limit or not largest.get(held.target.container, ZERO).fits_in(held.share.limit):
            largest.pop(held.target.container, None)
    return largest


def _without_minimums(held: ObservedAllocation) -> Size:
    """Returns the need, without the compute or memory that an extension has only because it cannot be smaller."""
    need, own, limit, count = held.need.size, held.share.own, held.share.limit, len(held.share.extensions)
    is_memory_own = need.memory_bytes == limit.memory_bytes <= own.memory_bytes + count * MINIMUM.memory_bytes
    is_cores_own = need.cores_percent == limit.cores_percent <= own.cores_percent + count * MINIMUM.cores_percent
    return Size((own if is_memory_own else need).memory_bytes, (own if is_cores_own else need).cores_percent)


def _suggested(held: ObservedAllocation, for_all: Size) -> Size:
    """Returns the size to suggest. A share shrinks below its own claim only with the other replicas, and grows only if it is
    tight.
    """
    need, own = held.need.size, held.share.own
    return _larger(need, Size(min(for_all.memory_bytes, own.memory_bytes), min(for_all.cores_percent, own.cores_percent)))


def _sizing(held: ObservedAllocation, suggested: Size, for_all: Size, workload: Workload) -> Iterator[Action]:
    target, own, controller = held.target, held.share.limit_with([]), workload.controller
    if suggested == held.share.limit:
        return
    live = _larger(suggested, own)
    if command := resize_command(target, held.share, live):
        risk = "" if held.share.limit.fits_in(live) else risks.SHRINKING
        use = workload.budget
        is_blocked = not risk and use and not use.budget.allows(use.taken + live.amount - held.share.limit.amount)
        change = f"resize it to {_changed(held.share.limit, live)}{NEEDS_BUDGET if is_blocked else ''}"
        yield Action(effect=Effect.RESIZE, change=change, command=command, risk=risk)
    is_enough = command and controller is None and live == suggested
    if own != ZERO and for_all != own and not is_enough:
        lasting = changes.plan_change(
            target.pod,
            controller,
            target.container,
            memory_bytes=None if for_all.memory_bytes == own.memory_bytes else for_all.memory_bytes,
            cores_percent=None if for_all.cores_percent == own.cores_percent else for_all.cores_percent,
        )
        yield from _restart(held, lasting, for_all, workload)


def _sharing(held: ObservedAllocation, share: Size, workload: Workload) -> Iterator[Action]:
    cores = None if share.cores_percent == DEFAULT_CORES_PERCENT else share.cores_percent
    pod, container = held.target.pod, held.target.container
    lasting = changes.plan_share(pod, workload.controller, container, memory_bytes=share.memory_bytes, cores_percent=cores)
    return _restart(held, lasting, share, workload)


def _restart(held: ObservedAllocation, lasting: LastingChange, size: Size, workload: Workload) -> Iterator[Action]:
    """Yields the change, after whatever the new pod needs in order to start. A device plugin's GPU is not charged to a budget."""
    count, is_charged = len(held.target.shares) or 1, held.use is not None and not held.use.resource
    new, old = (share.amount.times(count) for share in (size, held.share.limit_with([]) if is_charged else ZERO))
    extensions = sum((extension.size for replica in workload.allocations for extension in replica.share.extensions), ZERO)
    use = workload.budget and replace(workload.budget, taken=workload.budget.taken - extensions.amount)
    running = len({replica.target.name for replica in workload.allocations})
    if first := plan_room(workload.controller, use, old=old, new=new, running=running):
        yield _action(Effect.PREPARE, first)
    yield _action(Effect.RESTART, lasting)


def _action(effect: Effect, change: LastingChange) -> Action:
    return Action(effect=effect, change=change.edit, command=change.command, risk=change.risk)


def _changed(before: Size, after: Size) -> str:
    memory = [memory_quantity(after.memory_bytes)] if after.memory_bytes != before.memory_bytes else []
    return " and ".join([*memory, f"{after.cores_percent} % compute"] if after.cores_percent != before.cores_percent else memory)


def _stop(held: ObservedAllocation, controller: Controller | None) -> Action:
    return _action(Effect.STOP, changes.plan_stop(held.target.pod, controller))


def _recommendation(
    held: ObservedAllocation,
    use: DeviceUsage,
    findings: tuple[Finding, ...],
    suggested: Size,
    advice: tuple[str, tuple[Action, ...]],
) -> Recommendation:
    limit, (controller, actions) = held.share.limit, advice
    kept = ZERO if is_only_stop(findings, actions) else suggested
    return Recommendation(
        namespace=held.target.pod["metadata"]["namespace"],
        pod=held.target.name,
        container=held.target.container,
        gpu=held.share.gpu,
        controller=controller,
        findings=findings,
        request=limit,
        memory_peak_bytes=use.memory_peak_bytes,
        compute_peak_percent=use.compute_peak_percent,
        observed_s=use.observed_s,
        idle_s=use.idle_s,
        at_memory_limit_s=use.at_memory_limit_s,
        at_compute_limit_s=use.at_compute_limit_s,
        suggested=suggested,
        frees=Size(max(limit.memory_bytes - kept.memory_bytes, 0), max(limit.cores_percent - kept.cores_percent, 0)),
        actions=actions,
        kind=held.kind,
        frees_gpus=_freed_gpus(held, kept),
        is_out_of_memory=held.has_run_out,
        age_s=use.age_s,
    )


def _freed_gpus(held: ObservedAllocation, kept: Size) -> float | None:
    if held.kind is Kind.GPU and kept == ZERO:
        return 1.0
    if held.kind is Kind.REPLICA or not held.gpu_bytes:
        return None
    before, after = (
        min(max(size.memory_bytes / held.gpu_bytes, size.cores_percent / WHOLE_PERCENT), 1) for size in (held.share.limit, kept)
    )
    return round(max(before - after, 0.0), 2)


def _larger(first: Size, second: Size) -> Size:
    return Size(max(first.memory_bytes, second.memory_bytes), max(first.cores_percent, second.cores_percent))
