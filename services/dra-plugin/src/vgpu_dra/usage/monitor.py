"""Reads the usage document from the monitor's Unix socket. The monitor is less trusted than dra-plugin, and optional."""

from __future__ import annotations

import asyncio
import os
import socket
from pathlib import Path

from vgpu_state import usage
from vgpu_state.jsonshape import ShapeError

_TIMEOUT_S = 2.0
_MAX_BYTES = 2 << 20  # a container takes about 1 KiB
_REQUEST = f"GET {usage.PATH} HTTP/1.0\r\n\r\n".encode()


async def read_document(path: Path) -> bytes | None:
    """The body of the response. None if no monitor responds in time.

    Raises:
        ShapeError: the response is too long or not successful.
    """
    try:
        async with asyncio.timeout(_TIMEOUT_S):
            response = await _exchange(path)
    except OSError:
        return None
    head, _, body = response.partition(b"\r\n\r\n")
    if response and head.split(b" ", 2)[1:2] != [b"200"]:
        raise ShapeError("the HTTP status is not 200")
    return body or None


async def _exchange(path: Path) -> bytes:
    loop = asyncio.get_running_loop()
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK) as connection:
        _connect(connection, path)
        await loop.sock_sendall(connection, _REQUEST)
        response = bytearray()
        while chunk := await loop.sock_recv(connection, 1 << 16):
            response += chunk
            if len(response) > _MAX_BYTES:
                raise ShapeError(f"the response exceeds {_MAX_BYTES} bytes")
        return bytes(response)


def _connect(connection: socket.socket, path: Path) -> None:
    """Follows no symbolic link: the monitor owns the directory, and a link could lead to any socket in this container."""
    descriptor = os.open(path, os.O_PATH | os.O_NOFOLLOW)
    try:
        connection.connect(f"/proc/self/fd/{descriptor}")  # on a Unix socket this succeeds or fails at once
    finally:
        os.close(descriptor)
