"""`vgpuctl` on a node with dynamic MIG and a claim for the device `admin`."""

import asyncio
import sys
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from vgpu_simulator import polling
from vgpu_simulator.node.daemons import Daemon
from vgpu_simulator.node.manifests import Manifest, whole
from vgpu_testkit import gpu_setup
from vgpu_testkit.api.server import ApiServer
from vgpu_testkit.dra.bench import DraBench
from vgpu_testkit.messages import Mentions
from vgpu_testkit.mig_bench import MigBench


@pytest.fixture
async def mig(bench: DraBench, native: Path) -> AsyncIterator[MigBench]:
    node = MigBench(bench, native=native)
    yield node
    node.kill()


async def top(bench: DraBench) -> list[str]:
    command = [sys.executable, "-m", "vgpu_kubectl", "--node", "top"]
    command += [f"--manager-dir={bench.node.manager_dir}", f"--run-dir={bench.node.run_dir}"]
    process = await asyncio.create_subprocess_exec(*command, stdout=asyncio.subprocess.PIPE)
    output, _ = await process.communicate()
    return [" ".join(line.split()) for line in output.decode().splitlines()]


async def test_top_shows_instances_and_admin_access(mig: MigBench, server: ApiServer, monitor: Daemon) -> None:
    bench, dcgm = mig.bench, Manifest(name="dcgm", shares=(whole("gpus", "admin", has_admin_access=True),))
    claim = Manifest(name="small", shares=(whole("gpu", "gpu-1-mig-9-4-4"),))
    for manifest in (dcgm, claim):
        server.claims.put(manifest.document())
    bench.dra.environment["VGPU_ADMIN_DEVICE"] = "true"
    monitor.environment |= gpu_setup.peer_environment(bench.node)
    await mig.start()
    await bench.prepare(dcgm)
    await bench.prepare(claim)
    monitor.start()
    row = "node-a 1 3g.40gb 0-3 1g.10gb, 1g.20gb, 2g.20gb, 3g.40gb, 4g.40gb"

    async def is_complete() -> bool:
        shown = await top(bench)
        return row in shown and sum("dcgm (claim) (admin)" in line for line in shown) == 8

    await polling.until(is_complete)
    shown = await top(bench)
    assert shown[1] == Mentions("node-a 1", "39.5 79.2 GiB", "42 %", "small (claim)")
    assert shown[9] == "█ used ▒ allocated but unused · unallocated"
    monitor.kill()
    without_monitor = await top(bench)
    assert row in without_monitor
    assert [line.split()[1] for line in without_monitor if "dcgm" in line] == ["1"]
