"""`vgpuctl` on a node with a real dra-plugin: it asks the monitor, and knows the claims also when all processes are down."""

from __future__ import annotations

import asyncio
import json
import sys
from typing import Any

from vgpu_simulator import polling
from vgpu_simulator.node.daemons import Daemon
from vgpu_simulator.node.folders import Node
from vgpu_testkit.dra.bench import Container, DraBench, half_a_gpu

GIB = 1 << 30


async def top(node: Node) -> dict[int, dict[str, Any]]:
    """The GPUs by their numbers."""
    command = [sys.executable, "-m", "vgpu_kubectl", "--node", "top", "--output=json"]
    command += [f"--manager-dir={node.manager_dir}", f"--run-dir={node.run_dir}"]
    process = await asyncio.create_subprocess_exec(*command, stdout=asyncio.subprocess.PIPE)
    output, _ = await process.communicate()
    return {gpu["number"]: gpu for gpu in json.loads(output)["gpus"]}


async def describe(node: Node, pod: str) -> str:
    """What `vgpuctl describe` prints."""
    command = [sys.executable, "-m", "vgpu_kubectl", "--node", "describe", pod]
    command += [f"--manager-dir={node.manager_dir}", f"--run-dir={node.run_dir}"]
    process = await asyncio.create_subprocess_exec(*command, stdout=asyncio.subprocess.PIPE)
    output, _ = await process.communicate()
    return output.decode()


async def test_top_tells_who_has_a_gpu_whatever_is_down(bench: DraBench, monitor: Daemon) -> None:
    claim, train = half_a_gpu(), Container()
    claim.write(bench.claims)
    await bench.start()
    await bench.prepare(claim)
    monitor.start()
    await monitor.ready()

    async def is_known() -> bool:
        return len(await top(bench.node)) == 8

    await polling.until(is_known)
    waiting = (await top(bench.node))[5]
    assert [(one["claim"], one["pods"], one["memory_bytes"]) for one in waiting["holders"]] == [("half", [], 8 * GIB)]

    await bench.ensure(claim, train)
    bench.run(train)
    bench.node.update_nvml(
        lambda state: state["gpus"][5].update(processes=[{"pid": train.pid, "used_mib": 3072, "sm_percent": 40}])
    )

    async def is_used() -> bool:
        return [one["memory_used_bytes"] for one in (await top(bench.node))[5]["holders"]] == [3 * GIB]

    await polling.until(is_used)
    assert "enforced   8.0 GiB  50 %" in await describe(bench.node, "two-workers-0")
    monitor.kill()
    bench.dra.kill()

    (held,) = (await top(bench.node)).values()
    assert (held["number"], held["memory_bytes"]) == (5, 0)
    assert [(one["claim"], one["pods"], one["memory_bytes"]) for one in held["holders"]] == [("half", ["two-workers-0"], 8 * GIB)]
