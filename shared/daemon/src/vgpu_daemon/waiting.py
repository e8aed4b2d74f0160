"""Waiting for an event or for a time, whichever comes first, and deadlines that the called code can see."""

import asyncio
import math
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from contextvars import Context, ContextVar, copy_context

_deadline_s: ContextVar[float] = ContextVar("deadline_s", default=math.inf)


async def is_set_within(event: asyncio.Event, seconds: float | None) -> bool:
    """Returns whether the event is set within `seconds`. None waits forever."""
    try:
        async with asyncio.timeout(seconds):
            await event.wait()
    except TimeoutError:
        return event.is_set()
    return True


@asynccontextmanager
async def deadline(seconds: float) -> AsyncIterator[None]:
    """An `asyncio.timeout` that the called code can query with `time_left_s`, to fail early instead of starting a long wait.

    A task that is created within the block inherits the deadline.
    """
    token = _deadline_s.set(min(_deadline_s.get(), asyncio.get_running_loop().time() + seconds))
    try:
        async with asyncio.timeout(seconds):
            yield
    finally:
        _deadline_s.reset(token)


def time_left_s() -> float:
    """The time until the earliest enclosing `deadline`. Infinite without one."""
    return _deadline_s.get() - asyncio.get_running_loop().time()


def without_deadline() -> Context:
    """Returns a copy of the current context that has no deadline, for a task that serves several callers."""
    context = copy_context()
    context.run(_deadline_s.set, math.inf)
    return context
