"""Peaks, idle time and time at the limits, and for how long they are remembered."""

from dataclasses import replace
from typing import Any

import pytest

from vgpu_monitor.policy.history import Records, list_exited, record_samples, with_histories
from vgpu_monitor.policy.history_format import decode_history, encode_history
from vgpu_state.usage import ContainerUsage, DeviceUsage

SHARE = DeviceUsage(
    gpu_uuid="GPU-1",
    device="vgpu-1",
    claim="half",
    memory_limit_bytes=1000,
    memory_used_bytes=100,
    compute_limit_percent=40,
    compute_used_percent=0,
    processes=1,
)
TRAIN = ContainerUsage(namespace="research", pod="a", pod_uid="1", container="train", parts=(SHARE,))
UNKNOWN = {"memory_used_bytes": None, "compute_used_percent": None, "processes": None}
NO_PROCESS = {"memory_used_bytes": 0, "processes": 0}


class Node:
    """Polls every 5 s. The first poll has seen the container."""

    def __init__(self, **first: Any) -> None:
        self.records: Records = {}
        self.first = self.run(5, **first)

    def run(self, seconds: int, **usage: Any) -> DeviceUsage:
        container = replace(TRAIN, parts=(replace(SHARE, **usage),))
        self.poll(seconds, container)
        return with_histories([container], self.records)[0].parts[0]

    def poll(self, seconds: int, *containers: ContainerUsage, is_complete: bool = True) -> None:
        for _ in range(seconds // 5):
            self.records = record_samples(self.records, containers, passed_ms=5000, is_complete=is_complete, gpus=())


def test_first_sample_has_peaks_and_no_observed_time() -> None:
    part = Node(compute_used_percent=30).first

    assert (part.observed_s, part.memory_peak_bytes, part.compute_peak_percent, part.idle_s) == (0, 100, 30, 0)


def test_memory_peak_includes_virtual_memory_and_outlasts_the_usage() -> None:
    node = Node()
    node.run(5, memory_used_bytes=500, virtual_memory_used_bytes=200)

    part = node.run(600)

    assert (part.memory_peak_bytes, part.observed_s) == (700, 605)


def test_compute_peak_is_the_mean_so_far_in_the_first_minute() -> None:
    node = Node()

    assert node.run(10, compute_used_percent=90).compute_peak_percent == 90
    assert node.run(20).compute_peak_percent == 30
    assert node.run(600).compute_peak_percent == 15


@pytest.mark.parametrize("before_s", [60, 85, 115])
def test_compute_peak_is_the_highest_mean_of_any_minute(before_s: int) -> None:
    node = Node()
    node.run(before_s, compute_used_percent=10)
    node.run(30, compute_used_percent=40)
    node.run(30, compute_used_percent=20)

    assert node.run(300, compute_used_percent=10).compute_peak_percent == 30


def test_short_burst_ends_the_idle_time_and_shows_in_the_peak() -> None:
    node = Node()
    assert node.run(300).idle_s == 300

    node.run(5, compute_used_percent=1)
    part = node.run(20)

    assert (part.idle_s, part.compute_peak_percent) == (20, 1)


def test_container_without_a_process_is_idle() -> None:
    part = Node(**NO_PROCESS).run(60, **NO_PROCESS)

    assert (part.observed_s, part.idle_s, part.memory_peak_bytes, part.compute_peak_percent) == (60, 60, 0, 0)


def test_unknown_usage_neither_counts_nor_erases() -> None:
    node = Node(memory_used_bytes=600)
    node.run(60, compute_used_percent=20)
    node.run(100)

    during = node.run(600, **UNKNOWN)
    part = node.run(5)

    assert during.idle_s is None
    assert (part.observed_s, part.idle_s, part.memory_peak_bytes, part.compute_peak_percent) == (165, 105, 600, 20)


def test_memory_is_observed_without_utilization() -> None:
    part = Node(compute_used_percent=None).run(3600, memory_used_bytes=700, compute_used_percent=None)

    assert (part.observed_s, part.memory_peak_bytes, part.idle_s, part.compute_peak_percent) == (3600, 700, None, None)


@pytest.mark.parametrize(("unknown_s", "idle_s", "peak"), [(5, 845, 20), (100, 5, 20), (105, 5, None)])
def test_only_a_brief_gap_in_utilization_keeps_idle_time_and_peak(unknown_s: int, idle_s: int, peak: int | None) -> None:
    node = Node()
    node.run(60, compute_used_percent=20)
    node.run(840)

    during = node.run(unknown_s, compute_used_percent=None)
    after = node.run(5)

    assert (during.idle_s, during.compute_peak_percent) == (None, None)
    assert (after.idle_s, after.compute_peak_percent) == (idle_s, peak)


def test_usage_that_was_never_known_has_no_history() -> None:
    part = Node(**UNKNOWN).run(60, **UNKNOWN)

    assert (part.observed_s, part.idle_s, part.memory_peak_bytes, part.compute_peak_percent) == (0, None, None, None)


def test_process_on_a_mig_device_ends_the_idle_time_and_has_no_compute_peak() -> None:
    node = Node(**NO_PROCESS)
    node.run(100, **NO_PROCESS)

    during = node.run(600, memory_used_bytes=700, compute_used_percent=None)
    after = node.run(10, **NO_PROCESS)

    assert (during.observed_s, during.idle_s, during.memory_peak_bytes, during.compute_peak_percent) == (700, None, 700, None)
    assert (after.idle_s, after.compute_peak_percent) == (10, None)


def test_each_limit_has_its_own_time() -> None:
    node = Node()
    node.run(10, memory_used_bytes=950)
    node.run(20, compute_used_percent=38)
    node.run(40, memory_used_bytes=1000, compute_used_percent=40)

    part = node.run(80, memory_used_bytes=949, compute_used_percent=37)

    assert (part.at_memory_limit_s, part.at_compute_limit_s, part.at_limit_s) == (50, 60, 70)


def test_usage_above_a_soft_limit_is_not_time_at_the_limit() -> None:
    part = Node().run(60, compute_used_percent=90, is_compute_limit_soft=True)

    assert (part.at_compute_limit_s, part.at_limit_s, part.compute_peak_percent) == (0, 0, 90)


@pytest.mark.parametrize(
    ("resized", "seconds"),
    [
        ({"memory_limit_bytes": 2000}, (10, 0, 0)),
        ({"compute_limit_percent": 50}, (10, 0, 0)),
        ({"memory_limit_bytes": 500, "compute_limit_percent": 10}, (170, 60, 60)),
        ({"memory_limit_bytes": None, "compute_limit_percent": None}, (170, 60, 60)),
    ],
    ids=["more-memory", "more-compute", "shrink", "unknown"],
)
def test_only_a_larger_limit_starts_a_new_observation(resized: dict[str, Any], seconds: tuple[int, int, int]) -> None:
    node = Node()
    node.run(60, memory_used_bytes=1000, compute_used_percent=40)
    node.run(100)

    part = node.run(10, **resized)

    assert (part.observed_s, part.at_memory_limit_s, part.at_compute_limit_s) == seconds
    assert (part.memory_peak_bytes, part.compute_peak_percent, part.idle_s, part.at_limit_s) == (1000, 40, 110, 60)


@pytest.mark.parametrize("resized", [{"memory_limit_bytes": 500}, {"compute_limit_percent": 10}], ids=str)
def test_shrinking_one_limit_continues_the_observation(resized: dict[str, Any]) -> None:
    node = Node()
    node.run(60)

    assert node.run(10, **resized).observed_s == 70


@pytest.mark.parametrize("resized", [{"memory_limit_bytes": 2000}, {"compute_limit_percent": 50}], ids=str)
def test_limit_that_grew_while_it_was_unknown_starts_a_new_observation(resized: dict[str, Any]) -> None:
    node = Node()
    node.run(60, memory_limit_bytes=None, compute_limit_percent=None)

    assert node.run(10, **resized).observed_s == 10


def test_new_process_with_unknown_utilization_ends_the_idle_time_at_its_first_sample() -> None:
    node = Node()
    node.run(100, **NO_PROCESS)

    node.run(5, compute_used_percent=None)

    assert node.run(10, **NO_PROCESS).idle_s == 10


def test_compute_peak_is_at_most_the_whole_gpu() -> None:
    assert Node().run(60, compute_used_percent=130).compute_peak_percent == 100


def test_exited_container_keeps_its_limits_and_peak_for_an_hour() -> None:
    node = Node()
    node.run(10, memory_used_bytes=990, extensions=("more",))

    node.poll(3600)

    ((exited,), (part,)) = list_exited(node.records), list_exited(node.records)[0].parts
    assert (exited.namespace, exited.pod, exited.pod_uid, exited.container) == ("research", "a", "1", "train")
    assert (part.claim, part.extensions, part.memory_limit_bytes, part.memory_peak_bytes) == ("half", ("more",), 1000, 990)
    assert (part.observed_s, part.memory_used_bytes, part.compute_used_percent, part.processes) == (10, None, None, None)
    node.poll(10)
    assert node.records == {}


def test_restarted_container_continues_its_history_without_the_back_off() -> None:
    node = Node()
    node.run(10, memory_used_bytes=990)
    node.poll(300)

    part = node.run(10)

    assert (part.observed_s, part.memory_peak_bytes, list_exited(node.records)) == (15, 990, ())


def test_new_pod_of_the_same_name_has_its_own_history() -> None:
    node = Node(memory_used_bytes=990)
    successor = replace(TRAIN, pod_uid="2")

    node.poll(5, successor)

    assert with_histories([successor], node.records)[0].parts[0].memory_peak_bytes == 100
    assert [exited.pod_uid for exited in list_exited(node.records)] == ["1"]


def test_container_that_a_failed_source_hides_has_not_exited() -> None:
    node = Node(memory_used_bytes=990)
    nameless = replace(TRAIN, pod_uid="", parts=(replace(SHARE, **UNKNOWN),))

    node.poll(7200, nameless, is_complete=False)

    assert list_exited(node.records) == ()
    assert (node.run(5).memory_peak_bytes, len(node.records)) == (990, 1)


def test_container_that_gave_back_a_gpu_has_not_exited() -> None:
    node = Node()
    node.poll(5, replace(TRAIN, parts=(SHARE, replace(SHARE, gpu_uuid="GPU-2", device="vgpu-2"))))

    node.run(5)

    assert list_exited(node.records) == ()


def test_only_the_256_latest_exits_are_kept() -> None:
    node = Node()
    for number in range(300):
        node.poll(5, replace(TRAIN, pod=f"job-{number:03}"))

    node.poll(5)

    pods = [exited.pod for exited in list_exited(node.records)]
    assert (len(pods), pods[0], pods[-1]) == (256, "job-044", "job-299")


def test_saved_history_loses_nothing() -> None:
    node = Node()
    node.run(70, memory_used_bytes=990, compute_used_percent=39)
    node.run(10, compute_used_percent=None)
    node.poll(15, replace(TRAIN, pod='b"\n', pod_uid="2"))

    assert list(decode_history(encode_history(node.records)).items()) == list(node.records.items())
