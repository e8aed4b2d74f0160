"""The placement benchmark turns the scheduler's decisions into figures, and compares them with the targets."""

from vgpu_placement.figures import Decision, Point, allocated_at, curve, room_until
from vgpu_placement.report import Measured, Results, table
from vgpu_placement.scenarios import Replay, Throughput
from vgpu_placement.trace import DEFAULT_NODE


def _curve(*decisions: tuple[int, str | None]) -> list[Point]:
    return curve((Decision(gpu_percent=gpu_percent, node=node) for gpu_percent, node in decisions), nodes=2)


def _replay(allocated_percent: float, room_until_percent: float) -> Replay:
    return Replay(seed=0, allocated_percent=allocated_percent, room_until_percent=room_until_percent, points=())


def _rows(off: Measured, on: Measured, *, nodes: int = 32) -> list[list[str]]:
    results = Results(trace="", kubernetes="", machine_cpus=2, node=DEFAULT_NODE, nodes=nodes, large_nodes=1000, off=off, on=on)
    return [[cell.strip() for cell in line.split("|")[2:-1]] for line in table(results).splitlines()[2:]]


def test_unschedulable_pod_counts_as_demand_only() -> None:
    assert _curve((400, "a"), (800, None))[1:] == [
        Point(demand_percent=25, allocated_percent=25, empty_nodes=1),
        Point(demand_percent=75, allocated_percent=25, empty_nodes=1),
    ]


def test_pod_that_crosses_full_demand_counts_in_proportion() -> None:
    assert allocated_at(_curve((800, "a"), (400, None), (800, "b")), 100) == 75


def test_room_ends_with_the_first_share_on_the_last_empty_node() -> None:
    assert room_until(_curve((100, "a"), (50, "a"), (50, "b"), (400, "b"))) == 12.5


def test_room_lasts_to_the_end_if_a_node_stays_empty() -> None:
    assert room_until(_curve((800, "a"), (800, None))) == 100


def test_table_compares_the_mean_of_the_seeds_with_the_target() -> None:
    off = Measured(burst=[_replay(91, 10), _replay(92, 12)])
    on = Measured(burst=[_replay(93, 88), _replay(96, 92)])

    assert _rows(off, on) == [
        ["91.5 % (91.0 to 92.0)", "94.5 % (93.0 to 96.0)", "95 %", "MISSED by 0.5 points"],
        ["11.0 % (10.0 to 12.0)", "90.0 % (88.0 to 92.0)", "90 %", "met"],
    ]


def test_table_wants_few_nodes_and_many_pods_a_second() -> None:
    off = Measured(replica_nodes=32, throughput=Throughput(pods_per_s=2, scheduler_cpu_ms_per_pod=800))
    on = Measured(replica_nodes=5, throughput=Throughput(pods_per_s=9, scheduler_cpu_ms_per_pod=160))

    assert _rows(off, on) == [
        ["32", "5", "2", "MISSED by 3 nodes"],
        ["2.0", "9.0 (4.5 ×)", "4 ×", "met"],
        ["800 ms", "160 ms (5.0 × less)", "", ""],
    ]


def test_table_has_no_verdict_for_another_cluster_size() -> None:
    assert _rows(Measured(replica_nodes=2), Measured(replica_nodes=2), nodes=2) == [["2", "2", "2", "no target at this size"]]
