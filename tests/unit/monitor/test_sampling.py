"""Idle time, peaks and advice from the mock NVML's samples, each of which names one process."""

from dataclasses import replace
from pathlib import Path

import pytest

from vgpu_gpus.use import GpuSample, ProcessUsage
from vgpu_kubectl.commands.recommend.findings import assess
from vgpu_kubectl.extensions.target import Share
from vgpu_kubectl.model.sizes import Size
from vgpu_monitor.policy.history import Records, record_samples, with_histories
from vgpu_monitor.policy.history_format import decode_history, encode_history
from vgpu_monitor.policy.limit_clock import LimitClock
from vgpu_simulator.node.folders import Node, build_node
from vgpu_state.units import GIB
from vgpu_state.usage import ContainerUsage, DeviceUsage, PhysicalGpuUsage
from vgpu_testkit.node.sampled_gpu import poll_percents, run_in_virtual_time, set_load

HOUR_S, DAY_S = 3600, 86400
PART = DeviceUsage(
    gpu_uuid="GPU-1", device="vgpu-0", memory_limit_bytes=2 * GIB, memory_used_bytes=GIB, compute_limit_percent=30, processes=1
)
GPU = PhysicalGpuUsage(index=0, number=0, uuid="GPU-1", model="T4", memory_bytes=16 * GIB)
SHARE = Share(gpu=0, own=Size(2 * GIB, 30))
PERIODS = pytest.mark.parametrize("period_ms", [200, 1000])


class Monitor:
    """The history of one share with `cores: 30`. Its GPU has one other process."""

    def __init__(self) -> None:
        self.records: Records = {}
        self.poll(0, own=0, other=0)

    def poll(self, seconds: float, *, own: int, other: int, processes: int = 1) -> DeviceUsage:
        part = replace(PART, compute_used_percent=own, processes=processes)
        containers = [ContainerUsage(namespace="a", pod="b", pod_uid="1", container="c", parts=(part,))]
        listed = tuple(
            ProcessUsage(pid=pid, memory_bytes=GIB, compute_percent=percent) for pid, percent in [(1, own), (2, other)]
        )
        gpus = [GpuSample(use=GPU, processes=listed)]
        self.records = record_samples(self.records, containers, passed_ms=round(seconds * 1000), is_complete=True, gpus=gpus)
        self.containers = with_histories(containers, self.records)
        return self.containers[0].parts[0]


@pytest.fixture
def node(tmp_path: Path, native: Path) -> Node:
    return build_node(tmp_path, fixture="t4x1", native=native)


def need_of(part: DeviceUsage):
    """Returns what `kubectl vgpu recommend` concludes by default."""
    return assess(SHARE, part, min_observed_s=HOUR_S, gpu_bytes=16 * GIB, is_oversubscribed=False)


def serve_rare_requests(node: Node, native: Path, monitor: Monitor, *, period_ms: int, days: int) -> list[DeviceUsage]:
    """Serves a request of 20 ms every six minutes beside a busy process. Returns the usage before each poll that saw one.

    Idle time only grows between those polls, so the polls in between are recorded as one.
    """
    percent = 100 * 20 // period_ms
    set_load(node, percent, 100 - percent, sample_period_ms=period_ms)
    scenario = f"""
        def is_seen():
            wait(360 - {period_ms / 1000})
            return any(sample.pid == 1 for sample in read_samples(gpu, wait({period_ms / 1000})))
        tell([360 * number for number in range(1, {240 * days} + 1) if is_seen()])
    """
    worst, last_s, sampled = [], 0, period_ms // 50
    for seen_s in run_in_virtual_time(node, native, scenario):
        worst.append(monitor.poll(seen_s - last_s - 5, own=0, other=100))
        monitor.poll(5, own=sampled, other=100 - sampled)
        last_s = seen_s
    return [*worst, monitor.poll(days * DAY_S - last_s, own=0, other=100)]


@pytest.mark.parametrize(("period_ms", "sightings"), [(200, 2453), (1000, 482)])
def test_service_with_ten_short_requests_an_hour_is_never_idle_in_100_days(node, native, period_ms, sightings):
    usages = serve_rare_requests(node, native, Monitor(), period_ms=period_ms, days=100)

    assert len(usages) - 1 == sightings  # of 24,000 requests
    assert [usage.idle_s for usage in usages if need_of(usage).is_idle] == []


@pytest.mark.parametrize("percent_before", [0, 30], ids=["never-used", "was-busy"])
def test_service_beside_a_busy_neighbor_is_idle_after_a_day_until_it_computes(percent_before):
    monitor = Monitor()
    monitor.poll(HOUR_S if percent_before else 0, own=percent_before, other=70)

    usages = [monitor.poll(seconds, own=own, other=90) for seconds, own in [(DAY_S - 5, 0), (5, 0), (5, 4), (2 * HOUR_S, 0)]]

    assert [(usage.idle_s, need_of(usage).is_idle) for usage in usages] == [(0, False), (DAY_S, True), (0, False), (0, False)]


@pytest.mark.parametrize(("period_ms", "days"), [(200, 1), (1000, 3)])
def test_service_with_rare_requests_is_idle_after_they_end(node, native, period_ms, days):
    monitor = Monitor()
    serve_rare_requests(node, native, monitor, period_ms=period_ms, days=3)

    assert need_of(monitor.poll(days * DAY_S, own=0, other=100)).is_idle


@pytest.mark.parametrize(
    ("pauses", "pause_s", "needed_h"), [(24, HOUR_S, 24), (12, HOUR_S, 26), (24, 3 * HOUR_S, 57), (1, HOUR_S, 72)]
)
def test_service_that_was_seen_rarely_needs_up_to_three_days(pauses, pause_s, needed_h):
    monitor = Monitor()
    for _ in range(pauses):
        monitor.poll(pause_s, own=0, other=100)
        monitor.poll(5, own=20, other=80)
        monitor.poll(5, own=20, other=80)

    assert [monitor.poll(seconds, own=0, other=100).idle_s for seconds in ((needed_h - 1) * HOUR_S, HOUR_S)] == [
        0,
        needed_h * HOUR_S,
    ]


def test_daily_job_is_idle_a_day_after_its_last_run():
    monitor = Monitor()
    for _ in range(3):
        monitor.poll(23 * HOUR_S, own=0, other=100)
        for _ in range(12):
            monitor.poll(5, own=20, other=80)

    assert monitor.poll(DAY_S, own=0, other=100).idle_s == DAY_S


def test_time_without_a_busy_neighbor_or_without_a_process_counts_at_once():
    monitor = Monitor()
    steps = [(0, 1), (100, 0), (0, 1)]

    assert [monitor.poll(600, own=0, other=other, processes=count).idle_s for other, count in steps] == [600, 1200, 1800]


def test_service_whose_requests_coincide_with_its_neighbors_work_is_idle_only_after_a_day():
    monitor = Monitor()
    assert monitor.poll(330, own=0, other=0).idle_s == 330

    usages = [monitor.poll(seconds, own=0, other=other) for _ in range(240) for seconds, other in ((30, 100), (330, 0))]

    assert {(usage.idle_s, need_of(usage).is_idle) for usage in usages[:-3]} == {(0, False)}
    assert (usages[-1].idle_s, need_of(usages[-1]).is_idle) == (DAY_S + 330, True)


def test_restart_of_the_monitor_keeps_what_is_known_about_neighbors():
    monitor = Monitor()
    for seconds, own in [(3 * HOUR_S, 0), (5, 20), (DAY_S, 0)]:
        monitor.poll(seconds, own=own, other=80)

    assert decode_history(encode_history(monitor.records)) == monitor.records


def test_utilization_is_the_mean_of_a_minute_until_the_gpu_was_not_shared_for_a_minute():
    monitor = Monitor()
    monitor.poll(60, own=0, other=100)
    steps = [(30, 40, 60), (30, 0, 0), (25, 0, 0), (5, 80, 0)]

    assert [monitor.poll(seconds, own=own, other=other).compute_used_percent for seconds, own, other in steps] == [20, 20, 4, 80]


def run_for_two_hours(node: Node, native: Path, percent: int, period_ms: int) -> tuple[list[DeviceUsage], int]:
    """Returns the usage at each poll of a steady share beside a busy process, and its metric of the time at its limit."""
    set_load(node, percent, 100 - percent, sample_period_ms=period_ms)
    monitor, clock, usages = Monitor(), LimitClock(0), []
    for number, (own, other) in enumerate(poll_percents(node, native, polls=1440, poll_s=5), start=1):
        usages.append(monitor.poll(5, own=own, other=other))
        (counted,) = clock.count(monitor.containers, 5 * number)
    return usages, counted.parts[0].at_compute_limit_s


@PERIODS
def test_share_at_two_thirds_of_its_limit_is_not_too_tight(node, native, period_ms):
    usages, at_limit_s = run_for_two_hours(node, native, 20, period_ms)

    assert need_of(usages[-1]).size.cores_percent == 30
    assert at_limit_s == usages[-1].at_compute_limit_s < 0.1 * 2 * HOUR_S
    assert min(usage.compute_used_percent for usage in usages[12:]) > 0


@PERIODS
def test_share_at_its_limit_is_too_tight(node, native, period_ms):
    usages, _ = run_for_two_hours(node, native, 30, period_ms)

    assert need_of(usages[-1]).size.cores_percent > 30


@pytest.mark.parametrize(("period_ms", "peak", "cores"), [(200, 9, 15), (1000, 17, 30)])
def test_peak_and_suggested_cores_of_a_steady_share_err_upwards(node, native, period_ms, peak, cores):
    usages, _ = run_for_two_hours(node, native, 5, period_ms)

    assert (usages[-1].compute_peak_percent, need_of(usages[-1]).size.cores_percent) == (peak, cores)
