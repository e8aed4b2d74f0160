"""The stand-in library's compute limit, in virtual time."""

import pytest

from vgpu_testkit.node.compute_timeline import OWN_PIDS, timeline

# The percentage of time in which kernels of 10 ms run, once the throttle's credit is spent.
BUSY = """
    start()
    spin = Spin(5_000_000)
    graphs = [capture(spin.launch) for _ in range(257)]
    def busy(work):
        milliseconds(work, 20)
        return round(200 * 10 / milliseconds(work, 200) * 100)
    [busy(spin.launch), busy(spin.launch_ex), *(busy(lambda: call("cuGraphLaunch", graph, 0)) for graph in graphs[255:])]
"""


@pytest.mark.parametrize(
    ("defects", "expected"),
    [
        ((), [30, 30, 30, 30]),
        (("compute-loose",), [72, 72, 72, 72]),
        (("compute-ex-unlimited",), [30, 100, 30, 30]),
        (("compute-graphs-after-256",), [30, 30, 30, 100]),
    ],
)
def test_launches_are_throttled_to_the_limit_unless_defective(share, defects, expected):
    share.set_limits(cores_percent=30, ceiling_percent=30)

    assert share.run(BUSY, *defects) == expected


@pytest.mark.parametrize("ceiling", [60, 100])
def test_share_on_an_idle_gpu_reaches_its_ceiling(share, ceiling):
    share.set_limits(cores_percent=30, ceiling_percent=ceiling)

    assert share.run(timeline(share.node, (2, []), (2, [])))[1:] == [ceiling]


def test_neighbor_resets_balance_to_its_cores_until_it_stops(share):
    share.set_limits(mode=OWN_PIDS, cores_percent=10, ceiling_percent=100)

    steps = ((2, []), (2, []), (2, [5]), (1.5, [5]), (2, []), (2, []))

    assert share.run(timeline(share.node, *steps))[1::2] == [100, 10, 100]


@pytest.mark.parametrize(("cores", "expected"), [(5, [15, 25]), (10, [20, 30]), (20, [40, 60])])
def test_balance_climbs_by_a_tenth_of_its_cores_every_three_seconds_beside_a_neighbor(share, cores, expected):
    share.set_limits(mode=OWN_PIDS, cores_percent=cores, ceiling_percent=100)

    assert share.run(timeline(share.node, (31, [5]), (1.5, [5]), (28.5, [5]), (1.5, [5])))[1::2] == expected


def test_balance_stops_climbing_on_a_busy_gpu_and_starts_again_with_each_new_neighbor(share):
    share.set_limits(mode=OWN_PIDS, cores_percent=10, ceiling_percent=100)

    steps = ((40, [80]), (2, [80]), (1, [80, 1]), (1.5, [80, 1]))

    assert share.run(timeline(share.node, *steps))[1::2] == [15, 10]


def test_per_thread_launches_are_throttled(share):
    share.set_limits(cores_percent=30, ceiling_percent=30)

    assert share.run("\n    flags = 2" + BUSY) == [30, 30, 30, 30]
