"""The time that containers were at their limits."""

from dataclasses import replace

from vgpu_monitor.policy.limit_clock import LimitClock
from vgpu_state.usage import ContainerUsage, DeviceUsage


def container(**part: int | None) -> tuple[ContainerUsage, ...]:
    parts = (DeviceUsage(gpu_uuid="GPU-1", device="vgpu-1", memory_limit_bytes=1000, compute_limit_percent=40, **part),)
    return (ContainerUsage(namespace="default", pod="a", pod_uid="1", container="main", parts=parts),)


def counted(clock: LimitClock, now_s: float, **part: int | None) -> int:
    return clock.count(container(**part), now_s)[0].parts[0].at_limit_s


def test_time_counts_from_95_percent_of_either_limit() -> None:
    clock = LimitClock(100.0)

    assert counted(clock, 105.0, memory_used_bytes=949, compute_used_percent=37) == 0
    assert counted(clock, 110.0, memory_used_bytes=950, compute_used_percent=0) == 5
    assert counted(clock, 112.5, memory_used_bytes=0, compute_used_percent=38) == 7
    assert counted(clock, 115.0, memory_used_bytes=500, virtual_memory_used_bytes=450) == 10
    assert counted(clock, 120.0, memory_used_bytes=None, compute_used_percent=None) == 10


def test_a_container_that_is_gone_is_forgotten() -> None:
    clock = LimitClock(100.0)
    counted(clock, 105.0, memory_used_bytes=1000)

    assert clock.count((), 106.0) == ()
    assert counted(clock, 107.0, memory_used_bytes=0) == 0


def test_two_mig_devices_of_one_gpu_count_each_for_itself() -> None:
    clock = LimitClock(100.0)
    (single,) = container(memory_used_bytes=1000)
    (full,) = single.parts
    both = replace(single, parts=(full, replace(full, device="mig-1", memory_used_bytes=0)))

    (counted_both,) = clock.count((both,), 105.0)

    assert [part.at_limit_s for part in counted_both.parts] == [5, 0]
