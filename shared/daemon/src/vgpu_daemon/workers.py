"""Threads for work that blocks, such as writing files. Work that has begun always runs to its end."""

from __future__ import annotations

import asyncio
import contextvars
import threading
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from typing import TypeVar

import structlog

_log = structlog.get_logger()
_T = TypeVar("_T")

# Measured in dra-plugin. More threads slow the event loop down, since all share one interpreter lock: with eight, GetInfo takes
# twice as long while many claims are prepared. With fewer, work waits longer for a slow disk: at 10 ms a write, 32 Prepares take
# 0.6 s on four threads and 0.9 s on three.
THREADS = 4


@dataclass(slots=True)
class _Queue:
    """`users` are the work that has the turn, and the work that waits for it."""

    turn: asyncio.Lock = field(default_factory=asyncio.Lock)
    users: int = 0


class Workers:
    """At most four pieces of work at a time, beside the event loop."""

    def __init__(self) -> None:
        self._executor = ThreadPoolExecutor(THREADS, thread_name_prefix="worker")
        self._queues: dict[str, _Queue] = {}

    async def run(self, work: Callable[[], _T], *, queues: Iterable[str] = ()) -> _T:
        """The result of `work`, which must be safe to repeat: when the caller is cancelled, the work goes on without it.

        `queues` are names, such as the uid of a claim. Of all work with the same name, one piece at a time occupies a thread.
        """
        with ExitStack() as turns:
            for name in sorted(set(queues)):  # always in this order, so that two callers never wait for each other
                await self._take_turn(name, turns)
            job = self._executor.submit(contextvars.copy_context().run, work)
            loop, end_turns = asyncio.get_running_loop(), turns.pop_all().close
        try:
            return await asyncio.wrap_future(job)
        finally:
            if job.done():
                end_turns()
            else:  # the caller is cancelled, and the work still has its thread
                job.add_done_callback(lambda _: _call_soon(loop, end_turns))

    async def _take_turn(self, name: str, turns: ExitStack) -> None:
        queue = self._queues.setdefault(name, _Queue())
        queue.users += 1
        turns.callback(self._leave, name)
        await queue.turn.acquire()
        turns.callback(queue.turn.release)

    def _leave(self, name: str) -> None:
        self._queues[name].users -= 1
        if not self._queues[name].users:
            del self._queues[name]


class Errand:
    """One piece of work that nobody waits for. It has a thread of its own, so that it occupies none of the `Workers`."""

    def __init__(self, name: str, work: Callable[[], object]) -> None:
        self._name = name
        self._work = work
        self._executor = ThreadPoolExecutor(1, thread_name_prefix=name)
        self._guard = threading.Lock()
        self._is_asked = False

    def ask(self) -> None:
        """Starts the work soon. Further calls before it has started change nothing; a call while it runs starts it once more."""
        with self._guard:
            if self._is_asked:
                return
            self._is_asked = True
        self._executor.submit(self._run)

    def _run(self) -> None:
        with self._guard:
            self._is_asked = False
        try:
            self._work()
        except Exception:  # noqa: BLE001 - the root of a thread: nobody else would see the error
            _log.exception("background task failed", errand=self._name)


def _call_soon(loop: asyncio.AbstractEventLoop, act: Callable[[], object]) -> None:
    with suppress(RuntimeError):  # the loop was closed while the work went on, and nobody waits any more
        loop.call_soon_threadsafe(act)
