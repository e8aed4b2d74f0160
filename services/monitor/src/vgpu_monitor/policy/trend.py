"""The mean usage of each GPU in each of the last 60 minutes."""

from collections import deque
from collections.abc import Iterable
from dataclasses import replace

from vgpu_state.usage import PhysicalGpuUsage

_MINUTES = 60


class Trends:
    """The per-minute usage of each GPU. The last entry is the current minute. A GPU that is no longer listed is forgotten."""

    def __init__(self, now_s: float) -> None:
        self._start_s = now_s
        self._minute = 0
        self._series: dict[str, tuple[_Series, _Series]] = {}

    def add(self, gpus: Iterable[PhysicalGpuUsage], now_s: float) -> None:
        before, self._minute = self._minute, int(now_s - self._start_s) // 60
        known, self._series = self._series, {}
        for gpu in gpus:
            memory, compute = self._series[gpu.uuid] = known.get(gpu.uuid) or (_Series(), _Series())
            new_minutes = self._minute - before if gpu.uuid in known else 0
            memory.add(gpu.memory_used_bytes, new_minutes)
            compute.add(gpu.compute_used_percent, new_minutes)

    def with_trend(self, gpu: PhysicalGpuUsage) -> PhysicalGpuUsage:
        """Returns the GPU with its trend. The last call of `add` must have included it."""
        memory, compute = self._series[gpu.uuid]
        return replace(gpu, trend_memory_bytes=tuple(memory.means), trend_compute_percent=tuple(compute.means))


class _Series:
    def __init__(self) -> None:
        self.means: deque[int | None] = deque([None], maxlen=_MINUTES)
        self._total = self._samples = 0

    def add(self, value: int | None, new_minutes: int) -> None:
        if new_minutes:
            self.means.extend([None] * min(new_minutes, _MINUTES))
            self._total = self._samples = 0
        if value is not None:
            self._total += value
            self._samples += 1
            self.means[-1] = round(self._total / self._samples)
