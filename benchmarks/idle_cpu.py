"""Compares dra-plugin's CPU time with that of the last release: while it is idle with 500 shares, and for one Prepare.

    python idle_cpu.py [--minutes 2] [--commit COMMIT]

The two run side by side, each on a simulated node. Each container has one process on its GPU. NVML is the mock, so the time in
NVIDIA's driver is not included.
"""

from __future__ import annotations

import argparse
import asyncio
import os
import tempfile
from pathlib import Path
from typing import Any

from vgpu_benchmark import targets
from vgpu_benchmark.node import GPUS, BenchmarkNode
from vgpu_benchmark.samples import cpu_ms, p50
from vgpu_testkit.compatibility import commits, release

_NATIVE = Path(__file__).parents[1] / "build" / "native"
_SHARES, _PREPARES = 500, 100
_NOISE = 0.05  # of the ratio between two runs of the same code


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--minutes", type=int, default=2)  # whole ones, because some tasks run once a minute
    parser.add_argument("--commit", default=release.COMMIT)
    chosen = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        commits.unpack(chosen.commit, Path(folder), "services", "shared")
        asyncio.run(_measure(list(Path(folder).glob("*/*/src")), 60 * chosen.minutes))


async def _measure(released_sources: list[Path], seconds: float) -> None:
    async with BenchmarkNode(_NATIVE) as released, BenchmarkNode(_NATIVE) as current:
        environment = released.services.dra.environment
        environment["PYTHONPATH"] = os.pathsep.join([environment["PYTHONPATH"], *map(str, released_sources)])
        nodes = released, current
        await asyncio.gather(*map(_fill, nodes))
        await asyncio.sleep(10)  # the overrun check has then located every process
        idle = await asyncio.gather(*(_idle_percent(node, seconds) for node in nodes))
        turns = [[await _prepare_ms(node) for node in nodes] for _ in range(_PREPARES)]
    prepare = [p50(samples) for samples in zip(*turns, strict=True)]
    print(f"Idle, % of a core: {idle[0]:.2f} in the release, {idle[1]:.2f} now")
    print(f"Prepare, ms of CPU time: {prepare[0]:.2f} in the release, {prepare[1]:.2f} now")
    print(targets.at_most("the ratio of idle CPU time", idle[1] / idle[0], target=0.5))
    print(targets.at_most("the ratio of Prepare's CPU time", prepare[1] / prepare[0], target=1 + _NOISE))


async def _fill(node: BenchmarkNode) -> None:
    await node.start()
    pids = [workload.container.pids[0] for workload in await node.run_many(_SHARES)]

    def add_processes(state: dict[str, Any]) -> None:
        for index, gpu in enumerate(state["gpus"]):
            gpu["processes"] = [{"pid": pid, "used_mib": 500} for pid in pids[index::GPUS]]
            gpu["used_mib"] = 500 * len(gpu["processes"])

    node.node.update_nvml(add_processes)


async def _idle_percent(node: BenchmarkNode, seconds: float) -> float:
    before_ms = cpu_ms(node.services.dra.pid)
    await asyncio.sleep(seconds)
    return (cpu_ms(node.services.dra.pid) - before_ms) / seconds / 10


async def _prepare_ms(node: BenchmarkNode) -> float:
    claim, before_ms = node.new_claim(), cpu_ms(node.services.dra.pid)
    await node.prepare(claim)
    used_ms = cpu_ms(node.services.dra.pid) - before_ms
    await node.unprepare(claim)
    return used_ms


if __name__ == "__main__":
    main()
