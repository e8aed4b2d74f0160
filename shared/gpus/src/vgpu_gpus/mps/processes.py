"""Identifies the processes of a control daemon, and kills them.

The pod sees every process of the host, and clients control the files in the pipe directory. So a process is identified only by
what no client can forge: it is in this container's cgroup, and its environment names the daemon's log directory.
"""

import os
import select
import signal
import time
from contextlib import ExitStack, suppress
from pathlib import Path

from vgpu_daemon.kernel import syscalls

ENV_LOGS = "CUDA_MPS_LOG_DIRECTORY"

_EXIT_S, _POLL_S = 2.0, 0.02


class DaemonProcesses:
    """The daemon that logs to the directory `logs`, and its servers."""

    def __init__(self, logs: Path) -> None:
        self._variable = os.fsencode(f"{ENV_LOGS}={logs}")

    def includes(self, pid: int) -> bool:
        if pid <= 0:  # kill(2) would take it for a process group, or for all processes
            return False
        process = Path("/proc", str(pid))
        try:
            # The cgroup comes first, because reading the environment of another container's process can block.
            if (process / "cgroup").read_bytes() != Path("/proc/self/cgroup").read_bytes():
                return False
            return self._variable in (process / "environ").read_bytes().split(b"\0")
        except OSError:  # it has exited
            return False

    def find(self) -> list[int]:
        return [pid for name in os.listdir("/proc") if name.isdecimal() and self.includes(pid := int(name))]

    def kill(self) -> None:
        """Kills the daemon and its servers, and waits up to two seconds until they have exited.

        Raises:
            PermissionError: this container may not send signals.
        """
        due_s = time.monotonic() + _EXIT_S
        while (pids := self.find()) and time.monotonic() < due_s:
            with ExitStack() as opened:
                pidfds = [pidfd for pid in pids if (pidfd := self._kill_one(pid, opened)) is not None]
                for pidfd in pidfds:
                    exits = select.poll()
                    exits.register(pidfd, select.POLLIN)
                    exits.poll(max(due_s - time.monotonic(), 0) * 1000)
            if not pidfds:
                time.sleep(_POLL_S)

    def _kill_one(self, pid: int, opened: ExitStack) -> int | None:
        """Kills a process and returns the pidfd to wait on. It is identified again once that is open, in case of PID reuse."""
        with suppress(ProcessLookupError):
            try:
                pidfd = syscalls.pidfd_open(pid)
            except OSError:  # before Linux 5.3, or under a seccomp profile that predates it
                if self.includes(pid):
                    os.kill(pid, signal.SIGKILL)
                return None
            opened.callback(os.close, pidfd)
            if self.includes(pid):
                syscalls.pidfd_send_signal(pidfd, signal.SIGKILL)
                return pidfd
        return None
