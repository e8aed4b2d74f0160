"""Runs a program with a timeout that also holds where this process may not signal its children.

That is so in a container under crun and AppArmor 4. There `subprocess.run` fails to kill a program that hangs, and then waits for
it forever. So the program inherits a timer, and the kernel terminates it.
"""

import os
import signal
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from functools import partial

from vgpu_daemon.kernel import syscalls

_GRACE_S = 1.0


def run_with_timeout(  # noqa: PLR0913 - as subprocess.run, all but the command are keywords
    command: Sequence[str],
    *,
    env: Mapping[str, str],
    timeout_s: float,
    stdin: str = "",
    pass_fds: Sequence[int] = (),
    max_output_bytes: int = 1 << 24,
) -> subprocess.CompletedProcess[str]:
    """The exit code and the output of the program, which runs in `/`. It must not handle SIGALRM.

    Its writes beyond `max_output_bytes` of each stream fail.

    Raises:
        subprocess.TimeoutExpired: it ran for more than `timeout_s`, and was terminated.
        OSError: it cannot be started.
    """
    # This runs between fork and exec. It takes no lock, so other threads cannot block it.
    set_timer = partial(signal.setitimer, signal.ITIMER_REAL, timeout_s + _GRACE_S)
    with (
        _bounded_file(max_output_bytes) as stdout,
        _bounded_file(max_output_bytes) as stderr,
        subprocess.Popen(
            command,
            env=env,
            cwd="/",
            stdin=subprocess.PIPE,
            stdout=stdout,
            stderr=stderr,
            pass_fds=pass_fds,
            preexec_fn=set_timer,
        ) as process,
    ):
        try:
            process.communicate(stdin.encode(errors="replace"), timeout=timeout_s)
        except subprocess.TimeoutExpired:
            with suppress(PermissionError):
                process.kill()
            raise
        if process.returncode == -signal.SIGALRM:
            raise subprocess.TimeoutExpired(command, timeout_s)
        return subprocess.CompletedProcess(command, process.returncode, _read_written(stdout), _read_written(stderr))


@contextmanager
def _bounded_file(size_bytes: int) -> Iterator[int]:
    """A sparse file in memory that cannot grow."""
    fd = syscalls.memfd_create("output")
    try:
        os.ftruncate(fd, size_bytes)
        syscalls.add_seals(fd, syscalls.F_SEAL_GROW)
        yield fd
    finally:
        os.close(fd)


def _read_written(fd: int) -> str:
    return os.pread(fd, os.lseek(fd, 0, os.SEEK_CUR), 0).decode(errors="replace")
