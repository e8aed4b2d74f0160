"""Runs a program with a timeout that also holds where this process may not signal its children.

That is so in a container under crun and AppArmor 4. There `subprocess.run` fails to kill a program that hangs, and then waits for
it for ever. So the program inherits a timer, and the kernel terminates it.
"""

from __future__ import annotations

import signal
import subprocess
from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import partial

_GRACE_S = 1.0


def run_with_timeout(
    command: Sequence[str], *, env: Mapping[str, str], timeout_s: float, stdin: str = ""
) -> subprocess.CompletedProcess[str]:
    """The exit code and the output of the program, which runs in `/`. It must not handle SIGALRM.

    Raises:
        subprocess.TimeoutExpired: it ran for more than `timeout_s`, and was terminated.
        OSError: it cannot be started.
    """
    # This runs between fork and exec. It takes no lock, so other threads cannot block it.
    set_timer = partial(signal.setitimer, signal.ITIMER_REAL, timeout_s + _GRACE_S)
    pipe = subprocess.PIPE
    with subprocess.Popen(
        command, env=env, cwd="/", stdin=pipe, stdout=pipe, stderr=pipe, errors="replace", preexec_fn=set_timer
    ) as process:
        try:
            stdout, stderr = process.communicate(stdin, timeout=timeout_s)
        except subprocess.TimeoutExpired:
            with suppress(PermissionError):
                process.kill()
            raise
    if process.returncode == -signal.SIGALRM:
        raise subprocess.TimeoutExpired(command, timeout_s)
    return subprocess.CompletedProcess(command, process.returncode, stdout, stderr)
