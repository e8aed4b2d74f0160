"""Runs the benchmark and writes the results.

    python -m vgpu_benchmark <folder> [full|short|quick]

`short` takes the same samples as `full`, but watches the idle nodes for one minute instead of ten. `quick` takes a minute and
only shows that the benchmark runs. The folder gets `results.md`, and `results.json` with every sample.
"""

import argparse
import asyncio
import json
import os
import platform
import sys
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

from vgpu_benchmark import device_plugin, report
from vgpu_benchmark.node import BenchmarkNode
from vgpu_benchmark.rounds import EMPTY, FULL, Bench, Measured, Size
from vgpu_benchmark.samples import MachineWatch

SIZES = {
    "full": Size(
        claims=500,
        step=100,
        cycles=100,
        lives=400,
        burst=32,
        bursts=15,
        restarts=5,
        get_infos=300,
        synchronized=1000,
        synchronizes=10,
        idle_s=600,
    ),
    "quick": Size(
        claims=40,
        step=20,
        cycles=20,
        lives=20,
        burst=32,
        bursts=2,
        restarts=1,
        get_infos=20,
        synchronized=80,
        synchronizes=2,
        idle_s=5,
    ),
}
SIZES["short"] = replace(SIZES["full"], idle_s=60)


async def measure(size: Size, native: Path) -> Measured:
    async with BenchmarkNode(native) as empty, BenchmarkNode(native) as full:
        bench = Bench(size, {EMPTY: empty, FULL: full})
        steps = (bench.start, bench.fill, bench.live, bench.burst, bench.ask_under_load, bench.restart, bench.synchronize)
        for step in (*steps, bench.idle):
            print(f"{step.__name__} …", file=sys.stderr, flush=True)
            await step()
        bench.read_logs()
    print("device_plugin …", file=sys.stderr, flush=True)
    await device_plugin.measure(size, native, bench.measured)
    return bench.measured


def machine() -> dict[str, Any]:
    return {"cpus": os.cpu_count(), "system": f"{platform.system()} {platform.machine()}", "python": platform.python_version()}


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m vgpu_benchmark", description="Measures a node with 500 claims.")
    parser.add_argument("folder", type=Path, help="for results.md and results.json")
    parser.add_argument("size", nargs="?", choices=SIZES, default="full", help="short idles less, and quick is a smoke test")
    options = parser.parse_args()
    folder, size = options.folder, SIZES[options.size]
    watch = MachineWatch()
    measured = asyncio.run(measure(size, Path(__file__).parents[2] / "build" / "native"))
    results = {**vars(measured), "size": asdict(size), "machine": {**machine(), "others_percent": watch.others_percent()}}
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "results.json").write_text(json.dumps(results))
    text = report.report(measured, size=size, machine=results["machine"])
    (folder / "results.md").write_text(text)
    print(text)


if __name__ == "__main__":
    main()
