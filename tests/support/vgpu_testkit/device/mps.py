"""A node with the driver's programs for CUDA's Multi-Process Service, and CUDA programs that use it."""

from __future__ import annotations

import os
import signal
import socket
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from vgpu_device.mps import paths
from vgpu_device.mps.control_daemon import ControlDaemon, recorded_resources
from vgpu_device.mps.control_program import ControlProgram, find_daemon
from vgpu_device.resources.values import Device, Resource
from vgpu_device.settings.values import GPU, SharingKind
from vgpu_gpus.inventory import Gpu, MigDevice, Traits
from vgpu_gpus.nvml.library import NvmlLibrary
from vgpu_simulator.node.folders import Node
from vgpu_state.ids import GpuUuid

H100 = [GpuUuid(f"GPU-5e5a3bb1-7d0c-4d58-9c1a-00000000000{index}") for index in range(8)]
"""The GPUs of the fixture `h100x8`."""


def device(index: int, *, capability: tuple[int, int] | None = (9, 0), mig: MigDevice | None = None) -> Device:
    """A GPU of the fixture `h100x8`, or one of another generation in its place."""
    traits = Traits(
        brand="Nvidia", architecture=None, compute_capability=capability, pci_bus_id=None, pcie_root=None, numa_node=None
    )
    gpu = Gpu(index=index, minor=index, uuid=H100[index], name="H100", memory_bytes=81559 << 20, traits=traits)
    return Device(gpu=gpu, index=str(index), mig=mig)


def shared(*devices: Device, replicas: int = 4, name: str = GPU) -> Resource:
    """A resource that is shared by MPS."""
    return Resource(name=name, devices=devices, replicas=replicas, shared_by=SharingKind.MPS, fails_above_one=True)


@dataclass(frozen=True, slots=True, kw_only=True)
class MpsNode:
    """The MPS root of a fake node, and the driver that the daemons are started from."""

    node: Node
    root: Path
    program: ControlProgram
    library: NvmlLibrary

    def daemon(self, resource: str = GPU) -> ControlDaemon:
        """What a process makes that knows nothing of earlier ones."""
        return ControlDaemon(resource, root=self.root, program=self.program, library=self.library)

    def pid(self, resource: str = GPU) -> int | None:
        return find_daemon(paths.pipes(self.root, resource))

    def ask(self, *commands: str) -> list[str]:
        return self.program.ask(paths.pipes(self.root, GPU), *commands)

    def has_marker(self, resource: str = GPU) -> bool:
        return paths.marker(self.root, resource).exists()

    def exclusive_gpus(self) -> list[int]:
        """The indexes of the GPUs in exclusive mode."""
        prefix = f"{self.node.nvml_state.name}.compute-mode."
        modes = {
            GpuUuid(file.name.removeprefix(prefix)): file.read_text() for file in self.node.nvml_state.parent.glob(f"{prefix}*")
        }
        return [index for index, uuid in enumerate(H100) if modes.get(uuid) == "3\n"]

    @contextmanager
    def client(self, resource: str = GPU) -> Iterator[bool]:
        """A running CUDA program. The value says whether it was served."""
        with socket.socket(socket.AF_UNIX) as client:
            client.connect(str(paths.pipes(self.root, resource) / "control"))
            client.sendall(b"C")
            yield client.recv(1) == b"R"

    def kill(self, resource: str = GPU) -> int:
        """Kills the daemon as kill -9 does. Returns which process it was."""
        pid = self.pid(resource)
        assert pid
        os.kill(pid, signal.SIGKILL)
        while self.pid(resource) == pid:
            pass
        return pid

    def clear(self) -> None:
        """Ends what a test has left running."""
        for resource in recorded_resources(self.root):
            if self.pid(resource):
                self.kill(resource)
