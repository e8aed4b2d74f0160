"""A graphics process on a simulated GPU, such as a desktop's compositor. Its memory is unavailable to CUDA everywhere."""

import json
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from vgpu_simulator.node.folders import Node


@dataclass(frozen=True, slots=True, kw_only=True)
class GraphicsProcess:
    """A running graphics process. `gpu` is an index."""

    node: Node
    gpu: int
    process: subprocess.Popen[str]

    @property
    def pid(self) -> int:
        return self.process.pid

    def use(self, *, mib: int, percent: int = 0) -> None:
        """Sets the memory and the utilization of the process. Raises MemoryError, and changes nothing, if the GPU is too full."""
        assert self.process.stdin
        assert self.process.stdout
        gpu = json.loads(self.node.nvml_state.read_text())["gpus"][self.gpu]
        capacity_mib = gpu["memory_mib"] - gpu.get("reserved_mib", 0) - gpu.get("used_mib", 0)
        print(mib, percent, capacity_mib, file=self.process.stdin, flush=True)
        answer = self.process.stdout.readline()
        if answer == "out of memory\n":
            raise MemoryError(f"GPU {self.gpu} has no room for a graphics process of {mib} MiB")
        assert answer == "ok\n"


@contextmanager
def graphics_process(
    node: Node, native: Path, *, mib: int, gpu: int = 0, also_computes: bool = False
) -> Iterator[GraphicsProcess]:
    """Runs a graphics process on the host during the block. With `also_computes`, it is in both of NVML's lists, as KWin is."""
    minor = json.loads(node.nvml_state.read_text())["gpus"][gpu]["minor"]
    command = [str(native / "graphics-shell"), str(node.nvml_library), str(minor), "C+G" if also_computes else "G"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        try:
            started = GraphicsProcess(node=node, gpu=gpu, process=process)
            started.use(mib=mib)
            yield started
        finally:
            process.kill()  # a child that was forked meanwhile keeps its input open
