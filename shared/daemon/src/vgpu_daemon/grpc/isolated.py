"""Runs a grpclib call in a task of its own, so that a cancellation of its caller is never lost.

When a connection breaks, grpclib cancels the task that runs the call, and turns the cancellation into an error of its own. If the
program cancels the same task at that moment, grpclib hides that too: the task keeps running, and awaiting it blocks forever.
"""

import asyncio
from collections.abc import Coroutine
from typing import Any

from grpclib.exceptions import StreamTerminatedError

_CANCEL_GRACE_S = 1.0  # how long a cancelled call may take to finish; after that it is abandoned


async def run_isolated[T](call: Coroutine[Any, Any, T], *, timeout_s: float | None = None) -> T:
    """Runs the call in its own task and returns its result. A cancelled caller always gets its CancelledError.

    Raises:
        TimeoutError: the call did not end within `timeout_s` seconds.
        StreamTerminatedError: the peer closed the connection.
    """
    task = asyncio.get_running_loop().create_task(call)
    task.add_done_callback(_retrieve_exception)
    try:
        done, _ = await asyncio.wait((task,), timeout=timeout_s)
    finally:
        if not task.done():
            task.cancel()
            await asyncio.wait((task,), timeout=_CANCEL_GRACE_S)
    if not done:
        raise TimeoutError(f"the call timed out after {timeout_s} s")
    try:
        return task.result()
    except AttributeError as exc:
        # grpclib uses a connection although it was lost before its first bytes, and fails on its missing transport.
        if exc.name != "_transport":
            raise
        raise StreamTerminatedError("closed during setup") from exc


def _retrieve_exception(task: asyncio.Task[Any]) -> None:
    """Retrieves the exception of an abandoned call, because asyncio logs exceptions that are never retrieved."""
    if not task.cancelled():
        task.exception()
