"""The usage of a GPU by minute."""

from dataclasses import replace

from vgpu_monitor.policy.trend import Trends
from vgpu_state.usage import PhysicalGpuUsage

GPU = PhysicalGpuUsage(index=0, number=0, uuid="GPU-1", model="H100", memory_bytes=1000)


def sampled(*samples: tuple[float, int | None, int | None]) -> PhysicalGpuUsage:
    trends = Trends(100.0)
    for now_s, memory, compute in samples:
        trends.add([replace(GPU, memory_used_bytes=memory, compute_used_percent=compute)], now_s)
    return trends.with_trend(GPU)


def test_each_minute_has_its_mean_and_the_last_one_is_current() -> None:
    gpu = sampled((101, 100, 10), (159, 300, 50), (160, 700, 0))

    assert (gpu.trend_memory_bytes, gpu.trend_compute_percent) == ((200, 700), (30, 0))


def test_minutes_without_a_value_are_unknown() -> None:
    gpu = sampled((101, 100, None), (102, None, None), (170, None, None), (290, 300, 5))

    assert (gpu.trend_memory_bytes, gpu.trend_compute_percent) == ((100, None, None, 300), (None, None, None, 5))


def test_only_the_last_hour_is_kept() -> None:
    gpu = sampled(*((100 + 60 * minute, minute, 0) for minute in range(90)))

    assert (len(gpu.trend_memory_bytes), gpu.trend_memory_bytes[0], gpu.trend_memory_bytes[-1]) == (60, 30, 89)
