"""Ends an MPS daemon in a PID namespace of its own, and reports which processes the signals would have reached.

No signal is sent. All processes end with the namespace.
"""

import fcntl
import itertools
import json
import os
import signal
import struct
import subprocess
import sys
from pathlib import Path

from vgpu_daemon.kernel import syscalls
from vgpu_device.settings.values import GPU
from vgpu_gpus.mps import paths
from vgpu_gpus.mps.control_program import ControlProgram, find_daemon
from vgpu_gpus.nvml.library import NvmlLibrary
from vgpu_mps.control_daemon import ControlDaemon
from vgpu_simulator.polling import PATIENCE_S
from vgpu_state.objects.sharing import DaemonPlan
from vgpu_testkit.device.mps import H100

_NAMESPACE = "/proc/self/ns/pid"
_PLAN = DaemonPlan(gpus=(H100[0],), memory_mib=(0,), thread_percent=50)


def signalled(case: str, *, root: Path, driver_root: Path) -> list[str]:
    """The targets: `daemon`, `bystander`, `exited`, or any other PID as a number."""
    namespace = ["unshare", "--map-root-user", "--pid", "--fork", "--mount-proc", "--kill-child"]
    command = [*namespace, sys.executable, "-m", __name__, os.readlink(_NAMESPACE), case, str(root), str(driver_root)]
    env = os.environ | {"PYTHONPATH": os.pathsep.join(sys.path)}
    done = subprocess.run(command, env=env, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return json.loads(done.stdout.splitlines()[-1])


class _Scenario:
    def __init__(self, root: Path, driver_root: Path) -> None:
        self.targets: set[str] = set()
        self._names: dict[int, str] = {}
        os.kill = os.killpg = lambda pid, _: self.targets.add(self._names.get(pid, str(pid)))
        syscalls.pidfd_send_signal = self._record_pidfd
        self._program = ControlProgram(driver_root, answer_s=PATIENCE_S)
        self._pipes = paths.pipes(root, GPU)
        self.daemon = ControlDaemon(GPU, root=root, program=self._program, library=NvmlLibrary(driver_root))
        self.daemon.ensure(_PLAN)
        self._pid = find_daemon(self._pipes)
        self._names[self._pid] = "daemon"

    def lock_without_a_process(self) -> None:
        fcntl.fcntl(self._new_lock(), fcntl.F_OFD_SETLK, struct.pack("hhqqi4x", fcntl.F_WRLCK, os.SEEK_SET, 0, 0, 0))

    def lock_of_another_process(self) -> None:
        fd, (reader, writer) = self._new_lock(), os.pipe()
        if (pid := os.fork()) == 0:
            fcntl.lockf(fd, fcntl.LOCK_EX)
            os.write(writer, b"locked")
            signal.pause()
        os.read(reader, 6)
        self._names[pid] = "bystander"

    def pid_reused_after_the_search(self) -> None:
        self._reuse_pid(after_reads=1)

    def pid_reused_before_the_signal(self) -> None:
        self._reuse_pid(after_reads=2)

    def _reuse_pid(self, *, after_reads: int) -> None:
        """The daemon exits right after it was identified, and another process gets its PID."""
        reads = itertools.count(1)
        moved = self._pipes.rename(self._pipes.with_name("moved"))
        read_bytes = Path.read_bytes

        def read_then_reuse(path: Path) -> bytes:
            content = read_bytes(path)
            if path == Path(f"/proc/{self._pid}/environ") and next(reads) == after_reads:
                self._program.ask(moved, "quit")
                os.waitpid(self._pid, 0)
                Path("/proc/sys/kernel/ns_last_pid").write_text(str(self._pid - 1))
                assert subprocess.Popen(["cat"], stdin=os.pipe()[0]).pid == self._pid
                self._names[self._pid] = "bystander"
            return content

        Path.read_bytes = read_then_reuse

    def _new_lock(self) -> int:
        for file in self._pipes.iterdir():
            file.unlink()
        return os.open(self._pipes / "control_lock", os.O_RDWR | os.O_CREAT)

    def _record_pidfd(self, pidfd: int, _: int) -> None:
        facts = dict(line.split(":") for line in Path(f"/proc/self/fdinfo/{pidfd}").read_text().splitlines())
        pid = int(facts["Pid"])
        self.targets.add("exited" if pid == -1 else self._names.get(pid, str(pid)))


if __name__ == "__main__":
    outer_namespace, case, root, driver_root = sys.argv[1:]
    if os.getpid() != 1 or os.readlink(_NAMESPACE) == outer_namespace or os.readlink("/proc/self") != "1":
        sys.exit("this is not a PID namespace of its own")
    scenario = _Scenario(Path(root), Path(driver_root))
    getattr(scenario, case)()
    scenario.daemon.end(clients_have_s=1)
    sys.stdout.write(json.dumps(sorted(scenario.targets)) + "\n")
