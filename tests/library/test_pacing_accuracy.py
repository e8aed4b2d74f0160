"""How much of a GPU's time a share with `cores` gets. docs/dev/pacing.md has the rules."""

from dataclasses import replace

import pytest

from vgpu_testkit.library.container import HOST_PIDS, Driver
from vgpu_testkit.library.workloads import Machine, Workload, build_workload, busy

pytestmark = pytest.mark.privileged

OLD_QUERY, NEW_QUERY = "nvmlDeviceGetProcessUtilization", "nvmlDeviceGetProcessesUtilizationInfo"
REAL_LAUNCHES = {"VGPU_MOCK_LAUNCH_NS": "3000"}
HIDDEN_NEIGHBORS = {"VGPU_MOCK_QUIRK": "samples-hide-neighbors"}
FOREIGN_SAMPLES = {"VGPU_MOCK_QUIRK": "samples-include-neighbors"}
LENGTHS = {
    "20us": Workload(kernel_us=20, kernels=1000),
    "1ms": Workload(kernel_us=1000),
    "100ms": Workload(kernel_us=100_000, kernels=1),
    "graph": Workload(kernel_us=500, kernels=20, in_graph=True, queued=2),
}
ALTERNATING = Workload(kernel_us=100_000, other_us=20, kernels=2)


@pytest.fixture(scope="session")
def machine(tmp_path_factory, native):
    return Machine(program=build_workload(tmp_path_factory.mktemp("workload")), native=native)


@pytest.fixture
def driver(short_dir, native):
    """A node with eight GPUs."""
    return Driver(short_dir / "driver", native, "h100x8")


@pytest.fixture
def share(new_container):
    def create(cores, *, ceiling=0, gpus=(0,)):
        container = new_container()
        container.set_limits({gpu: container.slot(gpu=gpu, cores=cores, ceiling=ceiling) for gpu in gpus})
        return container

    return create


@pytest.fixture
def neighbor(new_container):
    return new_container(library=None)


def bursts(burst_s, rest_s):
    return Workload(kernel_us=10_000, kernels=round(burst_s * 100), idle_us=rest_s * 1e6, start_s=10, end_s=50)


def between(lowest, highest):
    return pytest.approx((lowest + highest) / 2, abs=(highest - lowest) / 2)


@pytest.mark.parametrize(
    "workload",
    [
        *LENGTHS.values(),
        Workload(kernel_us=100_000, kernels=50),
        Workload(kernel_us=15_000, other_us=20),
        Workload(kernel_us=100_000, other_us=30_000),
        Workload(kernel_us=5000, has_new_grids=True),
        Workload(kernel_us=10_000, kernels=10, in_graph=True, queued=20),
        Workload(kernel_us=1000, streams=4),
        Workload(kernel_us=2000, in_graph=True, updates_graph=True, queued=20),
    ],
    ids=[*LENGTHS, "deep-queue", "mixed-short", "mixed-long", "new-grids", "long-graphs", "streams", "updated-graphs"],
)
def test_30_cores_get_30_percent_alone(machine, share, workload):
    (progress,) = machine.run((share(30), replace(workload, end_s=25)), **REAL_LAUNCHES)

    assert progress.percent() == between(27, 33)


@pytest.mark.parametrize("workload", LENGTHS.values(), ids=LENGTHS)
def test_30_cores_get_30_percent_beside_a_busy_neighbor(machine, share, neighbor, workload):
    progress, other = machine.run((share(30), workload), (neighbor, busy()), **REAL_LAUNCHES)

    assert progress.percent() == between(27, 33)
    assert other.percent() >= 65


@pytest.mark.parametrize("count", [0, 1, 3])
def test_20_cores_get_at_least_20_percent_beside_neighbors_that_the_samples_hide(machine, share, neighbor, count):
    progress, *_ = machine.run((share(20), Workload(end_s=60)), *[(neighbor, busy(end_s=60))] * count, **HIDDEN_NEIGHBORS)

    assert progress.percent() == between(19, 28)


@pytest.mark.parametrize(
    ("cores", "workload", "count", "highest"),
    [
        (20, Workload(), 0, 21),
        (20, Workload(), 1, 42),
        (20, Workload(), 3, 25),
        (45, Workload(), 1, 50),
        (10, LENGTHS["20us"], 1, 22),
        (10, LENGTHS["100ms"], 1, 22),
        (20, Workload(kernel_us=100_000, kernels=50), 1, 42),
    ],
    ids=["alone", "one", "three", "nearly-half", "20us", "100ms", "deep-queue"],
)
def test_a_share_gets_its_cores_if_nvml_gives_it_the_neighbors_samples(machine, share, neighbor, cores, workload, count, highest):
    jobs = (share(cores), replace(workload, end_s=45)), *[(neighbor, busy(end_s=45))] * count

    progress, *_ = machine.run(*jobs, **FOREIGN_SAMPLES, **REAL_LAUNCHES)

    assert progress.percent() == between(cores * 0.9, highest)


def test_the_limit_is_exact_again_when_the_neighbor_whose_samples_it_got_has_left(machine, share, neighbor):
    progress, _ = machine.run((share(30), Workload(end_s=45)), (neighbor, busy(end_s=15)), **FOREIGN_SAMPLES)

    assert progress.percent(from_s=25) == between(27, 33)


def test_a_small_share_is_not_charged_for_the_samples_of_a_light_neighbor(machine, share, neighbor):
    light = Workload(kernel_us=8000, kernels=1, idle_us=92_000)

    progress, _ = machine.run((share(5), Workload()), (neighbor, light), **FOREIGN_SAMPLES)

    assert progress.percent() == between(4.5, 5.5)


@pytest.mark.parametrize(
    ("length", "cores", "burst_s", "rest_s"),
    [("1ms", 30, 1, 7), ("1ms", 0, 0.1, 1), ("100ms", 0, 2, 2)],
    ids=["rare", "short", "long"],
)
def test_30_cores_get_30_percent_beside_a_bursty_neighbor(machine, share, length, cores, burst_s, rest_s):
    progress, _ = machine.run((share(30), replace(LENGTHS[length], end_s=50)), (share(cores), bursts(burst_s, rest_s)))

    assert progress.percent(from_s=10) == between(27, 33)


@pytest.mark.parametrize(
    ("gpus", "workload"),
    [
        ((0,), ALTERNATING),
        ((0,), replace(ALTERNATING, kernel_us=30_000, other_us=1000, kernels=100)),
        ((0, 1), ALTERNATING),
        ((0, 1), Workload(kernel_us=20_000, has_new_grids=True)),
    ],
    ids=["20us-and-100ms", "deep-queue", "two-gpus", "new-grids-on-two-gpus"],
)
def test_work_that_looks_like_waiting_for_a_peer_is_limited(machine, share, gpus, workload):
    (progress,) = machine.run((share(30, gpus=gpus), replace(workload, end_s=60)))

    assert progress.percent(from_s=20) == between(27, 33)


@pytest.mark.parametrize(("copy_ms", "kernel_us", "percent"), [(20, 1000, 30), (90, 1000, 10)], ids=["limited", "below-cores"])
def test_a_graph_is_not_charged_for_its_copies(machine, share, copy_ms, kernel_us, percent):
    workload = Workload(kernel_us=kernel_us, in_graph=True, has_copy=True)

    (progress,) = machine.run((share(30), workload), VGPU_MOCK_COPY_NS=str(copy_ms * 1_000_000))

    assert progress.percent() == pytest.approx(percent, rel=0.1)


def test_a_recorded_process_without_the_library_counts_as_a_neighbor(machine, share, neighbor):
    _, progress = machine.run((neighbor, busy()), (share(30), Workload(records_earlier_pids=True)))

    assert progress.percent() == between(27, 33)


def test_the_limit_holds_when_a_neighbor_comes_and_goes(machine, share, neighbor):
    progress, _ = machine.run((share(30), Workload(end_s=90)), (neighbor, busy(start_s=30, end_s=60)))

    assert [progress.percent(start_s, start_s + 20) for start_s in (10, 35, 70)] == [between(27, 33)] * 3


@pytest.mark.parametrize("workload", LENGTHS.values(), ids=LENGTHS)
def test_two_busy_shares_of_50_get_half_each(machine, share, workload):
    both = machine.run(*[(share(50), replace(workload, start_s=start_s, end_s=20)) for start_s in (0, 0.3)])

    assert [progress.percent() for progress in both] == [between(45, 55)] * 2


def test_a_containers_processes_share_one_limit(machine, share):
    container = share(30)

    processes = machine.run(*[(container, Workload())] * 4)

    assert sum(progress.percent() for progress in processes) == between(27, 35)  # NVML rounds each one's down
    assert min(progress.percent() for progress in processes) >= 5


def test_each_gpu_has_a_limit_of_its_own(machine, new_container):
    container = new_container()
    container.set_limits({gpu: container.slot(gpu=gpu, cores=cores) for gpu, cores in enumerate((20, 60, 0))})

    processes = machine.run(*[(container, Workload(gpu=gpu, end_s=15)) for gpu in range(3)])

    assert [round(progress.percent()) for progress in processes] == [20, 60, 100]


@pytest.mark.parametrize(("unsupported", "highest"), [([], 40), ([OLD_QUERY, NEW_QUERY], 60)], ids=["nvml", "no-samples"])
@pytest.mark.parametrize(
    ("processes", "workload"),
    [(1, Workload(streams=8, end_s=12)), (3, Workload(streams=3, end_s=20))],
    ids=["streams", "processes-and-streams"],
)
def test_overlapping_work_is_charged_once(machine, driver, share, unsupported, highest, processes, workload):
    driver.update(unsupported=unsupported)

    results = machine.run(*[(share(30), workload)] * processes)

    assert sum(progress.percent() for progress in results) == between(27, highest)


@pytest.mark.parametrize(
    ("cores", "workload"),
    [
        (30, Workload(kernel_us=100_000, kernels=1, streams=8)),
        (1, Workload(kernels=3, streams=16, end_s=60)),
        (1, Workload(kernel_us=100_000, kernels=1, streams=8, end_s=100)),
    ],
    ids=["long-kernels", "one-core", "both"],
)
def test_pauses_do_not_stop_streams_from_overlapping(machine, share, cores, workload):
    (progress,) = machine.run((share(cores), workload))

    assert progress.percent() == between(cores * 0.8, cores * 3)


def test_streams_still_count_as_overlapping_after_a_long_rest(machine, share):
    workload = Workload(kernel_us=10_000, kernels=2, streams=16, idle_us=8e6, steps=5)

    (progress,) = machine.run((share(20), workload))

    assert progress.slowdown == between(1, 1.1)


def test_tiny_kernels_below_the_limit_are_not_slowed_down(machine, share):
    # A step takes 60 microseconds, of which the GPU works for 5, and the events measure 28.
    workload = Workload(kernel_us=5, kernels=1, idle_us=35, end_s=5)

    (progress,) = machine.run((share(15), workload), VGPU_MOCK_LAUNCH_NS="20000")

    assert progress.percent(from_s=2) >= 7.8


def test_the_limit_holds_if_no_sample_has_a_pid_of_the_container(machine, container):
    container.set_limits({0: container.slot(cores=30)}, mode=HOST_PIDS)

    (progress,) = machine.run((container, Workload()), VGPU_MOCK_PID_OFFSET="5000000")

    assert progress.percent() == between(29, 31)


@pytest.mark.parametrize(
    "workload", [Workload(), LENGTHS["100ms"], Workload(kernel_us=15_000, other_us=5000)], ids=["1ms", "100ms", "mixed"]
)
def test_blocking_launches_are_limited(machine, share, workload):
    (progress,) = machine.run((share(30), workload), CUDA_LAUNCH_BLOCKING="1")

    assert progress.percent() == between(27, 33)


def test_signals_neither_shorten_nor_extend_a_pause(machine, share):
    (progress,) = machine.run((share(30), Workload(end_s=10)), VIRTUAL_SIGNAL_NS="1000000")

    assert progress.percent() == between(29, 31)


def test_a_first_launch_is_not_charged_for_loading_its_module(machine, share):
    (progress,) = machine.run((share(10), Workload(kernels=1, steps=10)), VGPU_MOCK_LOAD_NS="3000000000")

    assert round(progress.ends_s[-1], 2) == 3.01


def test_no_pause_is_longer_than_four_seconds(machine, share):
    (progress,) = machine.run((share(10), Workload(kernel_us=1_000_000, kernels=1, end_s=60)))

    assert progress.longest_step_s <= 5
    assert round(progress.percent(from_s=15)) == 26


STEP = Workload(kernel_us=1000, kernels=5, ranks=2, steps=600)
COLLECTIVES = {
    "nccl": replace(STEP, collective="ncclDevKernel_AllReduce"),
    "unknown-name": STEP,
    "graph": replace(STEP, in_graph=True),
    "queued-graphs": replace(STEP, in_graph=True, queued=20, steps=30),
    "long-graphs": replace(STEP, in_graph=True, kernel_us=20_000, steps=60),
    "streams": replace(STEP, streams=4, collective="ncclDevKernel_AllReduce"),
    "after-events": replace(STEP, in_graph=True, queued=20, steps=30, records_event=True),
    "short": replace(STEP, kernel_us=200, steps=3000),
}


@pytest.mark.parametrize("cores", [10, 50])
@pytest.mark.parametrize("workload", COLLECTIVES.values(), ids=COLLECTIVES)
def test_ranks_that_wait_for_each_other_get_their_percentage(machine, share, workload, cores):
    container = share(cores, gpus=(0, 1))

    first, _ = machine.run((container, workload), (container, replace(workload, gpu=1, start_s=0.1)))

    assert first.percent(from_s=0) == between(cores * 0.6, cores * 1.2)


@pytest.mark.parametrize("workload", COLLECTIVES.values(), ids=COLLECTIVES)
@pytest.mark.parametrize(("lower", "higher"), [(20, 30), (55, 55)])
def test_ranks_in_separate_containers_get_the_lower_percentage(machine, share, workload, lower, higher):
    first, _ = machine.run((share(lower), workload), (share(higher, gpus=(1,)), replace(workload, gpu=1, start_s=0.13)))

    assert first.percent(from_s=0) == between(lower * 0.6, lower * 1.2)


@pytest.mark.parametrize("workload", [STEP, replace(STEP, in_graph=True, updates_graph=True)], ids=["kernels", "updated-graph"])
def test_ranks_with_few_cores_are_not_charged_for_waiting_at_every_step(machine, share, workload):
    workload = replace(workload, steps=300)

    first, _ = machine.run((share(2), workload), (share(3, gpus=(1,)), replace(workload, gpu=1, start_s=0.13)))

    assert first.percent(from_s=0) == between(1.2, 2.4)


def test_ranks_with_several_streams_get_half_of_a_single_core(machine, share):
    container, workload = share(1, gpus=(0, 1)), replace(STEP, streams=6, steps=300)

    first, _ = machine.run((container, workload), (container, replace(workload, gpu=1, start_s=0.013)))

    assert first.percent(from_s=0) == between(0.5, 1.2)


@pytest.mark.parametrize(
    ("cores", "late_s"), [(2, 0.001), (2, 0.7), (5, 3)], ids=["untimed-wait", "first-wait", "long-first-wait"]
)
def test_a_wait_does_not_make_a_ranks_streams_seem_to_take_turns(machine, share, cores, late_s):
    workload = replace(STEP, kernel_us=4000, streams=4, steps=cores * 30)

    first, _ = machine.run((share(cores), workload), (share(cores + 1, gpus=(1,)), replace(workload, gpu=1, start_s=late_s)))

    assert first.percent(from_s=0) == between(cores * 0.6, cores * 1.2)


@pytest.mark.parametrize("streams", [8, 16])
def test_ranks_with_many_streams_get_a_single_core_despite_long_waits(machine, share, streams):
    workload = replace(STEP, kernel_us=10_000, kernels=2, streams=streams, steps=50)

    first, _ = machine.run((share(1), workload), (share(2, gpus=(1,)), replace(workload, gpu=1, start_s=0.001)))

    assert first.percent(from_s=0) == between(0.6, 1.2)


@pytest.mark.parametrize(("cores", "kernel_us", "kernels"), [(3, 10_000, 2), (5, 1000, 5)], ids=["20ms", "5ms"])
def test_an_early_wait_does_not_slow_down_ranks_with_many_streams(machine, share, cores, kernel_us, kernels):
    workload = replace(STEP, kernel_us=kernel_us, kernels=kernels, streams=16, steps=60)

    first, _ = machine.run((share(cores), workload), (share(5, gpus=(1,)), replace(workload, gpu=1, start_s=0.001)))

    assert first.percent(from_s=0) == between(cores * 0.6, cores * 1.2)


@pytest.mark.parametrize("name", ["graph", "long-graphs"])
def test_eight_ranks_with_collectives_in_graphs_get_their_percentage(machine, share, name):
    container, workload = share(30, gpus=range(8)), replace(COLLECTIVES[name], ranks=8)

    first, *_ = machine.run(*[(container, replace(workload, gpu=gpu, start_s=gpu / 50)) for gpu in range(8)])

    assert first.percent(from_s=0) == between(18, 36)


@pytest.mark.parametrize("unsupported", [[], [OLD_QUERY], ["nvmlDeviceGetSamples"]], ids=["hopper", "blackwell", "no-total"])
def test_balance_uses_an_idle_gpu_and_yields_to_a_neighbor(machine, driver, share, neighbor, unsupported):
    driver.update(unsupported=unsupported)

    progress, other = machine.run((share(20, ceiling=100), Workload(end_s=55)), (neighbor, busy(start_s=10, end_s=40)))

    assert progress.percent(0, 10) >= 99
    assert progress.percent(13, 40) == between(17, 24)
    assert other.percent(13, 40) >= 76
    assert progress.percent(48, 55) >= 99


def test_balance_yields_to_a_neighbor_that_the_samples_hide(machine, share, neighbor):
    jobs = (share(20, ceiling=100), Workload(end_s=55)), (neighbor, busy(start_s=10, end_s=40))

    progress, _ = machine.run(*jobs, **HIDDEN_NEIGHBORS)

    assert progress.percent(0, 10) >= 99
    assert progress.percent(13, 40) == between(19, 33)
    assert progress.percent(48, 55) >= 99


def test_balance_takes_what_a_limited_neighbor_leaves(machine, share):
    progress, other = machine.run((share(10, ceiling=100), Workload(end_s=80)), (share(30), Workload(end_s=80)))

    assert progress.percent(from_s=10) == between(50, 65)
    assert other.percent(from_s=10) == between(27, 33)


@pytest.mark.parametrize(("burst_s", "rest_s"), [(0.1, 1), (0.5, 4.5), (1.5, 13.5)])
def test_balance_does_not_delay_bursts_that_stay_within_cores(machine, share, burst_s, rest_s):
    steady = Workload(kernel_us=10_000, kernels=2, end_s=55)

    progress, bursty = machine.run((share(10, ceiling=100), steady), (share(10, ceiling=100), bursts(burst_s, rest_s)))

    assert bursty.slowdown <= 2.05  # two processes without a limit get half of the GPU each
    assert progress.percent(from_s=10) >= 70


def test_balance_falls_back_to_cores_without_samples(machine, driver, share):
    driver.update(unsupported=[OLD_QUERY, NEW_QUERY])

    (progress,) = machine.run((share(20, ceiling=100), Workload(end_s=15)))

    assert round(progress.percent()) == 20


LAYERS = Workload(kernel_us=200, kernels=4, queued=32, ranks=2, steps=200)


@pytest.mark.parametrize("cores", [(30, 30), (20, 30)])
@pytest.mark.parametrize(
    "workload",
    [
        replace(LAYERS, delay_one_in=50),
        replace(LAYERS, delay_one_in=2000),
        replace(STEP, queued=100, steps=30),
        replace(STEP, queued=1000, steps=3),
    ],
    ids=["many-delays", "rare-delays", "long-steps", "never-synchronized"],
)
def test_ranks_pause_at_the_same_launch_of_a_step_with_many_collectives(machine, share, workload, cores):
    first, _ = machine.run((share(cores[0]), workload), (share(cores[1], gpus=(1,)), replace(workload, gpu=1, start_s=0.13)))

    assert first.percent(from_s=0) == between(cores[0] * 0.8, cores[0] * 1.2)


@pytest.mark.parametrize(
    ("workload", "launch_ns"),
    [(Workload(kernel_us=15, kernels=1000, end_s=20), "18000"), (Workload(kernel_us=80, kernels=300, delay_one_in=4), "0")],
    ids=["slow-launches", "delays"],
)
def test_a_collective_of_nccl_does_not_free_kernels_that_wait_for_the_host(machine, share, workload, launch_ns):
    workload = replace(workload, ranks=1, collective="ncclDevKernel_AllReduce")

    (progress,) = machine.run((share(30), workload), VGPU_MOCK_LAUNCH_NS=launch_ns)

    assert progress.percent(from_s=10) == between(27, 33)


def test_copies_between_short_kernels_are_not_charged_beside_a_busy_neighbor(machine, share, neighbor):
    workload = Workload(kernel_us=100, kernels=3, queued=8, has_copy=True, idle_us=5000)

    progress, _ = machine.run((share(10), workload), (neighbor, busy()), VGPU_MOCK_COPY_NS="10000000")

    assert progress.percent() >= 2.4  # as without a limit


@pytest.mark.parametrize("quirk", [{}, FOREIGN_SAMPLES], ids=["own-samples", "foreign-samples"])
@pytest.mark.parametrize("count", [1, 3])
def test_a_light_server_does_not_stall_when_busy_neighbors_come(machine, share, neighbor, count, quirk):
    server = Workload(kernel_us=1000, kernels=40, idle_us=260_000)

    progress, *_ = machine.run((share(30), server), *[(neighbor, busy(start_s=10))] * count, **quirk)

    assert progress.longest_step_s <= 0.26 + 0.043 * (1 + count)


@pytest.mark.parametrize("start_s", [0.5, 0.77])
def test_two_shares_that_pause_at_the_same_time_get_half_each(machine, share, start_s):
    """Neither then sees the other at work while it is idle itself."""
    both = machine.run(*[(share(50), Workload(kernels=500, start_s=start_s * turn, end_s=47)) for turn in (1, 2)])

    assert [progress.percent(from_s=15) for progress in both] == [between(45, 55)] * 2
