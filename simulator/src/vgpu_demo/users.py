"""The end of the demo: programs use the GPUs, and `vgpuctl top` says who they are."""

import asyncio
import os
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any

from vgpu_demo.scene import Slice
from vgpu_kubectl.model.amounts import UNKNOWN
from vgpu_simulator.node.daemons import Stack, make_monitor
from vgpu_simulator.node.folders import Node

SOCKET = "monitor/monitor.sock"
USED = "█"  # in the bars of `vgpuctl top`, and first in their legend
_MIB = 1 << 20
_PATIENCE_S = 30.0


@contextmanager
def monitor(stack: Stack) -> Iterator[None]:
    """In the block, the monitor runs on the node."""
    daemon = make_monitor(stack.node, stack.dra, {"VGPU_NODE_NAME": "node-a", "VGPU_USAGE_POLL": "0.1"})
    daemon.start()
    try:
        yield
    finally:
        daemon.kill()


async def top(node: Node, slices_by_pid: Mapping[int, tuple[Slice, ...]]) -> str:
    """What `vgpuctl top` prints on the node while these processes use their GPUs. Without a monitor it knows only the claims."""
    _use_gpus(node, slices_by_pid)
    command = [sys.executable, "-m", "vgpu_kubectl", "--node", "top"]
    command += [f"--manager-dir={node.manager_dir}", f"--run-dir={node.run_dir}"]
    environment = {**os.environ, "PYTHONIOENCODING": "utf-8", "COLUMNS": "130"}
    async with asyncio.timeout(_PATIENCE_S):
        while True:
            process = await asyncio.create_subprocess_exec(*command, stdout=asyncio.subprocess.PIPE, env=environment)
            printed, _ = await process.communicate()
            text = printed.decode()
            if not (node.run_dir / SOCKET).exists() or (USED in text and UNKNOWN not in text):
                return text


def _use_gpus(node: Node, slices_by_pid: Mapping[int, tuple[Slice, ...]]) -> None:
    """Lets each process use three quarters of its container's memory, and half of its compute."""

    def compute(state: dict[str, Any]) -> None:
        for pid, slices in slices_by_pid.items():
            for one in slices:
                used = {"pid": pid, "used_mib": one.memory_bytes * 3 // 4 // _MIB, "sm_percent": one.cores_percent // 2}
                gpu = state["gpus"][one.gpu]
                gpu["processes"] = [*gpu.get("processes", ()), used]
                gpu["used_mib"] = gpu.get("used_mib", 0) + used["used_mib"]
                gpu["gpu_percent"] = gpu.get("gpu_percent", 0) + used["sm_percent"]

    node.update_nvml(compute)
