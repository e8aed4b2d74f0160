"""The stand-in library's compute limit, in virtual time."""

import pytest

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

    assert share.run(BUSY) == [ceiling] * 4


def test_per_thread_launches_are_throttled(share):
    share.set_limits(cores_percent=30, ceiling_percent=30)

    assert share.run("\n    flags = 2" + BUSY) == [30, 30, 30, 30]
