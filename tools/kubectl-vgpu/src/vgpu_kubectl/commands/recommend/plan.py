"""Turns the needs of a workload's shares and devices into recommendations. Pure."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from functools import cached_property
from typing import NamedTuple

from vgpu_kubectl.advice import changes
from vgpu_kubectl.advice.changes import Controller, LastingChange
from vgpu_kubectl.advice.edits import Replicas, has_outgrown
from vgpu_kubectl.commands.recommend.allocations import Kind, ObservedAllocation
from vgpu_kubectl.commands.recommend.findings import SizeIssue, findings_of
from vgpu_kubectl.model.cluster import WHOLE_PERCENT
from vgpu_kubectl.model.messages.explanation import Clause, Part
from vgpu_kubectl.model.sizes import MINIMUM, ZERO, Size, is_idle
from vgpu_state.usage import DeviceUsage


class Effect(StrEnum):
    """The effect of an action on the pod.

    `PREPARE` has none, but makes room for a larger share. `ROLLOUT` replaces the pod, after an edit that is already made.
    """

    RESIZE = "resize"
    PREPARE = "prepare"
    RESTART = "restart"
    ROLLOUT = "rollout"
    STOP = "stop"


@dataclass(frozen=True, kw_only=True)
class Workload:
    """The allocations of the pods of one template, or of a bare pod."""

    controller: Controller | None
    allocations: list[ObservedAllocation] = field(default_factory=list)

    @property
    def namespace(self) -> str:
        return self.allocations[0].target.namespace

    @cached_property
    def replicas(self) -> Replicas:
        targets = {held.container_key: held.target for held in self.allocations}
        return Replicas(controller=self.controller, targets=list(targets.values()))

    def has_outgrown_manifest(self, held: ObservedAllocation) -> bool:
        """Returns whether the share depends on a resize that the pod's successor would lack."""
        if not (self.controller and held.use and held.share.extensions):
            return False
        written_bytes = changes.written_memory_bytes(held.target.pod, self.controller, held.target.container)
        return has_outgrown(held.share, held.use.memory_peak_bytes, written_bytes)

    @cached_property
    def suggestions(self) -> Sequence[Suggestion]:
        """The sizes, unchecked. There are none if no allocation needs another size, is idle or was resized."""
        is_settled = all(
            held.need.size == held.share.limit and not (held.need.is_idle or held.share.extensions) for held in self.allocations
        )
        return () if is_settled else list(_plan_sizes(self))

    def is_unused(self, unused_s: float) -> bool:
        """Returns whether all its containers have been idle for this long. One that has run out of memory is broken instead."""
        return all(
            held.need.is_idle and held.use and is_idle(held.use, after_s=unused_s) and not held.has_run_out
            for held in self.allocations
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class Action:
    """A suggested change. `change` is a clause. `command` applies it, or is "" if a manifest must be edited.

    `notes` follow the change. The last of its `risks` is the most general. `details` say why the share gets less than it
    needs, and how it can get more.
    """

    effect: Effect
    change: str
    command: str
    notes: tuple[Clause, ...] = ()
    risks: tuple[str, ...] = ()
    details: tuple[Part, ...] = ()


# Not frozen, like `GpuHolder`: a large cluster has one for each share.
@dataclass(slots=True, kw_only=True)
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
    findings: tuple[SizeIssue, ...]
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


class Suggestion(NamedTuple):
    """The size that an allocation needs, and the size `for_all` replicas in its manifest."""

    held: ObservedAllocation
    size: Size
    for_all: Size


def _plan_sizes(workload: Workload) -> Iterator[Suggestion]:
    """Yields the sizes. One manifest sizes all replicas and all GPUs of a container, so the largest need decides."""
    in_manifest = (held for held in workload.allocations if held.target.shares and held.share.own != ZERO)
    largest = _largest_by_container((held, _without_minimums(held)) for held in in_manifest)
    instead_of_gpu = _shares_instead_of_gpus([held for held in workload.allocations if not held.target.shares])
    outgrown = {held.target.container for held in workload.allocations if _has_outgrown_claim(held)}
    for held in workload.allocations:
        if held.use is None or not (held.need.is_conclusive or held.need.is_idle or workload.has_outgrown_manifest(held)):
            continue
        size = for_all = held.share.limit
        if held.need.is_conclusive and held.target.shares:
            for_all = largest[held.target.container] if held.share.own != ZERO else held.need.size
            size = _suggested(held, for_all)
            if held.target.container in outgrown:  # Each replica must hold the size until the manifest has it.
                size = size.or_more(Size(min(for_all.memory_bytes, held.share.limit.memory_bytes), 0))
        elif held.need.is_conclusive:
            size = for_all = instead_of_gpu.get(held.target.container, size)
        yield Suggestion(held, size, for_all)


def plan_recommendations(
    workload: Workload, sized: Iterable[tuple[ObservedAllocation, Size, Sequence[Action]]]
) -> Iterator[Recommendation]:
    """Yields the recommendations for those of these sizes and actions that have a finding."""
    for held, size, actions in sized:
        findings = findings_of(held.share.limit, size, is_idle=held.need.is_idle)
        is_stopped = any(action.effect is Effect.STOP for action in actions)
        if SizeIssue.MEMORY_TOO_TIGHT not in findings and not is_stopped and workload.has_outgrown_manifest(held):
            findings += (SizeIssue.MANIFEST_TOO_SMALL,)
        if held.use and findings:
            yield _recommendation(held, held.use, size, findings, tuple(actions), controller=workload.controller)


def as_action(effect: Effect, change: LastingChange) -> Action:
    return Action(effect=effect, change=change.edit, command=change.command, notes=change.notes, risks=change.risks)


def is_only_stop(findings: tuple[SizeIssue, ...], actions: Sequence[Action]) -> bool:
    """Returns whether the only advice is to stop an idle share. An idle replica beside a busy one has no action."""
    return findings == (SizeIssue.IDLE,) and bool(actions)


def _has_outgrown_claim(held: ObservedAllocation) -> bool:
    return bool(held.share.extensions) and has_outgrown(held.share, held.use.memory_peak_bytes if held.use else None)


def _largest_by_container(needs: Iterable[tuple[ObservedAllocation, Size]]) -> dict[str, Size]:
    largest: dict[str, Size] = {}
    for held, size in needs:
        largest[held.target.container] = largest.get(held.target.container, ZERO).or_more(size)
    return largest


def _shares_instead_of_gpus(devices: Sequence[ObservedAllocation]) -> dict[str, Size]:
    """Returns, by container, the share that is enough for all its replicas and smaller than each replica's GPU."""
    largest = _largest_by_container((held, held.need.size) for held in devices)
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
    return need.or_more(Size(min(for_all.memory_bytes, own.memory_bytes), min(for_all.cores_percent, own.cores_percent)))


def _recommendation(  # noqa: PLR0913
    held: ObservedAllocation,
    use: DeviceUsage,
    suggested: Size,
    findings: tuple[SizeIssue, ...],
    actions: tuple[Action, ...],
    *,
    controller: Controller | None,
) -> Recommendation:
    limit = held.share.limit
    kept = ZERO if is_only_stop(findings, actions) else suggested
    return Recommendation(
        namespace=held.target.pod["metadata"]["namespace"],
        pod=held.target.name,
        container=held.target.container,
        gpu=held.share.gpu,
        controller=str(controller or ""),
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
