"""Measures what the one-node installation costs at rest, beside an earlier commit and NVIDIA's device plugin.

The two commits run at the same time, each in its own cluster, so other load affects both alike. NVIDIA's plugin follows. It
takes about 20 minutes, and needs root and the same as `make test-cluster`. docs/dev/benchmarks.md has the method.
"""

from __future__ import annotations

import argparse
import signal
import sys
import time
from collections.abc import Sequence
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
_STARTS = 12
_START_NOISE = 0.05


@dataclass(frozen=True, slots=True, kw_only=True)
class Periods:
    """How long a node settles before each measurement, and how long the measurements take."""

    settle_s: float
    queries_s: float
    usage_s: float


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
    parser.add_argument("baseline", type=Path, help="a checkout of the earlier commit, after `make image-archives`")
    checkouts = (parser.parse_args().baseline.resolve(), _ROOT)
    layers_mb = [_layers_mb(checkout) for checkout in checkouts]
    with redirect_stdout(sys.stderr):  # the installation's transcript, and the progress
        costs, starts_s = _measure_driver(checkouts)
        costs.append(_measure_nvidia_plugin())
    _print_totals(costs, layers_mb, starts_s)
    _print_containers(*costs[:2])


def _layers_mb(checkout: Path) -> float:
    images = [layers for name, layers in image_sizes.read_layers(checkout).items() if name.startswith(_IMAGES)]
    return sum({layer: size for layers in images for layer, size in layers.items()}.values()) / 1e6


def _measure_driver(checkouts: Sequence[Path]) -> tuple[list[Cost], list[list[float]]]:
    """Returns each checkout's cost, and the start times of its pods."""
    with ThreadPoolExecutor() as threads, ExitStack() as stack:
        nodes = [_start_node(stack) for _ in checkouts]
        for node, checkout in zip(nodes, checkouts, strict=True):
            node.install_driver(images=checkout / image_sizes.ARCHIVE, chart=checkout / "deploy/helm/vgpu", native=_NATIVE)
        costs = list(threads.map(lambda node: _measure(node, _OUR_PERIODS), nodes))
        _print_containers(*costs)  # as progress
        starts_s: dict[IdleNode, list[float]] = {node: [] for node in nodes}
        for node in nodes * _STARTS:
            starts_s[node].append(node.start_pod("timed"))
            node.delete_pod("timed")
    return costs, list(starts_s.values())


def _measure_nvidia_plugin() -> Cost:
    with ExitStack() as stack:
        node = _start_node(stack)
        node.install_nvidia_plugin()
        return _measure(node, _NVIDIA_PERIODS)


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


def _print_totals(costs: Sequence[Cost], layers_mb: Sequence[float], starts_s: Sequence[Sequence[float]]) -> None:
    print("| | Baseline | This tree | NVIDIA's plugin | Ratio | Target, beside 0.7.0 |\n|---|---|---|---|---|---|")
    counts, pauses_s = [cost.queries.per_minute for cost in costs], [cost.queries.pause_s for cost in costs]
    print(f"| NVML queries a minute | {_cells(counts)} | | At most 60: {targets.verdict(is_met=counts[1] <= 60)} |")
    print(f"| Shortest pause, s | {_cells(pauses_s)} | | At least 30: {targets.verdict(is_met=(pauses_s[1] or 0) >= 30)} |")
    for title, values, target in (
        ("CPU time, s an hour", [cost.total("cpu_s_per_hour") for cost in costs], 0.65),
        ("PSS, MiB", [cost.total("pss_mib") for cost in costs], 0.85),
        ("Written, MB a day", [cost.total("written_mb_per_day") for cost in costs], 0.05),
        ("Distinct layers, MB", layers_mb, 0.8),
        ("A pod's start, ms", [1000 * samples.p50(times) for times in starts_s], 1 + _START_NOISE),
    ):
        ratio = values[1] / values[0]
        print(f"| {title} | {_cells(values)} | {ratio:.2f} | At most {target:g}: {targets.verdict(is_met=ratio <= target)} |")
    start = samples.ratio(starts_s[1], starts_s[0])
    print(f"\nThe 95 % interval of the last ratio is {start.low:.2f} to {start.high:.2f}.\n")


def _cells(values: Sequence[float | None]) -> str:
    return " | ".join("" if value is None else f"{value:.1f}" for value in [*values, None][:3])


def _print_containers(baseline: Cost, current: Cost) -> None:
    print("| Container | CPU time, s an hour | PSS, MiB |\n|---|---|---|")
    for name in sorted(baseline.usage.keys() & current.usage.keys()):
        old, new = baseline.usage[name], current.usage[name]
        print(f"| {name} | {old.cpu_s_per_hour:.1f} → {new.cpu_s_per_hour:.1f} | {old.pss_mib:.0f} → {new.pss_mib:.0f} |")


if __name__ == "__main__":
    main()
