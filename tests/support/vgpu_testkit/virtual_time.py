"""A virtual clock for the event loop of a test. Tests get it from the `virtual_time` fixture.

The clock stands still while the loop has work: callbacks, ready sockets, a thread pool job that it awaits, or a
`BackgroundJob`. When there is none, the clock jumps to the next timer. Computation thus takes no time, and timers fire in the
same order under any load.

It cannot see other processes, or other threads. Wait for those inside `paused()`.

The package looptime does not fit: it lets real time pass during thread pool jobs, which every service here uses.
"""

import asyncio
import selectors
import time
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any

import pytest

from vgpu_daemon.workers import BackgroundJob

# The kernel may deliver a loopback TCP segment after `send` has returned, so a long jump waits briefly for I/O first.
_LONG_JUMP_S, _DELIVERY_S = 1.0, 0.005
# asyncio runs timers up to a nanosecond early. Code that then waits for the remainder would spin on a clock that never moves.
_ITERATION_S = 1e-9


class VirtualTime:
    """While it is installed, it replaces the loop's clock, `time.monotonic` and `time.perf_counter`."""

    def __init__(self) -> None:
        self._origin_s = float(int(time.monotonic()))
        self._elapsed_s = 0.0
        self._jobs: set[asyncio.Future[Any]] = set()
        self._background_jobs: list[BackgroundJob] = []  # once for each unfinished request
        self._waiting_threads = 0
        self._is_paused = self._are_threads_blocked = self._is_installed = False

    @property
    def now_s(self) -> float:
        """Virtual seconds since the test began."""
        return round(self._elapsed_s, 5)

    def since(self, earlier_s: float) -> float:
        """Virtual seconds since an earlier `now_s`, to the millisecond."""
        return round(self._elapsed_s - earlier_s, 3)

    async def advance(self, seconds: float) -> None:
        """Returns when everything that is due in less than `seconds` has run."""
        passed = asyncio.Event()
        asyncio.get_running_loop().call_later(seconds, passed.set)
        await passed.wait()

    def wait_in_thread(self, loop: asyncio.AbstractEventLoop, wait: Callable[[], Awaitable[object]]) -> None:
        """Blocks the calling thread pool job until `wait` has returned on the loop. The clock does not wait for it meanwhile."""

        async def counted() -> None:
            self._waiting_threads += 1
            try:
                await wait()
            finally:
                self._waiting_threads -= 1

        asyncio.run_coroutine_threadsafe(counted(), loop).result()

    @contextmanager
    def paused(self) -> Iterator[None]:
        """No timer expires within the context, however long it takes."""
        self._is_paused = True
        try:
            yield
        finally:
            self._is_paused = False

    @contextmanager
    def threads_blocked(self) -> Iterator[None]:
        """Within the context the clock does not wait for thread pool jobs. For jobs that the test itself blocks."""
        self._are_threads_blocked = True
        try:
            yield
        finally:
            self._are_threads_blocked = False

    @contextmanager
    def installed(self, loop: asyncio.AbstractEventLoop) -> Iterator[None]:
        selector = vars(loop)["_selector"]
        read, wrap = partial(self._read, time.monotonic), partial(self._track, asyncio.wrap_future)
        ask = partial(self._track_background, loop, BackgroundJob.ask)
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(self, "_is_installed", True)
            patch.setattr(time, "monotonic", read)  # loop.time() calls it
            patch.setattr(time, "perf_counter", read)
            patch.setattr(selector, "select", partial(self._select, selector, selector.select))
            patch.setattr(asyncio, "wrap_future", wrap)
            patch.setattr(asyncio.futures, "wrap_future", wrap)  # run_in_executor() calls it
            patch.setattr(BackgroundJob, "ask", lambda job: ask(job))
            yield

    def _read(self, real: Callable[[], float]) -> float:
        # A module that is first imported during the test may keep this function.
        return self._origin_s + self._elapsed_s if self._is_installed else real()

    def _track(self, wrap: Callable[..., asyncio.Future[Any]], job: object, **options: object) -> asyncio.Future[Any]:
        future = wrap(job, **options)
        self._jobs.add(future)
        future.add_done_callback(self._jobs.discard)
        return future

    def _track_background(
        self, loop: asyncio.AbstractEventLoop, ask: Callable[[BackgroundJob], None], job: BackgroundJob
    ) -> None:
        self._background_jobs.append(job)
        ask(job)
        job._executor.submit(loop.call_soon_threadsafe, self._background_jobs.remove, job)  # its only thread keeps the order

    def _has_running_threads(self) -> bool:
        return not self._are_threads_blocked and len(self._jobs) + len(set(self._background_jobs)) > self._waiting_threads

    def _select(
        self, selector: selectors.BaseSelector, select: Callable[[float | None], list[Any]], timeout_s: float | None
    ) -> list[Any]:
        self._elapsed_s += _ITERATION_S
        if not timeout_s:
            return select(timeout_s)
        if self._is_paused or self._has_running_threads():
            return select(None)
        has_sockets = len(selector.get_map()) > 1  # The loop always watches its own wake-up socket.
        ready = select(_DELIVERY_S if has_sockets and timeout_s >= _LONG_JUMP_S else 0)
        if not ready:
            self._elapsed_s += timeout_s
        return ready
