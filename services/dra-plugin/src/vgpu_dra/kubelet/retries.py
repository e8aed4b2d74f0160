"""Retries transient errors within one call from kubelet, because kubelet itself retries only after a minute or more."""

import asyncio
from collections.abc import Awaitable, Callable

from vgpu_daemon import backoff
from vgpu_state.errors import VgpuError

_FIRST_S = 0.25
_LONGEST_S = 2.0  # most transient errors last only seconds


async def retry_transient[T](act: Callable[[], Awaitable[T]], *, over: tuple[type[VgpuError], ...], for_s: float) -> T:
    """Awaits `act`, and retries with backoff while it raises one of the errors in `over`.

    The last attempt starts within `for_s` seconds from now, and its error is raised.
    """
    loop = asyncio.get_running_loop()
    deadline = loop.time() + for_s
    delays = backoff.delays_s(first_s=_FIRST_S, longest_s=_LONGEST_S)
    while True:
        try:
            return await act()
        except over:
            delay = next(delays)
            if loop.time() + delay > deadline:
                raise
        await asyncio.sleep(delay)
