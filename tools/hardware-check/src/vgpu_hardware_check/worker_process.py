"""Runs a function in a child process that may hang or crash in the driver. Knows nothing of the checks.

The child leads a session, so that the processes which it starts can be found and killed with it.
"""

import multiprocessing
import os
import signal
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from multiprocessing.connection import Connection
from typing import NoReturn

Send = Callable[[object], None]

_SILENCE_S = 60.0  # without persistence mode, NVML needs seconds to initialize each GPU
_TOTAL_S = 900.0
_EXIT_POLLS, _EXIT_POLL_S = 200, 0.01  # a process that hangs in the driver may not exit even on SIGKILL


class WorkerLost(Exception):
    """The worker crashed or missed a deadline. The message is a verb phrase, such as "did not return within 60 s"."""


class DeadlineExceeded(WorkerLost):
    """The worker still responds, but has run for too long."""


@contextmanager
def run_worker(work: Callable[[Send], None]) -> Iterator[Iterator[object]]:
    """Runs `work` in a child process, and yields an iterator over the messages that it sends.

    The iterator raises WorkerLost. No process of the worker outlives the block.
    """
    parent_end, child_end = multiprocessing.Pipe()
    # An exception from a signal handler must not arise before either process has entered its `try`.
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
    try:
        pid = os.fork()
    except OSError:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)
        raise
    if pid == 0:
        _serve(work, child_end, parents_end=parent_end, mask=mask)
    try:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)
        child_end.close()
        yield _receive(parent_end, pid)
    finally:
        os.kill(pid, signal.SIGKILL)  # first, so that it starts no other process
        _kill_session(pid)
        parent_end.close()
        _wait(pid, 0)


def list_processes() -> list[int]:
    return [int(name) for name in os.listdir("/proc") if name.isdecimal()]


def _serve(work: Callable[[Send], None], pipe: Connection, *, parents_end: Connection, mask: Iterable[int]) -> NoReturn:
    try:
        os.setsid()
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)
        parents_end.close()
        # A process that cannot be killed must not keep the caller's pipes open.
        null = os.open(os.devnull, os.O_RDWR)
        for fd in range(3):
            os.dup2(null, fd)
        threading.Thread(target=_exit_with_parent, args=(pipe,), daemon=True).start()
        work(pipe.send)
        pipe.send(None)
    finally:
        try:
            _kill_session(os.getpid())
        finally:
            os._exit(1)


def _exit_with_parent(pipe: Connection) -> None:
    """Kills the worker's session when the parent has died. The parent sends nothing, so only that makes the pipe readable."""
    pipe.poll(None)
    _kill_session(os.getpid())


def _receive(pipe: Connection, pid: int) -> Iterator[object]:
    deadline_s = time.monotonic() + _TOTAL_S
    while time.monotonic() < deadline_s:
        if not pipe.poll(_SILENCE_S):
            raise WorkerLost(f"did not return within {_SILENCE_S:g} s")
        try:
            message = pipe.recv()
        except (EOFError, OSError) as exc:
            raise WorkerLost(f"terminated the process{_describe_exit(pid)}") from exc
        if message is None:
            return
        yield message
    raise DeadlineExceeded(f"did not finish within {_TOTAL_S:g} s")


def _describe_exit(pid: int) -> str:
    status = _wait(pid, os.WNOWAIT)  # the PID must not be reused before its session is killed
    if status is None:
        return ""
    return f" (exit status {status.si_status})" if status.si_code == os.CLD_EXITED else f" ({signal.strsignal(status.si_status)})"


def _wait(pid: int, options: int) -> os.waitid_result | None:
    for _ in range(_EXIT_POLLS):
        if status := os.waitid(os.P_PID, pid, os.WEXITED | os.WNOHANG | options):
            return status
        time.sleep(_EXIT_POLL_S)
    return None


def _kill_session(session: int) -> None:
    """Kills whole process groups, which includes children that are being forked. The leader's group is the last."""
    groups = set()
    for pid in list_processes():
        with suppress(OSError):
            if os.getsid(pid) == session:  # first: before the leader's setsid, its group is the caller's
                groups.add(os.getpgid(pid))
    for group in sorted(groups, key=lambda group: group == session):
        with suppress(OSError):
            os.killpg(group, signal.SIGKILL)
