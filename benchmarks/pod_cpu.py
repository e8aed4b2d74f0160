"""The CPU time that dra-plugin, nri-plugin and registry use for a pod's lifecycle, as a ratio to an earlier commit.

A lifecycle is Prepare, the creation and start of a container, one registration, the container's stop and removal, and Unprepare.
Each commit runs on a simulated node of its own, and the two nodes take turns. Both use today's dependencies and get the same
driver and the same calls. The figures include what a service does in the background meanwhile, so a busy machine moves the ratio
towards 1. The commits may mount different parts of a real driver: the table has the number of mounts that a container gets.
"""

from __future__ import annotations

import argparse
import asyncio
import compileall
import os
import random
import tempfile
from collections import defaultdict
from pathlib import Path

from vgpu_benchmark import samples
from vgpu_benchmark.node import BenchmarkNode
from vgpu_testkit.compatibility import commits, release
from vgpu_testkit.nvidia import real_driver

_NATIVE = commits.REPOSITORY / "build/native"
_PODS_PER_TURN = 5
_THIS_TREE = "this tree"
_ALL = "all"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--baseline", default=release.COMMIT, help="the commit to compare with")
    parser.add_argument("--turns", type=int, default=12, help=f"how often each node runs {_PODS_PER_TURN} pods, per row")
    parser.add_argument("--claims", type=int, nargs="+", default=[0, 24], help="the numbers of other running pods with a share")
    parser.add_argument(
        "--driver",
        nargs="+",
        choices=("mock", "550"),
        default=["mock", "550"],
        help="the mock's three libraries, or NVIDIA's files and toolkit from `make nvidia`",
    )
    chosen = parser.parse_args()
    if chosen.turns < 1 or min(chosen.claims) < 0:
        parser.error("--turns must be at least 1, and --claims at least 0")
    with tempfile.TemporaryDirectory() as folder:
        try:
            baseline = _check_out(chosen.baseline, Path(folder))
        except commits.CommitUnavailable as exc:
            parser.error(str(exc))
        print(f"Median CPU time per pod in ms, {chosen.baseline} → {_THIS_TREE}.\n")
        print("| Driver | Other claims | Mounts | dra-plugin | nri-plugin | registry | All | Ratio (95 % interval) |")
        print("|---|---|---|---|---|---|---|---|")
        for driver in chosen.driver:
            asyncio.run(_compare(baseline, driver=driver, claims=sorted(chosen.claims), turns=chosen.turns))


def _check_out(commit: str, directory: Path) -> list[Path]:
    """Unpacks the services of a commit, and returns their source directories."""
    commits.unpack(commit, directory, "services", "shared")
    compileall.compile_dir(directory, quiet=1)
    directory.chmod(0o755)  # registry runs as another user
    return list(directory.glob("*/*/src"))


async def _compare(baseline: list[Path], *, driver: str, claims: list[int], turns: int) -> None:
    async with BenchmarkNode(_NATIVE) as old, BenchmarkNode(_NATIVE) as new:
        await _start(old, sources=baseline, driver=driver)
        await _start(new, sources=[], driver=driver)
        mounts = " → ".join([str(len((await node.run_lifecycle()).container.config["mounts"])) for node in (old, new)])
        for running, count in zip([0, *claims], claims, strict=False):
            for node in (old, new):
                await node.run_many(count - running)
                await _turn(node)  # warms the caches
            used: dict[BenchmarkNode, dict[str, list[float]]] = {old: defaultdict(list), new: defaultdict(list)}
            for node in (node for _ in range(turns) for node in random.sample((old, new), 2)):
                for name, used_ms in (await _turn(node)).items():
                    used[node][name].append(used_ms)
            print(f"| {driver} | {count} | {mounts} | {_cells(used[old], used[new])} |", flush=True)


async def _start(node: BenchmarkNode, *, sources: list[Path], driver: str) -> None:
    libraries = node.node.nvml_library.parent
    if driver != "mock":
        real_driver.install_driver(node.node, driver)
        real_driver.install_hook(node.node)
        for library in libraries.glob("nvidia/current/lib*"):  # Ubuntu's layout, which every commit finds
            library.rename(libraries / library.name)
    for service in node.services.daemons:
        service.environment["PYTHONPATH"] = os.pathsep.join([*map(str, sources), service.environment["PYTHONPATH"]])
        service.environment["LD_LIBRARY_PATH"] = str(libraries)  # d070a8e finds no GPU unless NVML can load libcuda
    await node.start()


async def _turn(node: BenchmarkNode) -> dict[str, float]:
    """The CPU time per pod in ms, by service and for all of them."""
    before = {service.name: samples.cpu_ms(service.pid) for service in node.services.daemons}
    for _ in range(_PODS_PER_TURN):
        await node.run_lifecycle()
    await asyncio.sleep(0.05)  # dra-plugin empties its trash after it has responded
    used = {s.name: (samples.cpu_ms(s.pid) - before[s.name]) / _PODS_PER_TURN for s in node.services.daemons}
    return {**used, _ALL: sum(used.values())}


def _cells(old: dict[str, list[float]], new: dict[str, list[float]]) -> str:
    medians = [f"{samples.p50(old[name]):.1f} → {samples.p50(new[name]):.1f}" for name in old]
    ratio = samples.ratio(new[_ALL], old[_ALL])
    return " | ".join([*medians, f"{ratio.value:.2f} ({ratio.low:.2f} to {ratio.high:.2f})"])


if __name__ == "__main__":
    main()
