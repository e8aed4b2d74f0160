"""Warns while the driver reports thread IDs instead of PIDs, which the external library cannot follow.

Few programs are affected, so the node keeps its shares. The built-in library finds the ID under which it is listed.
"""

import asyncio
from collections.abc import Callable
from contextlib import suppress

import structlog

from vgpu_gpus.inventory import Inventory
from vgpu_state.errors import NotReady

_log = structlog.get_logger()

_POLL_S = 60.0
_REPEAT_S = 45 * 60.0  # an Event expires after an hour, and `kubectl vgpu doctor` reads only that


async def warn_of_thread_ids(inventory: Callable[[], Inventory], on_warning: Callable[[str], None]) -> None:
    """Logs the warning and passes it to `on_warning`, repeatedly until cancelled. `inventory` may raise NotReady."""
    while True:
        warning = None
        with suppress(NotReady):
            warning = inventory().thread_ids_warning
        if warning:
            _log.warning("GPU driver reports thread IDs", reason=warning)
            on_warning(warning)
        await asyncio.sleep(_REPEAT_S if warning else _POLL_S)
