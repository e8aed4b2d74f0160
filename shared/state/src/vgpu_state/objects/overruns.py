"""The Events about an overrun: a container that holds more GPU memory than its limit.

dra-plugin writes the messages, and `kubectl vgpu` parses them. The two can have different versions, so a parser needs only a
message's first sentence, and that sentence must not change. Amounts are rounded down to whole MiB.
"""

import math
import re
from dataclasses import dataclass
from datetime import UTC, datetime

HEADROOM_PERCENT = 20
"""The margin that advice adds to a measured usage when it recommends a size."""

REASON_OVERRUN = "VgpuMemoryOverrun"  # on the offender's pod
REASON_NEIGHBOR = "VgpuNeighborOverrun"  # on the GPU's other pods, if the overrun takes memory of their shares
REASON_STOPPED = "VgpuOverrunStopped"  # on the offender's pod, after dra-plugin has killed the container
REASON_ENDED = "VgpuOverrunEnded"  # on the pods that got one of the first two, when that no longer applies

TOLERANCE_BYTES = 1 << 30  # CUDA contexts can take a container this far above its limit
REPEAT_S = 180.0  # the Events of an overrun are repeated at this interval while it lasts

_PAGE = "docs/operate/overruns.md"
_HARMLESS = "No other share needs that memory yet."
_OVERRUN = re.compile(
    r"(?:Container (?P<container>[a-z0-9-]{1,63})|A container) (?:uses|was killed because it used) (?P<used>\d{1,12}) MiB "
    r"on GPU (?P<gpu>[\w-]{1,80}), above its limit of (?P<limit>\d{1,12}) MiB\b",
    re.ASCII,
)
_NEIGHBOR = re.compile(r"Other pods use (?P<excess>\d{1,12}) MiB more than their limits on GPU (?P<gpu>[\w-]{1,80})\.", re.ASCII)
_ENDED = re.compile(r"The overrun on GPU (?P<gpu>[\w-]{1,80}) ended at (?P<at>[\dT:-]{19}Z)\.", re.ASCII)


@dataclass(frozen=True, slots=True, kw_only=True)
class Overrun:
    """One container's usage of one GPU. `limit_bytes` excludes oversubscribed memory. `container` is "" if it is unknown.

    `is_harmless`: the GPU's overruns are known to fit into the memory that belongs to no share.
    """

    container: str
    gpu_uuid: str
    used_bytes: int
    limit_bytes: int
    is_harmless: bool = False

    @property
    def excess_bytes(self) -> int:
        return self.used_bytes - self.limit_bytes


@dataclass(frozen=True, slots=True, kw_only=True)
class NeighborOverrun:
    """The total excess of other pods on one GPU. It has no names, because they can belong to another tenant."""

    gpu_uuid: str
    excess_bytes: int


@dataclass(frozen=True, slots=True, kw_only=True)
class OverrunEnded:
    """The end of an overrun: the time of the first poll that found none on the GPU. The Event can be a minute later."""

    gpu_uuid: str
    at: datetime


def is_overrun(*, used_bytes: int, limit_bytes: int) -> bool:
    """Returns whether the usage exceeds the limit by more than the tolerance."""
    return used_bytes > limit_bytes + TOLERANCE_BYTES


def overrun_message(overrun: Overrun, *, request_bytes: int | None) -> str:
    """Returns the message for REASON_OVERRUN. `request_bytes` is the share that would fit, or None if no share would."""
    effect = _HARMLESS if overrun.is_harmless else "Other pods on this GPU can run out of memory."
    return f"{_subject(overrun)} uses {_usage(overrun)}. {effect} {_remedy(request_bytes)}"


def stopped_message(overrun: Overrun, *, request_bytes: int | None) -> str:
    """Returns the message for REASON_STOPPED. `request_bytes` is the share that would fit, or None if no share would."""
    return (
        f"{_subject(overrun)} was killed because it used {_usage(overrun)}. "
        f"Other containers could not allocate their shares. Its exit code is 137. {_remedy(request_bytes)}"
    )


def neighbor_message(overrun: NeighborOverrun) -> str:
    """Returns the message for REASON_NEIGHBOR."""
    return (
        f"Other pods use {overrun.excess_bytes >> 20} MiB more than their limits on GPU {overrun.gpu_uuid}. "
        f"This pod can run out of GPU memory below its own limit. Tell the cluster's operator. See {_PAGE}"
    )


def ended_message(gpu_uuid: str, at: datetime) -> str:
    """Returns the message for REASON_ENDED."""
    return f"The overrun on GPU {gpu_uuid} ended at {at.astimezone(UTC):%Y-%m-%dT%H:%M:%SZ}."


def parse_overrun(message: str) -> Overrun | None:
    """Parses the message of REASON_OVERRUN or REASON_STOPPED. Returns None for any other text."""
    if (match := _OVERRUN.match(message)) is None:
        return None
    return Overrun(
        container=match["container"] or "",
        gpu_uuid=match["gpu"],
        used_bytes=int(match["used"]) << 20,
        limit_bytes=int(match["limit"]) << 20,
        is_harmless=_HARMLESS in message,
    )


def parse_neighbor(message: str) -> NeighborOverrun | None:
    """Parses the message of REASON_NEIGHBOR. Returns None for any other text."""
    if (match := _NEIGHBOR.match(message)) is None:
        return None
    return NeighborOverrun(gpu_uuid=match["gpu"], excess_bytes=int(match["excess"]) << 20)


def parse_ended(message: str) -> OverrunEnded | None:
    """Parses the message of REASON_ENDED. Returns None for any other text."""
    if (match := _ENDED.match(message)) is None:
        return None
    try:
        return OverrunEnded(gpu_uuid=match["gpu"], at=datetime.fromisoformat(match["at"]))
    except ValueError:
        return None


def _subject(overrun: Overrun) -> str:
    return f"Container {overrun.container}" if overrun.container else "A container"


def _usage(overrun: Overrun) -> str:
    return f"{overrun.used_bytes >> 20} MiB on GPU {overrun.gpu_uuid}, above its limit of {overrun.limit_bytes >> 20} MiB"


def _remedy(request_bytes: int | None) -> str:
    request = "all memory of a GPU" if request_bytes is None else f"{math.ceil(request_bytes / (1 << 30))}Gi of GPU memory"
    return f"Request {request} if `kubectl vgpu why POD` finds room, or reduce the usage. See {_PAGE}"
