"""Polls one data source, and keeps its latest value. A source that hangs or fails does not affect the others."""

import asyncio
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor

import structlog

from vgpu_daemon.faults import Fault
from vgpu_daemon.waiting import is_set_within
from vgpu_gpus.idle import aligned_pause_s
from vgpu_state.errors import VgpuError

_log = structlog.get_logger()

READ_TIMEOUT_S = 5.0
_NOT_READ = "it has not been read yet"


class Source[T]:
    """A polled data source. `value` is None while it is unknown, and `fault` then has the reason.

    `name` is its label in metrics. `description` names its data in messages, such as "GPU health". `gaps` returns why the
    last value is incomplete, or "". An incomplete value is used, and `fault` reports the reason.
    """

    def __init__(self, name: str, read: Callable[[], Awaitable[T]], *, description: str, gaps: Callable[[], str] = str) -> None:
        self.name = name
        self._read = read
        self._description = description
        self._gaps = gaps
        self._fault = Fault()
        self._fault.begins(_NOT_READ)
        self._is_wanted = asyncio.Event()
        self.value: T | None = None

    @property
    def has_been_polled(self) -> bool:
        """Whether the first read has returned, failed or timed out."""
        return self._fault.reason != _NOT_READ

    @property
    def fault(self) -> str | None:
        """A message for users about what is unknown and why. None while the source is healthy."""
        return f"{self._description} is unknown: {self._fault.reason}" if self._fault.reason else None

    def poll_soon(self) -> None:
        """Makes `serve` read again without a pause."""
        self._is_wanted.set()

    async def serve(self, *, every_s: float, on_change: Callable[[], None]) -> None:
        """Reads until cancelled. Calls `on_change` after each read, and when one takes too long.

        All sources with the same period are read at the same moments, so that their values are consistent.
        """
        while True:
            reading = asyncio.ensure_future(self._read())
            try:
                await asyncio.wait((reading,), timeout=READ_TIMEOUT_S)
                if not reading.done():
                    self._note(None, f"no response for more than {READ_TIMEOUT_S:g} s")
                    on_change()
                    await asyncio.wait((reading,))
            finally:
                reading.cancel()
            self._take(reading)
            on_change()
            await is_set_within(self._is_wanted, aligned_pause_s(asyncio.get_running_loop().time(), every_s))
            self._is_wanted.clear()

    def _take(self, reading: asyncio.Future[T]) -> None:
        try:
            self._note(reading.result(), self._gaps())
        except (VgpuError, OSError) as exc:
            self._note(None, str(exc))

    def _note(self, value: T | None, reason: str) -> None:
        self.value = value
        if not reason:
            self._fault.end()
        elif self._fault.begins(reason):
            _log.warning("failed to read source", source=self.name, reason=reason)


def threaded[T](name: str, read: Callable[[], T], *, description: str, gaps: Callable[[], str] = str) -> Source[T]:
    """Returns a source that calls `read` on its own thread. The call may block forever, and shutdown does not wait for it."""
    executor = ThreadPoolExecutor(1, thread_name_prefix=name)
    return Source(name, lambda: asyncio.wrap_future(executor.submit(read)), description=description, gaps=gaps)
