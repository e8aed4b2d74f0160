"""Reads the usage document from the monitor's Unix socket. The monitor is less trusted than dra-plugin, and optional."""

from pathlib import Path

from vgpu_daemon.http import client
from vgpu_state import usage
from vgpu_state.jsonshape import ShapeError

_TIMEOUT_S = 2.0
_MAX_BYTES = 2 << 20  # a container takes about 1 KiB


async def read_document(path: Path) -> bytes | None:
    """The body of the response. None if no monitor responds in time.

    Raises:
        ShapeError: the response is not HTTP, too long or not successful.
    """
    try:
        return await client.get(path, usage.PATH, timeout_s=_TIMEOUT_S, max_bytes=_MAX_BYTES)
    except OSError:
        return None
    except client.BadResponse as exc:
        raise ShapeError(str(exc)) from exc
