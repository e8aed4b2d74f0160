"""Decides which pods get an Event about an overrun and when, and what the gauge shows. Pure.

Events with different messages are different objects. So a message keeps its amounts while they are roughly correct, and a repeat
only increments the Event's count.
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime
from itertools import chain
from typing import NamedTuple

from vgpu_dra.events import pacing
from vgpu_dra.events.documents import Reason, Severity
from vgpu_dra.overruns.policy.detection import POLLS_TO_REPORT, Offender, is_excess_covered
from vgpu_dra.overruns.policy.shares import GpuUsage
from vgpu_state.claims import PodRef
from vgpu_state.ids import GpuUuid
from vgpu_state.objects import overruns

# The gauge stays at 0 for this long after an overrun. Otherwise, one that ends between two scrapes would raise no alert.
REMEMBERED_S = 300.0
_GROWTH_PERCENT = 20


@dataclass(frozen=True, slots=True, kw_only=True)
class PodEvent:
    """An Event for a pod."""

    pod: PodRef
    reason: Reason
    message: str
    severity: Severity = Severity.WARNING


class _Topic(NamedTuple):
    """What an Event is about. `container` is "" for a neighbor, and where the offender's name is unknown."""

    pod: PodRef
    gpu_uuid: GpuUuid
    reason: Reason
    container: str = ""


class _Finding(NamedTuple):
    excess_bytes: int
    message: str
    is_harmless: bool = False


@dataclass(slots=True, kw_only=True)
class _State:
    reported: _Finding
    reported_s: float
    seen_s: float
    excess_bytes: int  # 0 while there is no overrun
    is_end_reported: bool = False


class Reports:
    """Remembers what was reported. `now_s` is a monotonic time, and `now` is for display only."""

    def __init__(self) -> None:
        self._states: dict[_Topic, _State] = {}
        self._recent_polls: list[Sequence[GpuUsage]] = []
        self._within_limits_since: dict[GpuUuid, datetime] = {}
        self._harmless_since: dict[GpuUuid, datetime] = {}
        self._inherited: dict[str, float] = {}  # until when

    def resume(self, unended: Iterable[str], *, now_s: float) -> None:
        """Takes over the result of `unended` from the previous process."""
        self._inherited = dict.fromkeys(unended, now_s + REMEMBERED_S)

    def unended(self) -> set[str]:
        """Returns a key for each pod and GPU with a warning whose end is not reported yet."""
        own = (_key(topic.pod, topic.gpu_uuid) for topic, state in self._states.items() if not state.is_end_reported)
        return {*own, *self._inherited}

    def take_due(
        self, usages: Sequence[GpuUsage], offenders: Sequence[Offender], *, now_s: float, now: datetime
    ) -> list[PodEvent]:
        """Notes one poll, and returns the Events to record now, the offenders' first."""
        # A victim can fail and lose its claim before the overrun is confirmed, so the pods of earlier polls count too.
        self._recent_polls = [*self._recent_polls[-POLLS_TO_REPORT:], usages]
        within_limits = (usage.gpu.uuid for usage in usages if _is_within_limits(usage))
        self._within_limits_since = {gpu_uuid: self._within_limits_since.get(gpu_uuid, now) for gpu_uuid in within_limits}
        harmless = (usage.gpu.uuid for usage in usages if self._is_harmless(usage))
        self._harmless_since = {gpu_uuid: self._harmless_since.get(gpu_uuid, now) for gpu_uuid in harmless}
        findings = dict((*map(_of_offender, offenders), *self._of_neighbors(offenders)))
        for topic, state in list(self._states.items()):
            if now_s - state.seen_s > REMEMBERED_S:
                del self._states[topic]
            elif topic not in findings:
                state.excess_bytes = 0
        due = [report for topic, finding in findings.items() if (report := self._update(topic, finding, now_s)) is not None]
        return [*due, *self._take_ends(usages, now_s), *self._take_inherited_ends(usages, now_s)]

    def gauge(self) -> dict[tuple[str, str, str, str], int]:
        """Returns the excess of each current or recent offender, by namespace, pod, container and GPU."""
        values: Counter[tuple[str, str, str, str]] = Counter()  # a recreated pod can have the name of its predecessor
        for topic, state in list(self._states.items()):
            if topic.reason is Reason.MEMORY_OVERRUN:
                values[topic.pod.namespace, topic.pod.name, topic.container, topic.gpu_uuid] += state.excess_bytes
        return dict(values)

    def _is_harmless(self, usage: GpuUsage) -> bool:
        """Returns whether no overrun takes a share's memory. The share of a victim that has just failed still counts."""
        if usage.gpu.uuid in self._within_limits_since:
            return True
        recent = (earlier for earlier in chain.from_iterable(self._recent_polls) if earlier.gpu.uuid == usage.gpu.uuid)
        return is_excess_covered(usage, min(earlier.spare_bytes for earlier in recent))

    def _update(self, topic: _Topic, finding: _Finding, now_s: float) -> PodEvent | None:
        state = self._states.get(topic)
        if state is None or _is_worse(state.reported, finding):
            due = finding
        elif state.is_end_reported or now_s - state.reported_s >= overruns.REPEAT_S:
            is_similar = is_roughly_correct(state.reported.excess_bytes, actual_bytes=finding.excess_bytes)
            due = state.reported if is_similar and finding.is_harmless == state.reported.is_harmless else finding
        else:
            state.seen_s, state.excess_bytes = now_s, finding.excess_bytes
            return None
        self._states[topic] = _State(reported=due, reported_s=now_s, seen_s=now_s, excess_bytes=finding.excess_bytes)
        return PodEvent(pod=topic.pod, reason=topic.reason, message=due.message)

    def _take_ends(self, usages: Sequence[GpuUsage], now_s: float) -> list[PodEvent]:
        """Returns the Events for overruns that have ended. For a pod that is only a neighbor, one ends when it becomes harmless.

        An end is reported only once the pod's warnings can be written again, so that the Event for a recurrence is never delayed.

        That also bounds the Events of a container whose usage goes up and down.
        """
        unended: defaultdict[tuple[PodRef, GpuUuid], list[_State]] = defaultdict(list)
        for topic, state in self._states.items():
            if not state.is_end_reported:
                unended[topic.pod, topic.gpu_uuid].append(state)
        offending = {(topic.pod, topic.gpu_uuid) for topic in self._states if topic.reason is Reason.MEMORY_OVERRUN}
        ends = []
        for (pod, gpu_uuid), states in unended.items():
            ended_at = (self._within_limits_since if (pod, gpu_uuid) in offending else self._harmless_since).get(gpu_uuid)
            is_due = all(now_s - state.reported_s >= pacing.COUNT_S for state in states)
            if ended_at is not None and is_due and pod in _pods_on(gpu_uuid, usages):
                for state in states:
                    state.is_end_reported = True
                ends.append(_ended(pod, gpu_uuid, ended_at))
        return ends

    def _take_inherited_ends(self, usages: Sequence[GpuUsage], now_s: float) -> Iterator[PodEvent]:
        own = {_key(topic.pod, topic.gpu_uuid) for topic in self._states}
        self._inherited = {key: until_s for key, until_s in self._inherited.items() if now_s < until_s and key not in own}
        if not self._inherited:
            return
        for usage in usages:
            gpu_uuid, offending = usage.gpu.uuid, {share.pod for share in usage.overrunning()}
            if gpu_uuid not in self._harmless_since:
                continue
            for pod in _pods_on(gpu_uuid, [usage]):
                if pod not in offending and self._inherited.pop(_key(pod, gpu_uuid), None) is not None:
                    yield _ended(pod, gpu_uuid, self._harmless_since[gpu_uuid])

    def _of_neighbors(self, offenders: Sequence[Offender]) -> Iterator[tuple[_Topic, _Finding]]:
        for gpu_uuid in dict.fromkeys(
            offender.gpu.uuid for offender in offenders if offender.gpu.uuid not in self._harmless_since
        ):
            shares = [offender.share for offender in offenders if offender.gpu.uuid == gpu_uuid]
            for pod in _pods_on(gpu_uuid, chain.from_iterable(self._recent_polls)):
                if excess_bytes := sum(share.excess_bytes for share in shares if share.pod != pod):
                    message = overruns.neighbor_message(overruns.NeighborOverrun(gpu_uuid=gpu_uuid, excess_bytes=excess_bytes))
                    yield _Topic(pod, gpu_uuid, Reason.NEIGHBOR_OVERRUN), _Finding(excess_bytes, message)


def is_roughly_correct(reported_bytes: int, *, actual_bytes: int) -> bool:
    """Returns whether a repeated Event may keep its amount."""
    return abs(actual_bytes - reported_bytes) <= min(reported_bytes // 2, overruns.TOLERANCE_BYTES)


def _key(pod: PodRef, gpu_uuid: GpuUuid) -> str:
    return f"{pod.uid}_{gpu_uuid}"


def _ended(pod: PodRef, gpu_uuid: GpuUuid, ended_at: datetime) -> PodEvent:
    message = overruns.ended_message(gpu_uuid, ended_at)
    return PodEvent(pod=pod, reason=Reason.OVERRUN_ENDED, message=message, severity=Severity.NORMAL)


def _pods_on(gpu_uuid: GpuUuid, usages: Iterable[GpuUsage]) -> Collection[PodRef]:
    return dict.fromkeys(share.pod for usage in usages if usage.gpu.uuid == gpu_uuid for share in usage.shares)


def _of_offender(offender: Offender) -> tuple[_Topic, _Finding]:
    share = offender.share
    message = overruns.overrun_message(offender.overrun, request_bytes=offender.request_bytes)
    topic = _Topic(share.pod, offender.gpu.uuid, Reason.MEMORY_OVERRUN, share.container)
    return topic, _Finding(share.excess_bytes, message, offender.is_harmless)


def _is_worse(reported: _Finding, current: _Finding) -> bool:
    step_bytes = max(overruns.TOLERANCE_BYTES, reported.excess_bytes * _GROWTH_PERCENT // 100)
    return current.excess_bytes > reported.excess_bytes + step_bytes or (reported.is_harmless and not current.is_harmless)


def _is_within_limits(usage: GpuUsage) -> bool:
    return all(share.used_bytes is not None for share in usage.shares) and not usage.overrunning()
