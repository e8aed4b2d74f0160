"""The scheduler's decisions → the curve of a replay and its figures. Pure.

Demand is the GPUs that all pods so far have requested, whether they were scheduled or not. Demand and allocation are in percent
of the cluster's GPUs.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from itertools import pairwise

from vgpu_placement.trace import GPUS_PER_NODE


@dataclass(frozen=True, slots=True, kw_only=True)
class Decision:
    """Where the scheduler put a pod. `node` is None if the pod was unschedulable."""

    gpu_percent: int
    node: str | None


@dataclass(frozen=True, slots=True, kw_only=True)
class Point:
    """The cluster after one decision. An 8-GPU pod fits only on a node without GPU pods: one of the `empty_nodes`."""

    demand_percent: float
    allocated_percent: float
    empty_nodes: int


def curve(decisions: Iterable[Decision], *, nodes: int) -> list[Point]:
    """The empty cluster, and then one point for each decision. No pod terminates."""
    gpus = nodes * GPUS_PER_NODE
    points = [Point(demand_percent=0, allocated_percent=0, empty_nodes=nodes)]
    requested = allocated = 0
    used: set[str] = set()
    for decision in decisions:
        requested += decision.gpu_percent
        if decision.node is not None:
            allocated += decision.gpu_percent
            used.add(decision.node)
        points.append(Point(demand_percent=requested / gpus, allocated_percent=allocated / gpus, empty_nodes=nodes - len(used)))
    return points


def allocated_at(points: Iterable[Point], demand_percent: float) -> float:
    """The allocation at this demand, which the curve must reach. A pod that crosses it counts in proportion."""
    before, after = next((before, after) for before, after in pairwise(points) if after.demand_percent >= demand_percent)
    part = (demand_percent - before.demand_percent) / (after.demand_percent - before.demand_percent)
    return before.allocated_percent + part * (after.allocated_percent - before.allocated_percent)


def room_until(points: list[Point]) -> float:
    """The demand from which an 8-GPU pod fits on no node; the last demand if it always fits."""
    return next((point for point in points if not point.empty_nodes), points[-1]).demand_percent
