"""Compares the scheduler's CPU time for the same shares in two control planes that run side by side."""

import argparse
import signal
import sys
from collections.abc import Iterable, Sequence

from vgpu_benchmark.samples import cpu_ms
from vgpu_placement.control_plane import ControlPlane
from vgpu_placement.scheduling import Scheduling
from vgpu_placement.trace import Pod, Size
from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.programs import DEFAULT_RELEASE, Programs, find_programs

SHARE = Pod(gpu_percent=30, size=Size(cpu_milli=1000, memory_mib=4096))
_PODS_PER_ROUND = 10


class TimedCluster:
    """A control plane whose scheduler is timed. `placed` is the number of pods that `place` has created."""

    def __init__(self, plane: ControlPlane, scheduler: Scheduling) -> None:
        self.plane, self.scheduler = plane, scheduler
        self.placed = 0

    def place(self, pod: Pod, copies: int) -> float:
        """Schedules copies of the pod, and returns the scheduler's CPU time in milliseconds."""
        names = [f"share-{self.placed + number}" for number in range(copies)]
        self.placed += copies
        before_ms = cpu_ms(self.plane.pid("kube-scheduler"))
        check_scheduled(self.scheduler.place(dict.fromkeys(names, pod)))
        return cpu_ms(self.plane.pid("kube-scheduler")) - before_ms

    def warm_up(self) -> None:
        """Fills the scheduler's caches."""
        self.place(SHARE, _PODS_PER_ROUND)


def start(parser: argparse.ArgumentParser, *, least_nodes: int) -> tuple[argparse.Namespace, Programs]:
    """Parses the command line with `--nodes` and `--release` added, and makes SIGTERM stop the clusters."""
    expected = f"a multiple of 10, from {least_nodes}"
    parser.add_argument("--nodes", type=int, default=50, help=f"{expected} (default: %(default)s)")
    parser.add_argument("--release", default=DEFAULT_RELEASE, help="Kubernetes release (default: %(default)s)")
    options = parser.parse_args()
    if options.nodes < least_nodes or options.nodes % 10:
        parser.error(f"--nodes is {options.nodes}; expected {expected}")
    if (programs := find_programs().get(options.release)) is None:
        parser.error(f"Kubernetes {options.release} is not built: run make cluster K8S={options.release}")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    return options, programs


def compare(name: str, clusters: Sequence[TimedCluster], pod: Pod = SHARE, *, pods: int) -> float:
    """Places `SHARE` in the first cluster and `pod` in the second, prints a table row, and returns the ratio of the times.

    The rounds alternate, so that other load on the machine affects both alike.
    """
    baseline, changed = clusters
    rounds = [
        (baseline.place(SHARE, _PODS_PER_ROUND), changed.place(pod, _PODS_PER_ROUND)) for _ in range(pods // _PODS_PER_ROUND)
    ]
    baseline_ms, changed_ms = (sum(times_ms) / pods for times_ms in zip(*rounds, strict=True))
    print(f"| {name} | {baseline_ms:.1f} ms | {changed_ms:.1f} ms | {changed_ms / baseline_ms:.2f} |", flush=True)
    return float(changed_ms / baseline_ms)


def check_scheduled(pods: Iterable[Object]) -> None:
    """Exits with 1 if a pod has no node."""
    if pending := [pod["metadata"]["name"] for pod in pods if "nodeName" not in pod["spec"]]:
        sys.exit(f"error: pod {pending[0]} is unschedulable, so the figure would be wrong")


def check_target(ratios: Sequence[float], target: float) -> None:
    """Exits with 1 if a ratio exceeds the performance target."""
    if max(ratios) > target:
        sys.exit(f"error: the ratio {max(ratios):.2f} exceeds the performance target of {target}")
