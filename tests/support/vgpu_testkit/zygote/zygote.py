"""Starts service processes in milliseconds, by forking a process (the zygote) that has already imported their modules.

For tests that restart a service hundreds of times. A forked child runs the service's own `main()`. Its PID, signals, exit code
and end are those of a process of its own.
"""

import json
import os
import select
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from types import TracebackType
from typing import Any, Self

from vgpu_daemon.kernel import syscalls
from vgpu_simulator.polling import PATIENCE_S
from vgpu_testkit.zygote.main import MAX_MESSAGE_BYTES

_SUPPORT = Path(__file__).parents[2]


@dataclass(frozen=True, slots=True, kw_only=True)
class Start:
    """What a child is to run: `entry` is "module:function", its output is appended to `log`."""

    entry: str
    log: Path
    arguments: tuple[str, ...] = ()
    environment: Mapping[str, str] = field(default_factory=dict, repr=False)


class Zygote:
    """The process that forks, while its context is entered."""

    def __init__(self, modules: Iterable[str], *, environment: Mapping[str, str] | None = None) -> None:
        """Creates a zygote with `environment` added to this process's. Its children inherit its preloaded libraries."""
        self._modules = tuple(modules)
        path = os.pathsep.join(filter(None, (str(_SUPPORT), os.environ.get("PYTHONPATH"))))
        self._environment = {**os.environ, "PYTHONPATH": path, **(environment or {})}
        self._codes: dict[int, int] = {}
        self._lock = threading.Lock()

    def __enter__(self) -> Self:
        self._orders, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self._orders.settimeout(PATIENCE_S)
        with theirs:
            argv = [sys.executable, "-m", "vgpu_testkit.zygote.main", str(theirs.fileno()), *self._modules]
            self._process = subprocess.Popen(argv, pass_fds=[theirs.fileno()], env=self._environment)
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        """Ends the zygote and every child that still runs."""
        self._orders.close()
        code = self._process.wait(PATIENCE_S)
        assert code == 0 or error is not None, f"the zygote ends with {code}"

    def start(self, what: Start) -> ZygoteProcess:
        """A new child, which runs."""
        order = {
            "entry": what.entry,
            "log": str(what.log),
            "arguments": what.arguments,
            "environment": dict(what.environment),
        }
        with self._lock:
            self._orders.send(json.dumps(order).encode())
            while (pid := self._take().get("started")) is None:
                continue
            self._codes.pop(pid, None)  # of an earlier child with the same PID
        return ZygoteProcess(self, pid)

    def exit_code(self, pid: int) -> int:
        """The exit code of a child, negative for a signal. Waits until the zygote reports it."""
        with self._lock:
            while pid not in self._codes:
                self._take()
            return self._codes[pid]

    def _take(self) -> dict[str, Any]:
        received = self._orders.recv(MAX_MESSAGE_BYTES)
        assert received, "the zygote has ended"
        message: dict[str, Any] = json.loads(received)
        if "ended" in message:
            self._codes[message["ended"]] = message["code"]
        return message


class ZygoteProcess:
    """One child. A signal sent through this object never reaches another process that got the same PID."""

    def __init__(self, zygote: Zygote, pid: int) -> None:
        self._zygote = zygote
        self.pid = pid
        try:
            self._pidfd: int | None = syscalls.pidfd_open(pid)
        except ProcessLookupError:
            self._pidfd = None

    @property
    def is_running(self) -> bool:
        return self._pidfd is not None and not _has_ended(self._pidfd, 0.0)

    def send_signal(self, number: signal.Signals) -> None:
        """Sends a signal, unless the child has ended."""
        if self._pidfd is not None and self.is_running:
            with suppress(ProcessLookupError):  # it ended, and the zygote reaped it, since the check
                syscalls.pidfd_send_signal(self._pidfd, number)

    def wait(self, timeout_s: float) -> int:
        """The exit code, negative for a signal.

        Raises:
            TimeoutError: it still runs after `timeout_s`.
        """
        if self._pidfd is not None:
            if not _has_ended(self._pidfd, timeout_s):
                raise TimeoutError(f"process {self.pid} still runs after {timeout_s:g} s")
            os.close(self._pidfd)
            self._pidfd = None
        return self._zygote.exit_code(self.pid)

    def kill(self) -> int:
        """SIGKILL, waits for the end, and the exit code."""
        self.send_signal(signal.SIGKILL)
        return self.wait(PATIENCE_S)


def _has_ended(pidfd: int, timeout_s: float) -> bool:
    poll = select.poll()  # not select(): a descriptor may be above 1023
    poll.register(pidfd, select.POLLIN)
    return bool(poll.poll(timeout_s * 1000))
