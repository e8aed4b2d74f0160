"""Reads the debug pages of the active instance, so that a new one can tell the faults of an update from those of the node."""

import json
from pathlib import Path
from typing import Any

from vgpu_daemon.http import client

_TIMEOUT_S = 5.0
_MAX_BYTES = 64 << 20


async def read_debug_page(socket_path: Path, name: str) -> dict[str, Any] | None:  # Any: whatever JSON can hold
    """Returns the JSON object at /debug/`name`. None if the instance does not respond with one."""
    try:
        page = json.loads(await client.get(socket_path, f"/debug/{name}", timeout_s=_TIMEOUT_S, max_bytes=_MAX_BYTES))
    except OSError, ValueError:
        return None
    return page if isinstance(page, dict) else None
