"""Supports credential plugins that wait for the user, for a password or for a login in a browser.

kubectl runs the plugin during a request, and passes its own stdin and stderr to it. It does not report when the plugin starts or
exits. So a login counts as pending from the plugin's first output until the API server responds.

Source: client-go, plugin/pkg/client/auth/exec/exec.go.
"""

import math
import os
import signal
import subprocess
import termios
import time
from contextlib import suppress

from vgpu_kubectl.transport.errors import ApiFailed

_LOGIN_S = 300.0
_STDIN = 0


class LoginState:
    """Tracks whether a login is pending, so that its duration does not count towards timeouts. Threads may share it."""

    def __init__(self) -> None:
        self.is_pending = False
        self._has_succeeded = False
        self._finished_s = 0.0
        self._failed_s, self._failure = 0.0, ""

    def start(self) -> None:
        self.is_pending = True

    def finish(self) -> None:
        if self.is_pending:
            self._finished_s, self.is_pending = time.monotonic(), False

    def succeed(self) -> None:
        """Records that the API server has responded, so kubectl has credentials."""
        self._has_succeeded = True
        self.allow_retry()
        self.finish()

    def fail(self, message: str) -> None:
        """Fails the requests that wait for this login. Otherwise kubectl would prompt once more for each of them.

        A failed first login also fails later requests, until `allow_retry`, because a thread may not have sent its request yet.
        After a successful one, a command may have objects to delete, so its later requests try again.
        """
        self._failure, self._failed_s = message, time.monotonic() if self._has_succeeded else math.inf

    def allow_retry(self) -> None:
        """Lets the requests that are sent from now on wait for another login."""
        self._failed_s = min(self._failed_s, time.monotonic())

    def check_request(self, *, sent_s: float, timeout_s: float) -> None:
        """Returns if a request may keep waiting for its response. `sent_s` is the monotonic time at which it was sent.

        Raises:
            ApiFailed: the login has failed since then.
            TimeoutError: the request has timed out.
        """
        if self._failed_s > sent_s:
            raise ApiFailed(self._failure)
        deadline_s = sent_s + _LOGIN_S if self.is_pending else max(sent_s, self._finished_s) + timeout_s
        if time.monotonic() >= deadline_s:
            raise TimeoutError


class Terminal:
    """The terminal on stdin, with its settings at the time of creation. `fd` is None if stdin is not a terminal."""

    def __init__(self) -> None:
        self.fd = _STDIN if os.isatty(_STDIN) else None
        self._settings = None if self.fd is None else termios.tcgetattr(self.fd)

    def restore(self) -> None:
        """Restores the settings, because a plugin that was killed at a password prompt leaves the echo off."""
        with suppress(termios.error):  # the terminal has been closed
            if self._settings and termios.tcgetattr(_STDIN) != self._settings:
                termios.tcsetattr(_STDIN, termios.TCSAFLUSH, self._settings)


def kill_descendants(pid: int) -> None:
    """Kills the descendants of a process that are in this program's process group, which are those that Ctrl-C would reach."""
    for child in _list_children(pid):
        with suppress(ProcessLookupError, PermissionError):
            if os.getpgid(child) == os.getpgrp():
                os.kill(child, signal.SIGSTOP)  # otherwise kubectl would start the plugin again for the next request
                try:
                    kill_descendants(child)
                finally:
                    os.kill(child, signal.SIGKILL)


def _list_children(pid: int) -> list[int]:
    """Runs `ps`, because macOS has no /proc. Returns nothing if it is not installed."""
    command = ["ps", "-A", "-o", "pid=", "-o", "ppid="]
    try:
        listing = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False).stdout
    except OSError:
        return []
    return [int(row[0]) for row in map(str.split, listing.splitlines()) if row[1:] == [str(pid)]]
