"""The usage of GPUs in each of the last 60 minutes, in percent of their hardware. Pure."""

from collections.abc import Sequence
from dataclasses import replace
from typing import NamedTuple

from vgpu_kube.documents import MutableDocument
from vgpu_kubectl.model.cluster import WHOLE_PERCENT
from vgpu_state.usage import PhysicalGpuUsage

_MINUTES = 60
_Series = Sequence[int | None]


class Sums(NamedTuple):
    """For each minute, oldest first, the usage and the size of the GPUs that have a value for it."""

    used: Sequence[int]
    whole: Sequence[int]


class Trend(NamedTuple):
    """The trend of one or more GPUs, in a form that can be added up."""

    memory: Sums
    compute: Sums


def read_trend(gpu: PhysicalGpuUsage) -> Trend:
    memory = _sums(gpu.trend_memory_bytes, gpu.mig_memory_bytes or gpu.memory_bytes)
    return Trend(memory, _sums(gpu.trend_compute_percent, WHOLE_PERCENT))


def add_trends(trends: Sequence[Trend]) -> Trend:
    """Returns the trend of all these GPUs. A minute covers those that have a value for it, so a monitor's restart is no dip."""
    return Trend(_add([trend.memory for trend in trends]), _add([trend.compute for trend in trends]))


def describe_trend(trend: Trend) -> MutableDocument | None:
    """Returns the series for memory and compute, oldest first, or None without any data. A minute without data is None."""
    memory, compute = map(_percents, trend)
    return None if {*memory, *compute} <= {None} else {"memory_percent": memory, "compute_percent": compute}


def aged(gpu: PhysicalGpuUsage, age_s: float) -> PhysicalGpuUsage:
    """Returns the GPU's usage from a report of this age, with a gap in its trend for the minutes since then."""
    gap = (None,) * int(age_s // 60)
    if not gap:
        return gpu
    return replace(gpu, trend_memory_bytes=gpu.trend_memory_bytes + gap, trend_compute_percent=gpu.trend_compute_percent + gap)


def _sums(values: _Series, size: int) -> Sums:
    padded = [*[None] * _MINUTES, *(values if size else ())][-_MINUTES:]
    return Sums([value or 0 for value in padded], [0 if value is None else size for value in padded])


def _add(all_sums: Sequence[Sums]) -> Sums:
    used, whole = [sums.used for sums in all_sums], [sums.whole for sums in all_sums]
    return Sums(*(list(map(sum, zip([0] * _MINUTES, *rows, strict=True))) for rows in (used, whole)))


def _percents(sums: Sums) -> list[int | None]:
    return [round(WHOLE_PERCENT * part / size) if size else None for part, size in zip(*sums, strict=True)]
