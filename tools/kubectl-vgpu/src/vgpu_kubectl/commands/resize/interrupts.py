"""Defers Ctrl-C, SIGTERM and SIGHUP to the next poll. An abandoned request could create its object after the rollback."""

import signal
import time
from collections.abc import Iterator

_MIN_POLL_S, _MAX_POLL_S = 0.05, 1.0
_SIGINTS_TO_ABORT = 2


class Interrupts:
    """Records the signals that arrive after its creation. A second Ctrl-C raises KeyboardInterrupt immediately."""

    def __init__(self) -> None:
        self._received: list[int] = []
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            if signal.getsignal(number) is not signal.SIG_IGN:  # as under nohup
                signal.signal(number, self._receive)

    def check(self) -> None:
        """Raises KeyboardInterrupt if a signal has arrived."""
        if self._received:
            raise KeyboardInterrupt

    def poll(self, duration_s: float) -> Iterator[float]:
        """Works like the function `poll`, but raises KeyboardInterrupt after a signal."""
        for elapsed_s in poll(duration_s):
            self.check()
            yield elapsed_s

    def _receive(self, number: int, _frame: object) -> None:
        self._received.append(number)
        if self._received.count(signal.SIGINT) >= _SIGINTS_TO_ABORT:
            raise KeyboardInterrupt


def poll(duration_s: float) -> Iterator[float]:
    """Yields the elapsed seconds: immediately, and then at growing intervals until the duration has passed."""
    began = time.monotonic()
    yield 0.0
    while (elapsed_s := time.monotonic() - began) < duration_s:
        time.sleep(min(max(elapsed_s / 10, _MIN_POLL_S), _MAX_POLL_S))
        yield time.monotonic() - began
