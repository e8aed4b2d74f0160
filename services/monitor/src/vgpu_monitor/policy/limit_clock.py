"""Counts the time that containers spend at their limits, for the metrics.

These counters start at 0 in each process and ignore resizes. A saved value can be lower than the last one that Prometheus
scraped. Prometheus would take that for a reset, and count the whole value again.
"""

from dataclasses import replace

from vgpu_state.usage import ContainerUsage, DeviceUsage, is_at_compute_limit, is_at_memory_limit

_Part = tuple[str, str, str, str]  # pod uid, container, GPU, device
_Seconds = tuple[float, float, float]  # at either limit, at the memory limit, at the compute limit


class LimitClock:
    """Counts the seconds that each part spends at its limits. It forgets a part that disappears."""

    def __init__(self, now_s: float) -> None:
        self._last_s = now_s
        self._seconds: dict[_Part, _Seconds] = {}

    def count(self, containers: tuple[ContainerUsage, ...], now_s: float) -> tuple[ContainerUsage, ...]:
        """Returns the containers with updated counters. The time since the last call counts for those at a limit now."""
        passed_s, self._last_s = now_s - self._last_s, now_s
        self._seconds = {
            key: _counted(self._seconds.get(key, (0.0, 0.0, 0.0)), part, passed_s)
            for container in containers
            for part in container.parts
            for key in [_key(container, part)]
        }
        return tuple(
            replace(container, parts=tuple(_with_seconds(part, self._seconds[_key(container, part)]) for part in container.parts))
            for container in containers
        )


def _key(container: ContainerUsage, part: DeviceUsage) -> _Part:
    return container.pod_uid, container.container, part.gpu_uuid, part.device


def _counted(seconds: _Seconds, part: DeviceUsage, passed_s: float) -> _Seconds:
    either_s, memory_s, compute_s = seconds
    at_memory, at_compute = is_at_memory_limit(part), is_at_compute_limit(part)
    return either_s + passed_s * (at_memory or at_compute), memory_s + passed_s * at_memory, compute_s + passed_s * at_compute


def _with_seconds(part: DeviceUsage, seconds: _Seconds) -> DeviceUsage:
    either_s, memory_s, compute_s = map(int, seconds)
    return replace(part, at_limit_s=either_s, at_memory_limit_s=memory_s, at_compute_limit_s=compute_s)
