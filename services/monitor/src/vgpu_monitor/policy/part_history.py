"""What is remembered of one container's part of a GPU, and how a sample changes it.

NVML gives each of its samples, about one to five a second, to a single process. While other processes use the GPU, a part is
*contended*: one poll then says little about its utilization, and a poll without utilization does not show that it was idle.

By calculation, a service with ten requests of 20 ms an hour then has no sample in 37 % of its hours at five samples a second, and
in 82 % at one. The driver keeps only 72 samples, so a long --usage-poll can miss bursts.
"""

from dataclasses import dataclass, replace

from vgpu_state.usage import CONTENDED_IDLE_S, DeviceUsage, is_at_compute_limit, is_at_memory_limit

MINUTE_MS = 60_000
_MAX_UNMEASURED_PERCENT = 10
_SPORADIC_PERCENT = 5  # a minute's mean of at most this can come from one or two samples
_FALSE_IDLE_PROBABILITY = 1e-6  # for each pause
_MAX_CONTENDED_IDLE_S = 3 * CONTENDED_IDLE_S

Span = tuple[int, int]  # milliseconds, and the compute percent during them


@dataclass(frozen=True, slots=True, kw_only=True)
class PartHistory:
    """The history of one part. `vgpu_state.usage.DeviceUsage` defines the terms.

    The limits are the last known ones. `last_minute` has the latest samples of compute, oldest first. `compute_peak_percent`
    covers only complete minutes. `is_compute_hidden` means that NVML reported no utilization for the latest processes.
    `unmeasured_ms` is the part of `observed_ms` in which only the memory usage was known.

    `idle_ms` is the time since the part last had utilization, and `contended_idle_ms` how much of that time it was contended.
    `smoothed_ms` is how much longer `last_minute` has a contended sample. `pauses` counts the idle times that sporadic samples
    have ended since the part was last busy, and `paused_ms` is their sum.
    """

    memory_limit_bytes: int | None = None
    compute_limit_percent: int | None = None
    observed_ms: int = 0
    unmeasured_ms: int = 0
    memory_peak_bytes: int | None = None
    compute_peak_percent: int | None = None
    last_minute: tuple[Span, ...] = ()
    idle_ms: int | None = None
    has_processes: bool = False
    is_compute_hidden: bool = False
    at_limit_ms: int = 0
    at_memory_limit_ms: int = 0
    at_compute_limit_ms: int = 0
    contended_idle_ms: int = 0
    smoothed_ms: int = 0
    pauses: int = 0
    paused_ms: int = 0


def with_sample(history: PartHistory, part: DeviceUsage, passed_ms: int, *, is_contended: bool) -> PartHistory:
    """Returns the history after `passed_ms` at the usage of `part`. Time counts as observed if the memory usage is known."""
    history = _with_processes(_with_limits(history, part), part)
    if (percent := part.compute_used_percent) is not None:
        history = _with_compute(history, percent, passed_ms, is_contended=is_contended)
        history = _with_activity(history) if percent else _with_idle_time(history, passed_ms, is_contended=is_contended)
    part = _smoothed(part, history)
    memory, at_memory, at_compute = _memory_bytes(part), is_at_memory_limit(part), is_at_compute_limit(part)
    return replace(
        history,
        observed_ms=history.observed_ms + passed_ms * (memory is not None),
        unmeasured_ms=history.unmeasured_ms + passed_ms * (memory is not None and part.compute_used_percent is None),
        memory_peak_bytes=_highest(history.memory_peak_bytes, memory),
        at_limit_ms=history.at_limit_ms + passed_ms * (at_memory or at_compute),
        at_memory_limit_ms=history.at_memory_limit_ms + passed_ms * at_memory,
        at_compute_limit_ms=history.at_compute_limit_ms + passed_ms * at_compute,
    )


def with_history(part: DeviceUsage, history: PartHistory) -> DeviceUsage:
    return replace(
        _smoothed(part, history),
        observed_s=history.observed_ms // 1000,
        memory_peak_bytes=history.memory_peak_bytes,
        compute_peak_percent=_compute_peak(history),
        idle_s=_conclusive_idle_s(history),
        at_limit_s=history.at_limit_ms // 1000,
        at_memory_limit_s=history.at_memory_limit_ms // 1000,
        at_compute_limit_s=history.at_compute_limit_ms // 1000,
    )


def _smoothed(part: DeviceUsage, history: PartHistory) -> DeviceUsage:
    """Returns the part with the last minute's mean as its utilization, if it was contended in that minute."""
    if history.smoothed_ms and part.processes and part.compute_used_percent is not None:
        return replace(part, compute_used_percent=_mean(history.last_minute))
    return part


def _conclusive_idle_s(history: PartHistory) -> int | None:
    """Returns the idle time. If any of it was contended, it is 0 until NVML is unlikely to have missed a container in use.

    The uncontended part proves nothing then, because all of a service's requests can coincide with its neighbor's work.
    """
    if history.idle_ms is None:
        return None
    is_conclusive = history.idle_ms >= _longest_likely_pause_s(history) * 1000
    return history.idle_ms // 1000 if is_conclusive or not history.contended_idle_ms else 0


def _longest_likely_pause_s(history: PartHistory) -> float:
    """Returns for how long NVML may miss a contended container: one to three days, depending on its earlier pauses.

    Samples hit it at random. So after n pauses, the next one exceeds c times their sum with the probability (1 + c) ** -n.
    """
    factor: float = _FALSE_IDLE_PROBABILITY ** (-1 / history.pauses) - 1 if history.pauses else 0
    return min(max(factor * history.paused_ms / 1000, CONTENDED_IDLE_S), _MAX_CONTENDED_IDLE_S)


def _compute_peak(history: PartHistory) -> int | None:
    """Returns the compute peak, or None unless it covers nearly all the observed time, as readers assume that it does."""
    if history.is_compute_hidden or history.unmeasured_ms * 100 > history.observed_ms * _MAX_UNMEASURED_PERCENT:
        return None
    return _mean(history.last_minute) if history.compute_peak_percent is None else history.compute_peak_percent


def _with_limits(history: PartHistory, part: DeviceUsage) -> PartHistory:
    """Records the current limits.

    A larger limit restarts the observation, because the old one may have capped the usage. Peaks and idle time are kept.
    """
    memory = part.memory_limit_bytes or history.memory_limit_bytes
    compute = part.compute_limit_percent or history.compute_limit_percent
    if (memory, compute) == (history.memory_limit_bytes, history.compute_limit_percent):
        return history
    if _has_grown(history.memory_limit_bytes, memory) or _has_grown(history.compute_limit_percent, compute):
        history = replace(history, observed_ms=0, unmeasured_ms=0, at_memory_limit_ms=0, at_compute_limit_ms=0)
    return replace(history, memory_limit_bytes=memory, compute_limit_percent=compute)


def _with_processes(history: PartHistory, part: DeviceUsage) -> PartHistory:
    """Records whether the container has processes.

    A process whose utilization is unknown, as with MIG or MPS, makes the idle time unknown. One failed query does not.
    """
    if part.processes is None:
        return history
    if part.processes == 0:
        return replace(history, has_processes=False)
    is_hidden = part.compute_used_percent is None
    idle_ms = None if is_hidden and (history.is_compute_hidden or not history.has_processes) else history.idle_ms
    return replace(history, has_processes=True, is_compute_hidden=is_hidden, idle_ms=idle_ms)


def _with_compute(history: PartHistory, percent: int, passed_ms: int, *, is_contended: bool) -> PartHistory:
    minute = _last_minute(history.last_minute, (passed_ms, min(percent, 100)))
    is_complete = sum(span_ms for span_ms, _ in minute) == MINUTE_MS
    return replace(
        history,
        last_minute=minute,
        compute_peak_percent=_highest(history.compute_peak_percent, _mean(minute) if is_complete else None),
        smoothed_ms=MINUTE_MS if is_contended else max(history.smoothed_ms - passed_ms, 0),
    )


def _with_activity(history: PartHistory) -> PartHistory:
    """Ends the idle time, and counts it as a pause unless the part is busy."""
    pause_ms, history = history.idle_ms or 0, replace(history, idle_ms=0, contended_idle_ms=0)
    if (_mean(history.last_minute) or 0) > _SPORADIC_PERCENT:
        return replace(history, pauses=0, paused_ms=0)
    return replace(history, pauses=history.pauses + (pause_ms > 0), paused_ms=history.paused_ms + pause_ms)


def _with_idle_time(history: PartHistory, passed_ms: int, *, is_contended: bool) -> PartHistory:
    idle_ms, contended_ms = (0, 0) if history.idle_ms is None else (history.idle_ms, history.contended_idle_ms)
    return replace(history, idle_ms=idle_ms + passed_ms, contended_idle_ms=contended_ms + passed_ms * is_contended)


def _last_minute(spans: tuple[Span, ...], new: Span) -> tuple[Span, ...]:
    """The spans with the new one, cut to the last minute. Neighbors with the same percent are joined."""
    kept: list[Span] = []
    room_ms = MINUTE_MS
    for span_ms, percent in (new, *reversed(spans)):
        taken_ms = min(span_ms, room_ms)
        room_ms -= taken_ms
        if kept and kept[-1][1] == percent:
            kept[-1] = kept[-1][0] + taken_ms, percent
        elif taken_ms or not kept:
            kept.append((taken_ms, percent))
    return tuple(reversed(kept))


def _mean(spans: tuple[Span, ...]) -> int | None:
    """Returns the mean, rounded up so that a short burst is not 0. The first sample has no duration, and is its own mean."""
    total_ms = sum(span_ms for span_ms, _ in spans)
    if not total_ms:
        return spans[-1][1] if spans else None
    return -(-sum(span_ms * percent for span_ms, percent in spans) // total_ms)


def _memory_bytes(part: DeviceUsage) -> int | None:
    """The usage that the limit applies to, which includes virtual memory."""
    return None if part.memory_used_bytes is None else part.memory_used_bytes + (part.virtual_memory_used_bytes or 0)


def _has_grown(before: int | None, now: int | None) -> bool:
    return before is not None and now is not None and now > before


def _highest(*values: int | None) -> int | None:
    return max((value for value in values if value is not None), default=None)
