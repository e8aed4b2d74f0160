"""Turns the needs of a workload's shares into recommendations. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from enum import StrEnum

from vgpu_kubectl.features.recommend.findings import Finding, Need, findings_of
from vgpu_kubectl.features.resize.policy.size import MINIMUM, ZERO, Size, memory_quantity
from vgpu_kubectl.features.resize.policy.target import Share, Target
from vgpu_kubectl.features.resize.suggestion import resize_command
from vgpu_kubectl.output.advice import changes
from vgpu_kubectl.output.advice.changes import Controller
from vgpu_state.usage import PartUse


class Effect(StrEnum):
    """What an action does to the pod."""

    RESIZE = "resize"
    RESTART = "restart"
    STOP = "stop"


@dataclass(frozen=True, slots=True, kw_only=True)
class Observed:
    """One share of a running container."""

    target: Target
    share: Share
    use: PartUse | None
    need: Need


@dataclass(frozen=True, slots=True, kw_only=True)
class Action:
    """`change` is a clause. `command` makes that change, or is "" if it takes an edit of a manifest."""

    effect: Effect
    change: str
    command: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Recommendation:
    """`frees` is what the suggested size releases. If the only action is to stop an idle share, it is all of the share."""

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


def plan_workload(shares: Sequence[Observed], controller: Controller | None) -> Iterator[Recommendation]:
    """`shares` are all shares of one controller's pods, or of one bare pod."""
    is_all_idle = all(one.need.is_idle for one in shares)
    largest: dict[str, Size] = {}
    for one in shares:
        if one.share.own != ZERO:
            largest[one.target.container] = _larger(largest.get(one.target.container, ZERO), _without_minimums(one))
    for one in shares:
        if one.use is None or not (one.need.is_conclusive or one.need.is_idle):
            continue
        # One manifest sizes all replicas and all GPUs of a container, so the largest need decides.
        for_all = largest[one.target.container] if one.share.own != ZERO else one.need.size
        suggested = _suggested(one, for_all) if one.need.is_conclusive else one.share.limit
        actions = [*_sizing(one, suggested, for_all, controller), *([_stop(one, controller)] if is_all_idle else [])]
        if findings := findings_of(one.share.limit, suggested, is_idle=one.need.is_idle):
            yield _recommendation(one, one.use, findings, suggested, (str(controller or ""), tuple(actions)))


def is_only_stop(findings: tuple[Finding, ...], actions: Sequence[Action]) -> bool:
    """Whether the only advice is to stop an idle share. An idle replica beside a busy one has no action."""
    return findings == (Finding.IDLE,) and bool(actions)


def _without_minimums(one: Observed) -> Size:
    """The need, without the core or memory that an extension has only because it cannot be smaller."""
    need, own, limit, count = one.need.size, one.share.own, one.share.limit, len(one.share.extensions)
    is_memory_own = need.memory_bytes == limit.memory_bytes <= own.memory_bytes + count * MINIMUM.memory_bytes
    is_cores_own = need.cores_percent == limit.cores_percent <= own.cores_percent + count * MINIMUM.cores_percent
    return Size((own if is_memory_own else need).memory_bytes, (own if is_cores_own else need).cores_percent)


def _suggested(one: Observed, for_all: Size) -> Size:
    """A share goes below its own claim only with the other replicas, and grows only if it is tight itself."""
    need, own = one.need.size, one.share.own
    return _larger(need, Size(min(for_all.memory_bytes, own.memory_bytes), min(for_all.cores_percent, own.cores_percent)))


def _sizing(one: Observed, suggested: Size, for_all: Size, controller: Controller | None) -> Iterator[Action]:
    target, own = one.target, one.share.limit_with([])
    if suggested == one.share.limit:
        return
    live = _larger(suggested, own)
    if command := resize_command(target, one.share, live):
        yield Action(effect=Effect.RESIZE, change=f"resize it to {_changed(one.share.limit, live)}", command=command)
    is_enough = command and controller is None and live == suggested
    if own != ZERO and for_all != own and not is_enough:
        lasting = changes.plan_change(
            target.pod,
            controller,
            target.container,
            memory_bytes=None if for_all.memory_bytes == own.memory_bytes else for_all.memory_bytes,
            cores_percent=None if for_all.cores_percent == own.cores_percent else for_all.cores_percent,
        )
        yield Action(effect=Effect.RESTART, change=lasting.edit, command=lasting.command)


def _changed(before: Size, after: Size) -> str:
    memory = [memory_quantity(after.memory_bytes)] if after.memory_bytes != before.memory_bytes else []
    return " and ".join([*memory, f"{after.cores_percent} cores"] if after.cores_percent != before.cores_percent else memory)


def _stop(one: Observed, controller: Controller | None) -> Action:
    stop = changes.plan_stop(one.target.pod, controller)
    return Action(effect=Effect.STOP, change=stop.edit, command=stop.command)


def _recommendation(
    one: Observed, use: PartUse, findings: tuple[Finding, ...], suggested: Size, advice: tuple[str, tuple[Action, ...]]
) -> Recommendation:
    limit, (controller, actions) = one.share.limit, advice
    saved = Size(max(limit.memory_bytes - suggested.memory_bytes, 0), max(limit.cores_percent - suggested.cores_percent, 0))
    return Recommendation(
        namespace=one.target.pod["metadata"]["namespace"],
        pod=one.target.name,
        container=one.target.container,
        gpu=one.share.gpu,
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
        frees=limit if is_only_stop(findings, actions) else saved,
        actions=actions,
    )


def _larger(one: Size, other: Size) -> Size:
    return Size(max(one.memory_bytes, other.memory_bytes), max(one.cores_percent, other.cores_percent))
