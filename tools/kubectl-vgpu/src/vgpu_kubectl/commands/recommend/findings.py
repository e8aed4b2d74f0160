"""Compares one share or device with its usage history. Pure."""

from dataclasses import dataclass, replace
from enum import StrEnum

from vgpu_kube.pods.short_form import DEFAULT_CORES_PERCENT
from vgpu_kubectl.advice.peaks import floor_of, measured_peak
from vgpu_kubectl.extensions.target import Share
from vgpu_kubectl.model import sizes
from vgpu_kubectl.model.sizes import RequestedTotals, Size
from vgpu_state.claims import ComputePolicy
from vgpu_state.units import GIB
from vgpu_state.usage import DeviceUsage

_LEAST_SAVING = Size(GIB, 10)
_TIGHT_PERCENT = 95
_THROTTLED_PERCENT = 25  # A compute limit only slows a program, so short bursts at the limit are normal.


class SizeIssue(StrEnum):
    IDLE = "idle"
    MEMORY_TOO_LARGE = "memory too large"
    MEMORY_TOO_TIGHT = "memory too tight"
    COMPUTE_TOO_LARGE = "compute too large"
    COMPUTE_TOO_TIGHT = "compute too tight"
    MANIFEST_TOO_SMALL = "manifest too small"


@dataclass(frozen=True, slots=True, kw_only=True)
class Need:
    """The size that a share needs: its limit, unless its history justifies another. A short history is not `is_conclusive`.

    `least_bytes` is the memory without headroom, if an error shows it.
    """

    size: Size
    is_conclusive: bool
    is_idle: bool = False
    least_bytes: int | None = None

    def at_least(self, size: Size) -> Need:
        return replace(self, size=self.size.or_more(size))


def assess(
    share: Share, use: DeviceUsage | None, *, min_observed_s: float, gpu_bytes: int | None, is_oversubscribed: bool
) -> Need:
    """Derives a share's need from its usage. `gpu_bytes` is the GPU's total memory, if known."""
    need = assess_idleness(share.limit, use, min_observed_s=min_observed_s)
    if use is None or not need.is_conclusive:
        return need
    floor = floor_of([measured_peak(use, is_oversubscribed=is_oversubscribed)], min_observed_s=min_observed_s)
    size = Size(_memory_bytes(share, use, floor, None if is_oversubscribed else gpu_bytes), _cores_percent(share, use, floor))
    return need if size == need.size else Need(size=size, is_conclusive=True, is_idle=need.is_idle)


def is_full(share: Share, use: DeviceUsage | None) -> bool:
    """Returns whether the peak has reached the share."""
    return use is not None and (use.memory_peak_bytes or 0) * 100 >= share.limit.memory_bytes * _TIGHT_PERCENT


def has_borrowed(share: Share, use: DeviceUsage | None) -> bool:
    """Returns whether the peak includes a loan. A container whose maximum has never given it one is like any other."""
    if use is None or not (share.max_memory_bytes or use.memory_max_bytes):
        return False
    return (use.memory_peak_bytes or 0) > share.limit.memory_bytes


def assess_whole_gpu(limit: Size, use: DeviceUsage | None, *, min_observed_s: float) -> Need:
    """Derives a whole GPU's need. It is a share only if that saves both memory and compute, because other pods need both.

    A share without `cores` reserves a few and may use idle compute, which is enough if the peak is within that reservation.
    """
    need = assess_idleness(limit, use, min_observed_s=min_observed_s)
    seen = measured_peak(use, is_oversubscribed=False)
    if not (need.is_conclusive and seen.is_complete) or (peak := seen.compute_percent) is None:
        return need
    cores = DEFAULT_CORES_PERCENT if peak <= DEFAULT_CORES_PERCENT else sizes.fitting_cores_percent(peak)
    size = Size(sizes.shrunk_memory_bytes(seen.memory_bytes), cores)
    saves_memory = _is_saving(limit.memory_bytes, size.memory_bytes, _LEAST_SAVING.memory_bytes)
    saves_compute = _is_saving(limit.cores_percent, size.cores_percent, _LEAST_SAVING.cores_percent)
    return replace(need, size=size) if saves_memory and saves_compute else need


def assess_idleness(limit: Size, use: DeviceUsage | None, *, min_observed_s: float) -> Need:
    """Determines only whether a device is idle. The device keeps its size."""
    if use is None or use.memory_peak_bytes is None:
        return Need(size=limit, is_conclusive=False)
    return Need(size=limit, is_conclusive=use.observed_s >= min_observed_s, is_idle=_is_idle(use, min_observed_s))


def findings_of(limit: Size, suggested: Size, *, is_idle: bool) -> tuple[SizeIssue, ...]:
    if suggested == limit:
        return (SizeIssue.IDLE,) if is_idle else ()
    holds = {
        SizeIssue.IDLE: is_idle,
        SizeIssue.MEMORY_TOO_LARGE: suggested.memory_bytes < limit.memory_bytes,
        SizeIssue.MEMORY_TOO_TIGHT: suggested.memory_bytes > limit.memory_bytes,
        SizeIssue.COMPUTE_TOO_LARGE: suggested.cores_percent < limit.cores_percent,
        SizeIssue.COMPUTE_TOO_TIGHT: suggested.cores_percent > limit.cores_percent,
    }
    return tuple(finding for finding, is_true in holds.items() if is_true)


def _is_idle(use: DeviceUsage, after_s: float) -> bool:
    """Returns whether the container is idle. The monitor keeps the last idle time while its queries of NVML fail."""
    return use.compute_used_percent is not None and sizes.is_idle(use, after_s=after_s)


def _memory_bytes(share: Share, use: DeviceUsage, floor: RequestedTotals, gpu_bytes: int | None) -> int:
    limit = share.limit.memory_bytes
    if is_full(share, use):
        is_full_share = gpu_bytes and sizes.least_growth_bytes(limit) > gpu_bytes
        return limit if is_full_share or has_borrowed(share, use) else sizes.fitting_memory_bytes(use.memory_peak_bytes or 0)
    fitting = floor.memory_bytes or limit
    return fitting if _is_saving(limit, fitting, _LEAST_SAVING.memory_bytes) else limit


def _cores_percent(share: Share, use: DeviceUsage, floor: RequestedTotals) -> int:
    limit = share.limit.cores_percent
    if share.policy is not ComputePolicy.FIXED or not floor.cores_percent:
        return limit
    if use.at_compute_limit_s and use.at_compute_limit_s * 100 >= use.observed_s * _THROTTLED_PERCENT:
        return max(floor.cores_percent, sizes.fitting_cores_percent(limit))
    return floor.cores_percent if _is_saving(limit, floor.cores_percent, _LEAST_SAVING.cores_percent) else limit


def _is_saving(limit: int, fitting: int, least: int) -> bool:
    return sizes.is_saving(limit, fitting) and limit - fitting >= least
