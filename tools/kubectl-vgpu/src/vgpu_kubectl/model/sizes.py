"""The size of a share, the size that fits a measured usage, and when a share counts as idle. Pure."""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Protocol

from vgpu_kube.share_size import MIN_MEMORY_BYTES
from vgpu_kubectl.model.amounts import format_quantity
from vgpu_kubectl.model.cluster import WHOLE_PERCENT
from vgpu_state.objects.overruns import HEADROOM_PERCENT
from vgpu_state.usage import DeviceUsage, PhysicalGpuUsage

IDLE_S = 3600
UNUSED_S = 30 * 3600
"""The idle time after which a workload is not in daily use: from early on one evening to the end of the next."""
_KEPT_FREE_BYTES = 1 << 30  # With less free memory, llama.cpp and Ollama silently move layers to the CPU.
_MEMORY_STEP_BYTES = 1 << 30
_CORES_STEP_PERCENT = 5
_LARGE_PERCENT = 75


@dataclass(frozen=True, slots=True, order=True)
class Size:
    """An amount of memory and compute. Sizes sort by memory, then by cores."""

    memory_bytes: int
    cores_percent: int

    def __add__(self, other: Size) -> Size:
        return Size(self.memory_bytes + other.memory_bytes, self.cores_percent + other.cores_percent)

    def __str__(self) -> str:
        return f"{format_quantity(self.memory_bytes)} and {self.cores_percent} % of the compute"

    def or_more(self, other: Size) -> Size:
        """Returns the larger memory and the larger compute of the two sizes."""
        return Size(max(self.memory_bytes, other.memory_bytes), max(self.cores_percent, other.cores_percent))

    def fits_in(self, other: Size) -> bool:
        return self.memory_bytes <= other.memory_bytes and self.cores_percent <= other.cores_percent


ZERO = Size(0, 0)
MINIMUM = Size(MIN_MEMORY_BYTES, 1)


@dataclass(frozen=True, slots=True)
class RequestedTotals:
    """The amounts that a user requests, or that advice names. None leaves one unchanged. Prints as the flags of `resize`."""

    memory_bytes: int | None
    cores_percent: int | None

    def __str__(self) -> str:
        memory = [f"--memory {format_quantity(self.memory_bytes)}"] if self.memory_bytes else []
        return " ".join([*memory, *([f"--cores {self.cores_percent}"] if self.cores_percent else [])])

    def applied_to(self, size: Size) -> Size:
        return Size(self.memory_bytes or size.memory_bytes, self.cores_percent or size.cores_percent)

    def describe(self) -> str:
        """Formats the amounts that are not None, such as "8Gi and 20 % compute"."""
        memory = [] if self.memory_bytes is None else [format_quantity(self.memory_bytes)]
        return " and ".join([*memory, *([] if self.cores_percent is None else [f"{self.cores_percent} % compute"])])


UNCHANGED = RequestedTotals(None, None)


def changed_totals(before: Size, after: Size) -> RequestedTotals:
    """Returns those amounts of `after` that differ."""
    return RequestedTotals(
        None if after.memory_bytes == before.memory_bytes else after.memory_bytes,
        None if after.cores_percent == before.cores_percent else after.cores_percent,
    )


class _Observed(Protocol):
    @property
    def idle_s(self) -> int | None: ...


def is_idle(part: _Observed, *, after_s: float = IDLE_S) -> bool:
    return part.idle_s is not None and part.idle_s >= after_s


def fitting_memory_bytes(used_bytes: int) -> int:
    """Returns the usage with headroom, in whole GiB."""
    return _with_headroom(used_bytes, _MEMORY_STEP_BYTES)


def shrunk_memory_bytes(peak_bytes: int) -> int:
    """Returns the size to which a share or GPU with this peak can shrink, in whole GiB. At least 1 GiB stays free."""
    return max(fitting_memory_bytes(peak_bytes), -(-(peak_bytes + _KEPT_FREE_BYTES) // _MEMORY_STEP_BYTES) * _MEMORY_STEP_BYTES)


def is_saving(held: int, fitting: int) -> bool:
    """Returns whether the smaller amount saves enough to be worth a restart."""
    return fitting * 100 <= held * _LARGE_PERCENT


def least_growth_bytes(limit_bytes: int) -> int:
    """Returns the smallest size that is worth a restart if it is unknown how much a share lacks: a tenth more."""
    return limit_bytes + limit_bytes // 10


def fitting_cores_percent(used_percent: int) -> int:
    """Returns the utilization with headroom, in steps of 5, and at most the whole GPU."""
    return min(_with_headroom(used_percent, _CORES_STEP_PERCENT), WHOLE_PERCENT)


def gpu_bytes_of(part: DeviceUsage, gpus: Iterable[PhysicalGpuUsage]) -> int | None:
    """Returns the total memory of the part's GPU, from its monitor or its claim's status. None if it is unknown or unified."""
    return next((gpu.memory_bytes for gpu in gpus if gpu.uuid == part.gpu_uuid), part.gpu_memory_bytes) or None


def _with_headroom(used: int, step: int) -> int:
    return max(-(-used * (100 + HEADROOM_PERCENT) // (100 * step)), 1) * step
