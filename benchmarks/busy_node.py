"""Which CPU request the vgpu-manager pod needs on a node whose other pods use all the CPU that they can.

Our three processes are real, and share one core with a busy pod that requests the rest of it. The cgroups have kubelet's weights.
kubelet, the runtime and the API server are simulated. Needs root, and takes that core from the machine's other programs.
"""

import argparse
import asyncio
import os
import signal
import subprocess
import sys
import time
from collections.abc import Awaitable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from vgpu_benchmark import samples, targets
from vgpu_benchmark.node import BenchmarkNode
from vgpu_simulator.node.daemons import DaemonFailed

_NATIVE = Path(__file__).parents[1] / "build/native"
_CGROUPS = Path("/sys/fs/cgroup")
_IS_V2 = (_CGROUPS / "cgroup.controllers").exists()
_CORE_M, _MOST_M = 1000, 256_000
_DEADLINE_MS = 1500  # of nri-plugin, with the runtime's default timeout
_STARTUP_PROBE_S = 300


def main() -> None:
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # the cgroups are removed then too
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--requests", type=int, nargs="+", default=[105, 50, 40, 25], help="of the pod, in millicores")
    parser.add_argument("--claims", type=int, default=40, help="running on the node")
    parser.add_argument("--burst", type=int, default=16, help="pods with a share that arrive at once")
    parser.add_argument("--restart", action="store_true", help="also time a start of all three processes, which takes minutes")
    options = parser.parse_args()
    os.sched_setaffinity(0, {max(os.sched_getaffinity(0))})
    with _cgroups() as root:
        asyncio.run(_run(root, options))


async def _run(root: Path, options: argparse.Namespace) -> None:
    async with BenchmarkNode(_NATIVE) as node:
        await _start(node, root / "ours")
        await node.run_many(options.claims)
        for request_m in options.requests:
            with _busy(root, request_m):
                took_ms, failures = await _burst(node, options.burst)
                print(f"{request_m}m: {len(took_ms)} NRI calls, median {samples.p50(took_ms):.0f} ms, {failures} failed")
                print(targets.at_most("the slowest call in ms", max(took_ms), target=_DEADLINE_MS), flush=True)
                if options.restart:
                    print(f"{request_m}m: {await _restart(node, root / 'ours')}", flush=True)


async def _start(node: BenchmarkNode, cgroup: Path) -> None:
    for service in node.services.daemons:
        service.start()
        (cgroup / "cgroup.procs").write_text(str(service.pid))
    for service in node.services.daemons:
        await service.ready(timeout_s=_STARTUP_PROBE_S)
    await node.settle()


async def _burst(node: BenchmarkNode, pods: int) -> tuple[list[float], int]:
    """Starts and removes pods. Returns the time of each NRI call, and the number of containers that failed.

    kubelet prepares all claims at once, and the runtime makes one NRI call at a time.
    """
    took_ms: list[float] = []
    turn = asyncio.Lock()

    async def call[T](request: Awaitable[T]) -> T:
        async with turn:
            started_s = time.monotonic()
            try:
                return await request
            finally:
                took_ms.append(1000 * (time.monotonic() - started_s))

    async def live() -> None:
        claim = node.new_claim()
        await node.prepare(claim)
        try:
            container = (await call(node.create(claim))).container
            await call(node.runtime.start(container))
            await call(node.runtime.end(container))
            await call(node.runtime.remove(container))
        finally:
            await node.unprepare(claim)

    outcomes = await asyncio.gather(*(live() for _ in range(pods)), return_exceptions=True)
    failures = [outcome for outcome in outcomes if outcome is not None]
    for failure in failures[:1]:
        print(f"first failure: {failure!r}", file=sys.stderr)
    return took_ms, len(failures)


async def _restart(node: BenchmarkNode, cgroup: Path) -> str:
    node.services.stop()
    started_s = time.monotonic()
    try:
        await _start(node, cgroup)
    except (DaemonFailed, TimeoutError) as exc:
        sys.exit(f"the processes did not become ready: {exc}")
    return f"ready after {time.monotonic() - started_s:.0f} s"


@contextmanager
def _cgroups() -> Iterator[Path]:
    """Yields a cgroup that outweighs the machine's other programs. This process runs in its child `system`."""
    top = _CGROUPS if _IS_V2 else _CGROUPS / "cpu"
    root = top / f"vgpu-busy-node-{os.getpid()}"
    with ExitStack() as stack:
        for cgroup in (root, root / "ours", root / "busy", root / "system"):
            cgroup.mkdir()
            stack.callback(cgroup.rmdir)
        if _IS_V2:
            (root / "cgroup.subtree_control").write_text("+cpu")
        _set_request(root, _MOST_M)
        (root / "system/cgroup.procs").write_text(str(os.getpid()))
        stack.callback((top / "cgroup.procs").write_text, str(os.getpid()))
        yield root


@contextmanager
def _busy(root: Path, request_m: int) -> Iterator[None]:
    _set_request(root / "ours", request_m)
    _set_request(root / "busy", _CORE_M - request_m)
    with subprocess.Popen([sys.executable, "-c", "while True: pass"]) as process:
        try:
            (root / "busy/cgroup.procs").write_text(str(process.pid))
            yield
        finally:
            process.kill()


def _set_request(cgroup: Path, request_m: int) -> None:
    """Source: kubernetes pkg/kubelet/cm, MilliCPUToShares and getCPUWeight"""
    shares = max(2, request_m * 1024 // 1000)
    name, weight = ("cpu.weight", 1 + (shares - 2) * 9999 // 262142) if _IS_V2 else ("cpu.shares", shares)
    (cgroup / name).write_text(str(weight))


if __name__ == "__main__":
    main()
