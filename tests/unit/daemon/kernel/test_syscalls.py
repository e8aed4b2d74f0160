"""The system calls that do not depend on how Python was built."""

import os
import signal
import subprocess

import pytest

from vgpu_daemon.kernel import syscalls


@pytest.mark.parametrize(
    ("seal", "rejected"),
    [(syscalls.F_SEAL_WRITE, ["write"]), (syscalls.F_SEAL_GROW, ["grow"]), (syscalls.F_SEAL_SHRINK, ["shrink"]), (0, [])],
)
def test_each_seal_rejects_its_own_change(seal: int, rejected: list[str]) -> None:
    changes = {
        "write": lambda fd: os.pwrite(fd, b"x", 0),
        "grow": lambda fd: os.ftruncate(fd, 8),
        "shrink": lambda fd: os.ftruncate(fd, 1),
    }
    failed = []
    with open(syscalls.memfd_create("sealed"), "wb", buffering=0) as file:
        file.write(b"1234")
        syscalls.add_seals(file.fileno(), seal)
        for name, change in changes.items():
            try:
                change(file.fileno())
            except PermissionError:
                failed.append(name)
        assert os.readlink(f"/proc/self/fd/{file.fileno()}") == "/memfd:sealed (deleted)"
        assert not os.get_inheritable(file.fileno())

    assert failed == rejected


def test_a_pidfd_signals_its_process_until_that_has_exited() -> None:
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as child, open(syscalls.pidfd_open(child.pid), "rb", 0) as pidfd:
        syscalls.pidfd_send_signal(pidfd.fileno(), signal.SIGTERM)

        assert child.wait() == -signal.SIGTERM
        with pytest.raises(ProcessLookupError):
            syscalls.pidfd_send_signal(pidfd.fileno(), 0)
