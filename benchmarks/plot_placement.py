"""Draws the allocated share of the GPUs against demand, with packing on and off, from the results of the placement benchmark.

    python benchmarks/plot_placement.py <results.json> <picture.svg>

It runs in the virtual environment of plot.py.
"""

import json
import statistics
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import matplotlib as mpl
from matplotlib.axes import Axes
from matplotlib.figure import Figure

_REPLAYS = {"sequential": "one pod at a time", "burst": "pods created in bursts"}
_COLORS = {"off": "C1", "on": "C0"}


def draw(results: Mapping[str, Any], replays: Sequence[str]) -> Figure:
    """A column for each kind of replay: the allocation above, the empty nodes below. Each seed is a line."""
    figure = Figure(figsize=(1 + 4.5 * len(replays), 6.4), layout="constrained")
    grid = figure.subplots(2, len(replays), sharex=True, sharey="row", squeeze=False, height_ratios=(3, 2))
    for name, allocated, empty in zip(replays, *grid, strict=True):
        allocated.set_title(_REPLAYS[name], fontsize=10)
        for packing in _COLORS:
            _draw_setting(allocated, empty, packing, results[packing][name])
        empty.set_xlabel("demand, % of the GPUs")
        for axes in (allocated, empty):
            axes.margins(x=0)
            axes.grid(alpha=0.3)
            axes.legend(fontsize=8, loc="upper left", framealpha=1)
    grid[0][0].set(ylabel="allocated, % of the GPUs", ylim=(0, 102))
    grid[1][0].set(ylabel="nodes with 8 free GPUs", ylim=(0, results["nodes"] * 1.35))
    seeds = len(results["on"][replays[0]])
    node = f"8 GPUs and {results['node']['cpu_milli'] / 1000:g} CPUs"
    figure.suptitle(f"{results['nodes']} nodes with {node}. Trace: {results['trace']}. Seeds: {seeds}", fontsize=10)
    return figure


def _draw_setting(allocated: Axes, empty: Axes, packing: str, runs: Sequence[Mapping[str, Any]]) -> None:
    color = _COLORS[packing]
    for run in runs:
        demand = [point["demand_percent"] for point in run["points"]]
        allocated.plot(demand, [point["allocated_percent"] for point in run["points"]], color=color, linewidth=0.9)
        empty.step(demand, [point["empty_nodes"] for point in run["points"]], where="post", color=color, linewidth=0.9)
    share, room = (statistics.fmean(run[key] for run in runs) for key in ("allocated_percent", "room_until_percent"))
    allocated.plot(100, share, "o", color=color, markersize=5, label=f"packing {packing}: {share:.1f} % at 100 % demand")
    allocated.axvline(room, color=color, linestyle="--", linewidth=0.9)
    empty.axvline(
        room, color=color, linestyle="--", linewidth=0.9, label=f"packing {packing}: room for 8 GPUs until {room:.1f} %"
    )


def main() -> None:
    source, picture = Path(sys.argv[1]), Path(sys.argv[2])
    results = json.loads(source.read_text())
    replays = [name for name in _REPLAYS if results["on"][name]]
    if not replays:
        picture.unlink(missing_ok=True)  # it would show an earlier run
        print("no curve: this run replayed no trace")
        return
    # Without random ids and a date, the same results give the same file.
    mpl.rcParams["svg.hashsalt"] = "placement"
    mpl.rcParams["svg.fonttype"] = "none"
    draw(results, replays).savefig(picture, metadata={"Date": None, "Creator": None})
    print(f"curve: {picture}")


if __name__ == "__main__":
    main()
