"""Killing the processes of an MPS control daemon. No signal is sent: the calls are recorded."""

import errno
import os
import signal
import subprocess
from pathlib import Path

import pytest

from vgpu_daemon.kernel import syscalls
from vgpu_gpus.mps.processes import DaemonProcesses


@pytest.mark.parametrize("error", [errno.ENOSYS, errno.EPERM, errno.EMFILE])
def test_a_daemon_is_killed_by_pid_if_no_pidfd_can_be_opened(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, error: int) -> None:
    signals = []

    def fail(pid: int) -> int:
        raise OSError(error, os.strerror(error))

    def record(pid: int, number: int) -> None:
        signals.append((pid, number))
        daemon.communicate()  # it exits at the end of its input

    environment = {"CUDA_MPS_LOG_DIRECTORY": str(tmp_path)}
    with subprocess.Popen(["/bin/cat"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=environment) as daemon:
        os.write(daemon.stdin.fileno(), b"x")
        assert daemon.stdout.read(1) == b"x"  # its environment is readable from now on
        with monkeypatch.context() as patch:
            patch.setattr(syscalls, "pidfd_open", fail)
            patch.setattr(os, "kill", record)
            DaemonProcesses(tmp_path).kill()

    assert signals == [(daemon.pid, signal.SIGKILL)]
