"""Whether a claim's readings differ enough from the published ones to be worth a write."""

from collections.abc import Mapping

from vgpu_state.objects.claim_usage import ClaimReading
from vgpu_state.usage import DeviceUsage

Key = tuple[str, str, str, str]
Readings = Mapping[Key, ClaimReading]

_IDLE_S = 900
_MEMORY_STEP_BYTES = 64 << 20
_PEAK_STEP = 0.05  # of the published peak
_USAGE_STEP = 0.1  # of the published usage
_COMPUTE_STEP_PERCENT = 10
_COMPUTE_STEP = 0.25  # of the limit


def key_of(reading: ClaimReading) -> Key:
    return reading.pod, reading.pod_uid, reading.container, reading.part.device


def has_event(published: Readings, current: Readings) -> bool:
    """Whether a container started or exited, has another limit, first reached its memory limit, or is no longer idle."""
    return any(
        (old := published.get(key)) is None
        or old.has_exited != new.has_exited
        or _limits(old.part) != _limits(new.part)
        or _has_first_reached_limit(old.part, new.part)
        or (_is_idle(old.part) and not _is_idle(new.part))
        for key, new in current.items()
    )


def has_new_peak(published: Readings, current: Readings) -> bool:
    return any(_has_new_peak(old.part, current[key].part) for key, old in published.items() if key in current)


def has_become_idle(published: Readings, current: Readings) -> bool:
    return any(_is_idle(current[key].part) and not _is_idle(old.part) for key, old in published.items() if key in current)


def has_deviation(published: Readings, current: Readings) -> bool:
    """Whether the usage or the memory to lend is different now, or the monitor no longer reports a running container.

    Each may be brief.
    """
    return any(_deviates(old, current[key]) if key in current else not old.has_exited for key, old in published.items())


def _limits(part: DeviceUsage) -> tuple[object, ...]:
    library = part.memory_limit_bytes, part.memory_max_bytes, part.compute_limit_percent, part.extensions
    return *library, part.driver_memory_expected_limit_bytes, part.driver_memory_limit_state


def _has_first_reached_limit(old: DeviceUsage, new: DeviceUsage) -> bool:
    """Returns whether the container has reached its memory limit. A borrower's limit that fell to its usage does not count."""
    has_grown = (new.memory_peak_bytes or 0) > (old.memory_peak_bytes or 0)
    return new.at_memory_limit_s > 0 and old.at_memory_limit_s == 0 and (new.memory_max_bytes is None or has_grown)


def _is_idle(part: DeviceUsage) -> bool:
    return (part.idle_s or 0) >= _IDLE_S


def _has_new_peak(old: DeviceUsage, new: DeviceUsage) -> bool:
    peak = old.memory_peak_bytes or 0
    has_more_memory = (new.memory_peak_bytes or 0) - peak >= max(_MEMORY_STEP_BYTES, _PEAK_STEP * peak)
    return has_more_memory or (new.compute_peak_percent or 0) - (old.compute_peak_percent or 0) >= _COMPUTE_STEP_PERCENT


def _deviates(old: ClaimReading, new: ClaimReading) -> bool:
    return _has_other_usage(old.part, new.part) or old.unreserved_bytes != new.unreserved_bytes


def _has_other_usage(old: DeviceUsage, new: DeviceUsage) -> bool:
    memory_step = max(_MEMORY_STEP_BYTES, _USAGE_STEP * (old.memory_used_bytes or 0))
    compute_step = max(_COMPUTE_STEP_PERCENT, _COMPUTE_STEP * (new.compute_limit_percent or 100))
    return _differs(old.memory_used_bytes, new.memory_used_bytes, memory_step) or _differs(
        old.compute_used_percent, new.compute_used_percent, compute_step
    )


def _differs(old: int | None, new: int | None, step: float) -> bool:
    return old != new if old is None or new is None else abs(new - old) >= step
