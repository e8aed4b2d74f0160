"""Waits for a condition by checking it again and again, for conditions that nothing reports."""

import asyncio
import time
from collections.abc import Awaitable, Callable
from typing import Any

PATIENCE_S = 60.0
"""How long a test waits for what comes at once on an idle machine. Only a test that fails waits so long."""

_POLL_S = 0.01
_CLUSTER_POLL_S = 0.1
_SLOW_AFTER_S = 3.0
_SLOW_POLL_S = 0.5


class NotSettled(Exception):
    """Raised when the node did not come to what a test waits for; says what it was then."""


async def until(condition: Callable[[], Awaitable[Any]], *, timeout_s: float = PATIENCE_S) -> None:
    """Returns once the awaited `condition` holds.

    Raises:
        TimeoutError: it did not within `timeout_s`.
    """
    async with asyncio.timeout(timeout_s):
        while not await condition():
            await asyncio.sleep(_POLL_S)


def wait_until(holds: Callable[[], Any], what: str, *, timeout_s: float = PATIENCE_S) -> None:
    """Returns when `holds` answers true.

    Raises:
        NotSettled: it did not within `timeout_s`; says `what`.
    """
    began = time.monotonic()
    while not holds():
        waited_s = time.monotonic() - began
        if waited_s > timeout_s:
            raise NotSettled(f"not within {timeout_s:g} s: {what}")
        time.sleep(_CLUSTER_POLL_S if waited_s < _SLOW_AFTER_S else _SLOW_POLL_S)
