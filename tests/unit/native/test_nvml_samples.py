"""The mock NVML gives each utilization sample to one process."""

from collections import Counter

import pytest

from vgpu_testkit.node.sampled_gpu import EPOCH_S, poll_percents, run_in_virtual_time, set_load


@pytest.mark.parametrize(("percents", "whole"), [((10, 30, 0), 40), ((50, 75, 0), 100)])
def test_one_process_gets_all_of_a_sample(t4, native, percents, whole):
    set_load(t4, *percents)

    polls = poll_percents(t4, native, polls=50, poll_s=0.2)

    assert set(map(tuple, polls)) == {(whole, 0, 0), (0, whole, 0)}


def test_processes_are_drawn_in_proportion_to_their_utilization(t4, native):
    set_load(t4, 10, 30, 60)

    winners = Counter(percents.index(100) for percents in poll_percents(t4, native, polls=2000, poll_s=0.2))

    assert [round(winners[index] / 2000, 1) for index in range(3)] == [0.1, 0.3, 0.6]


def test_query_has_the_mean_of_its_samples_and_misses_most_of_eight_busy_processes(t4, native):
    set_load(t4, *[100] * 8)

    polls = poll_percents(t4, native, polls=100, poll_s=1)

    assert {sum(percents) for percents in polls} == {100}
    assert {percent % 20 for percents in polls for percent in percents} == {0}
    assert max(8 - percents.count(0) for percents in polls) == 5


def test_seed_decides_the_draws(t4, native):
    def draws(seed):
        set_load(t4, 50, 50, sample_seed=seed)
        return poll_percents(t4, native, polls=50, poll_s=0.2)

    assert draws(1) == draws(1) != draws(2)


@pytest.mark.parametrize(("settings", "times_ms"), [({}, [200, 400, 600, 800, 1000]), ({"sample_period_ms": 500}, [500, 1000])])
def test_there_is_no_sample_between_two_periods(t4, native, settings, times_ms):
    set_load(t4, 30, **settings)
    scenario = "tell([(sample.timeStamp, sample.smUtil) for _ in range(20) for sample in read_samples(gpu, wait(0.05))])"

    assert run_in_virtual_time(t4, native, scenario) == [[(EPOCH_S * 1000 + time_ms) * 1000, 30] for time_ms in times_ms]


def test_driver_keeps_72_samples(t4, native):
    set_load(t4, 50, 50)
    scenario = """
        first_us, second_us = wait(100), wait(72 * 0.2)
        tell([[sample.smUtil for sample in read_samples(gpu, since_us)] for since_us in (0, first_us, second_us)])
    """

    all_samples, *others = run_in_virtual_time(t4, native, scenario)

    assert (len(all_samples), others) == (2, [all_samples, all_samples])


def test_period_0_gives_each_process_its_exact_utilization(t4, native):
    set_load(t4, 10, 30, 0, sample_period_ms=0)

    assert poll_percents(t4, native, polls=2, poll_s=0.05) == [[10, 30, 0], [10, 30, 0]]
