"""Measures what the one-node installation costs at rest, beside NVIDIA's device plugin.

A baseline runs at the same time as this tree, in its own cluster, so other load affects both alike. NVIDIA's plugin follows. It
takes about 20 minutes, and needs root and the same as `make test-cluster`. benchmarks/README.md has the method.
"""

import argparse
import signal
import sys
import time
from collections.abc import Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, redirect_stdout
from dataclasses import dataclass
from pathlib import Path

import image_sizes

from vgpu_benchmark import samples, targets
from vgpu_benchmark.idle import IdleNode, Queries, Usage
from vgpu_simulator.containerd.daemon import find_containerds
from vgpu_testkit.cluster.one_node.node import running_node
from vgpu_testkit.used_machine.scene import UsedMachine

_ROOT = Path(__file__).resolve().parents[1]
_NATIVE = _ROOT / "build/native"
_IMAGES = tuple(f"vgpu-{name}:" for name in ("dra-plugin", "kubectl", "monitor", "nri-plugin", "registry", "webhook"))
_THIS_TREE = "This tree"
_TARGET_QUERIES_PER_MINUTE = 60


@dataclass(frozen=True, slots=True, kw_only=True)
class Periods:
    """How long a node settles before each measurement, and how long the measurements take."""

    settle_s: float
    queries_s: float
    usage_s: float

    def at_most(self, seconds: float) -> Periods:
        return Periods(
            settle_s=min(self.settle_s, seconds), queries_s=min(self.queries_s, seconds), usage_s=min(self.usage_s, seconds)
        )


# Multiples of the longest timers: a minute for an unused GPU, and five for the disk check.
_OUR_PERIODS = Periods(settle_s=65, queries_s=180, usage_s=300)
_NVIDIA_PERIODS = Periods(settle_s=5, queries_s=60, usage_s=60)


@dataclass(frozen=True, slots=True, kw_only=True)
class Cost:
    """The queries are those without a share. The rest is with three."""

    queries: Queries
    usage: dict[str, Usage]

    def total(self, field: str) -> float:
        return float(sum(getattr(usage, field) for usage in self.usage.values()))


def main() -> None:
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # the clusters are stopped then too
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("baseline", nargs="?", type=Path, help="a checkout of another commit, after `make image-archives`")
    parser.add_argument("--seconds", type=int, default=300, help="the longest period (default: %(default)s)")
    parser.add_argument("--starts", type=int, default=12, help="how many pods are timed (default: %(default)s)")
    options = parser.parse_args()
    if min(options.seconds, options.starts) < 1:
        parser.error("--seconds and --starts must be at least 1")
    checkouts = {_THIS_TREE: _ROOT}
    if options.baseline:
        checkouts["Baseline"] = options.baseline.resolve()
    layers_mb = [_layers_mb(checkout) for checkout in checkouts.values()]
    with redirect_stdout(sys.stderr):  # the installation's transcript, and the progress
        costs, starts_s = _measure_driver(checkouts, _OUR_PERIODS.at_most(options.seconds), starts=options.starts)
        plugin = _measure_nvidia_plugin(_NVIDIA_PERIODS.at_most(options.seconds))
    _print_totals(costs | {"NVIDIA's plugin": plugin}, layers_mb, starts_s)
    _print_containers(costs)
    print(targets.at_most("the NVML queries a minute", costs[_THIS_TREE].queries.per_minute, target=_TARGET_QUERIES_PER_MINUTE))


def _layers_mb(checkout: Path) -> float:
    images = [layers for name, layers in image_sizes.read_layers(checkout).items() if name.startswith(_IMAGES)]
    return sum({layer: size for layers in images for layer, size in layers.items()}.values()) / 1e6


def _measure_driver(checkouts: Mapping[str, Path], periods: Periods, *, starts: int) -> tuple[dict[str, Cost], list[float]]:
    """Returns each checkout's cost, and the median start time of its pods."""
    with ThreadPoolExecutor() as threads, ExitStack() as stack:
        nodes = [_start_node(stack) for _ in checkouts]
        for node, checkout in zip(nodes, checkouts.values(), strict=True):
            node.install_driver(images=checkout / image_sizes.ARCHIVE, chart=checkout / "deploy/helm/vgpu")
        costs = dict(zip(checkouts, threads.map(lambda node: _measure(node, periods), nodes), strict=True))
        _print_containers(costs)  # as progress
        starts_s: dict[IdleNode, list[float]] = {node: [] for node in nodes}
        for node in nodes * starts:
            starts_s[node].append(node.start_pod("timed"))
            node.delete_pod("timed")
    return costs, [samples.p50(times_s) for times_s in starts_s.values()]


def _measure_nvidia_plugin(periods: Periods) -> Cost:
    with ExitStack() as stack:
        node = _start_node(stack)
        node.install_nvidia_plugin()
        return _measure(node, periods)


def _start_node(stack: ExitStack) -> IdleNode:
    return IdleNode(stack.enter_context(running_node(find_containerds()["2"], _NATIVE, UsedMachine())))


def _measure(node: IdleNode, periods: Periods) -> Cost:
    time.sleep(periods.settle_s)
    queries = node.count_queries(periods.queries_s)
    print(queries, flush=True)
    for name in ("llm", "photos", "media"):
        node.start_pod(name)
    time.sleep(periods.settle_s)
    return Cost(queries=queries, usage=node.measure_usage(periods.usage_s))


def _print_totals(costs: Mapping[str, Cost], layers_mb: Iterable[float], starts_s: Iterable[float]) -> None:
    """Prints a column for each product. The last, NVIDIA's plugin, has no layers and no start time."""
    rows: dict[str, Iterable[float | None]] = {
        "NVML queries a minute": [cost.queries.per_minute for cost in costs.values()],
        "Shortest pause, s": [cost.queries.pause_s for cost in costs.values()],
        "CPU time, s an hour": [cost.total("cpu_s_per_hour") for cost in costs.values()],
        "PSS, MiB": [cost.total("pss_mib") for cost in costs.values()],
        "Written, MB a day": [cost.total("written_mb_per_day") for cost in costs.values()],
        "Distinct layers, MB": [*layers_mb, None],
        "A pod's start, ms": [*(1000 * start_s for start_s in starts_s), None],
    }
    print(f"| | {' | '.join(costs)} |\n|---{'|---' * len(costs)}|")
    for title, values in rows.items():
        cells = ("" if value is None else f"{value:.1f}" for value in values)
        print(f"| {title} | {' | '.join(cells)} |")
    print()


def _print_containers(costs: Mapping[str, Cost]) -> None:
    for title, cost in costs.items():
        print(f"| {title}: container | CPU time, s an hour | PSS, MiB |\n|---|---|---|")
        for name, usage in sorted(cost.usage.items()):
            print(f"| {name} | {usage.cpu_s_per_hour:.1f} | {usage.pss_mib:.0f} |")
        print()


if __name__ == "__main__":
    main()
