"""A node with the driver's programs for CUDA's Multi-Process Service, and CUDA programs that use it."""

import os
import shutil
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from vgpu_device.resources.values import Device, Resource
from vgpu_device.settings.values import GPU, SharingKind
from vgpu_gpus.inventory import Gpu, GpuAttributes, MigDevice
from vgpu_gpus.mps import paths
from vgpu_gpus.mps.control_program import ControlProgram, find_daemon
from vgpu_gpus.nvml.library import NvmlLibrary
from vgpu_mps.control_daemon import ControlDaemon, recorded_resources
from vgpu_simulator.node.folders import Node
from vgpu_simulator.polling import until
from vgpu_simulator.runtime.proc import _read_member
from vgpu_state.ids import GpuUuid
from vgpu_testkit.logs.watched import watch_process
from vgpu_testkit.zygote.interpreter import SERVICE_OPTIONS

H100 = [GpuUuid(f"GPU-5e5a3bb1-7d0c-4d58-9c1a-00000000000{index}") for index in range(8)]
"""The GPUs of the fixture `h100x8`."""


def device(index: int, *, capability: tuple[int, int] | None = (9, 0), mig: MigDevice | None = None) -> Device:
    """A GPU of the fixture `h100x8`, or one of another generation in its place."""
    traits = GpuAttributes(
        brand="Nvidia", architecture=None, compute_capability=capability, pci_bus_id=None, pcie_root=None, numa_node=None
    )
    gpu = Gpu(
        index=index, minor=index, uuid=H100[index], name="H100", memory_bytes=81559 << 20, reserved_bytes=480 << 20, traits=traits
    )
    return Device(gpu=gpu, index=str(index), mig=mig)


def shared(*devices: Device, replicas: int = 4, name: str = GPU) -> Resource:
    """A resource that is shared by MPS."""
    return Resource(name=name, devices=devices, replicas=replicas, shared_by=SharingKind.MPS, fails_above_one=True)


def is_running(pid: int) -> bool:
    """False also for a zombie: nothing may reap an orphan here."""
    return _read_member(pid) is not None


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


class MpsPod:
    """The vgpu-mps pod's process, with short timers. Its mounts are in a namespace that outlives it, as the host's does.

    `inside` is the node with the MPS root as that namespace shows it.
    """

    _PROGRAM = (
        "from vgpu_mps import app, supervisor; supervisor.POLL_S = 0.03; "
        "supervisor.delays_s.__kwdefaults__['first_s'] = 0.05; app.main()"
    )

    def __init__(self, node: Node, root: Path) -> None:
        root.mkdir(exist_ok=True)
        self.root = root
        self._node = node
        self._process: subprocess.Popen[bytes] | None = None
        self._log = root.with_name("mps.log")
        self.boot()

    def boot(self) -> None:
        command = ["unshare", "--map-root-user", "--mount", "sh", "-c", "echo; exec cat"]
        self._host = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        assert self._host.stdout is not None
        assert self._host.stdout.readline() == b"\n"
        driver = self._node.driver_root
        root = Path(f"/proc/{self._host.pid}/root{self.root}")
        self.inside = MpsNode(node=self._node, root=root, program=ControlProgram(driver), library=NvmlLibrary(driver))

    async def start(self) -> None:
        async def serves() -> bool:
            assert self._process is not None
            assert self._process.poll() is None, f"exit status {self._process.returncode}: {self._log.read_text()}"
            return '"event": "serving"' in self._log.read_text()

        self._spawn()
        await until(serves)

    def _spawn(self) -> None:
        enter = ["nsenter", f"--target={self._host.pid}", "--user", "--mount", "--preserve-credentials"]
        options = [f"--mps-dir={self.root}", f"--driver-root={self._node.driver_root}"]
        self._log.unlink(missing_ok=True)
        watch_process("mps", self._log)
        with self._log.open("wb") as log:
            command = [*enter, sys.executable, "-c", self._PROGRAM, *options]
            self._process = subprocess.Popen(command, env=os.environ | SERVICE_OPTIONS, stdout=log, stderr=log)

    @contextmanager
    def paused(self) -> Iterator[None]:
        """Lets a test change several files between two of the pod's steps."""
        assert self._process is not None
        self._process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, self._process.pid, os.WSTOPPED)
        try:
            yield
        finally:
            self._process.send_signal(signal.SIGCONT)

    def stop(self) -> None:
        assert self._process is not None
        self._process.terminate()
        assert self._process.wait() == 0

    def kill(self) -> None:
        """Kills the process and its daemons, as the end of their container does."""
        if self._process is not None:
            self._process.kill()
            self._process.wait()
        self.inside.clear()

    def power_off(self) -> None:
        """Leaves no process, mount, file or compute mode."""
        self.kill()
        self._host.communicate()
        shutil.rmtree(self.root)
        self.root.mkdir()
        for mode in self._node.nvml_state.parent.glob(f"{self._node.nvml_state.name}.compute-mode.*"):
            mode.unlink()

    def ask(self, daemon: str, *commands: str) -> list[str]:
        return self.inside.program.ask(paths.pipes(self.inside.root, daemon), *commands)

    def daemons(self) -> list[str]:
        """Every directory of a claim, also an unfinished one."""
        return sorted(f"dra/{path.name}" for path in self.root.glob("dra/*"))
