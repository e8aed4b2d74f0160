"""Decides from consecutive polls which containers have an overrun, and which may be stopped. Pure."""

from collections import deque
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from vgpu_dra.overruns.policy.shares import GpuUsage, ShareUsage
from vgpu_gpus.inventory import Gpu
from vgpu_state.claims import Binding
from vgpu_state.ids import GpuUuid, PodUid, RuntimeId
from vgpu_state.objects.overruns import HEADROOM_PERCENT, Overrun
from vgpu_state.units import GIB

POLLS_TO_REPORT = 2
POLLS_TO_STOP = 3

_Key = tuple[GpuUuid, RuntimeId | PodUid]


@dataclass(frozen=True, slots=True, kw_only=True)
class Offender:
    """A container with an overrun on this GPU. `is_harmless`: the other shares can still get all their memory."""

    gpu: Gpu
    share: ShareUsage
    is_harmless: bool = False

    @property
    def overrun(self) -> Overrun:
        return Overrun(
            container=self.share.container,
            gpu_uuid=self.gpu.uuid,
            used_bytes=self.share.used_bytes or 0,
            limit_bytes=self.share.allowed_bytes,
            is_harmless=self.is_harmless,
        )

    @property
    def request_bytes(self) -> int | None:
        """The share size to request, in whole GiB: its resident part fits the usage with headroom.

        None if the GPU is too small.
        """
        resident = (self.share.used_bytes or 0) * (100 + HEADROOM_PERCENT) // 100
        oversubscription = self.share.share_bytes / max(self.share.resident_bytes, 1)
        request = -(-int(resident * oversubscription) // GIB) * GIB
        return None if 0 < self.gpu.allocatable_bytes * oversubscription < request else request


@dataclass(frozen=True, slots=True, kw_only=True)
class Stop:
    """An offender that deprives other shares of their memory, and the recorded container to kill."""

    offender: Offender
    binding: Binding


class Detector:
    """Counts consecutive polls. A count restarts if the usage fits or is unknown, and if the GPU is missing from a poll."""

    def __init__(self) -> None:
        self._usages: Sequence[GpuUsage] = ()
        self._recent_excesses: deque[dict[_Key, int]] = deque([{}] * POLLS_TO_REPORT, maxlen=POLLS_TO_REPORT)
        self._harmful: dict[_Key, int] = {}

    def observe(self, usages: Sequence[GpuUsage]) -> None:
        """Counts one poll."""
        self._usages = usages
        shares = [(usage, share) for usage in usages for share in usage.shares if share.excess_bytes]
        self._recent_excesses.append({_key(usage, share): share.excess_bytes for usage, share in shares})
        self._harmful = _counted(self._harmful, (_key(usage, share) for usage, share in shares if _is_harmful(usage, share)))

    def offenders(self) -> list[Offender]:
        """Returns the overruns of the last poll that are confirmed."""
        return [
            Offender(gpu=usage.gpu, share=share, is_harmless=is_excess_covered(usage, usage.spare_bytes))
            for usage in self._usages
            for share in usage.overrunning()
            if min(excesses.get(_key(usage, share), 0) for excesses in self._recent_excesses) > usage.tolerance_bytes
        ]

    def plan_stops(self) -> list[Stop]:
        """Returns each GPU's largest offender, if it may be stopped. A smaller one is never stopped in its place."""
        stops: dict[RuntimeId, Stop] = {}
        for usage in self._usages:
            harmful = [share for share in usage.shares if _key(usage, share) in self._harmful]
            largest = max(harmful, key=lambda share: share.excess_bytes, default=None)
            if largest is None or self._harmful[_key(usage, largest)] < POLLS_TO_STOP:
                continue
            if (binding := largest.binding) is not None and binding.is_started:
                stops.setdefault(binding.runtime_id, Stop(offender=Offender(gpu=usage.gpu, share=largest), binding=binding))
        return list(stops.values())

    def note_stop(self, stop: Stop) -> None:
        """Restarts the counts towards a stop on all GPUs of this container, so that the next decision sees the freed memory."""
        identity = stop.offender.share.identity
        gpus = {usage.gpu.uuid for usage in self._usages if any(share.identity == identity for share in usage.shares)}
        self._harmful = {key: polls for key, polls in self._harmful.items() if key[0] not in gpus}


def is_excess_covered(usage: GpuUsage, unallocated_bytes: int) -> bool:
    """Returns whether the GPU's overruns certainly fit into this amount of memory, which belongs to no share."""
    return usage.is_certain and sum(share.excess_bytes for share in usage.shares) <= unallocated_bytes


def _is_harmful(usage: GpuUsage, share: ShareUsage) -> bool:
    """Returns whether the container exceeds its whole share, and the GPU's overruns exceed its unallocated memory.

    Then the GPU has less free memory than the other shares may still allocate. The free memory itself is not compared, because
    it also falls through processes outside the shares, for which no container should be killed.
    """
    return (
        usage.is_certain
        and share.exceeds(max(share.share_bytes, share.allowed_bytes))
        and not is_excess_covered(usage, usage.unallocated_bytes)
    )


def _key(usage: GpuUsage, share: ShareUsage) -> _Key:
    return usage.gpu.uuid, share.identity


def _counted(before: dict[_Key, int], keys: Iterable[_Key]) -> dict[_Key, int]:
    return {key: before.get(key, 0) + 1 for key in keys}
