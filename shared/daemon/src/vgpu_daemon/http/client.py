"""Requests a page from another service of this node, on its Unix socket. It uses h11, which the server has imported already."""

import asyncio
import os
import socket
from http import HTTPStatus
from pathlib import Path

import h11


class BadResponse(ValueError):
    """Raised when a response is not HTTP, not successful or too long."""


async def get(socket_path: Path, target: str, *, timeout_s: float, max_bytes: int) -> bytes:
    """Returns the body of the response to a GET of `target`.

    Raises:
        OSError: no process listens there, or it disconnects or times out before its response is complete.
        BadResponse: the response is not HTTP, its status is not 200, or it exceeds `max_bytes`.
    """
    http = h11.Connection(h11.CLIENT)
    request = h11.Request(method="GET", target=target, headers=[("Host", "localhost"), ("Connection", "close")])
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK) as connection:
        _connect(connection, socket_path)
        async with asyncio.timeout(timeout_s):
            await asyncio.get_running_loop().sock_sendall(connection, http.send(request) + http.send(h11.EndOfMessage()))
            await _receive_all(connection, http, max_bytes=max_bytes)
    try:
        return _read_body(http)
    except h11.RemoteProtocolError as exc:
        raise BadResponse(f"invalid HTTP response: {exc}") from exc


def _connect(connection: socket.socket, path: Path) -> None:
    """Follows no symbolic link: a less trusted service may own the directory, and could link to any socket in this container."""
    descriptor = os.open(path, os.O_PATH | os.O_NOFOLLOW)
    try:
        connection.connect(f"/proc/self/fd/{descriptor}")  # on a Unix socket this succeeds or fails at once
    finally:
        os.close(descriptor)


async def _receive_all(connection: socket.socket, http: h11.Connection, *, max_bytes: int) -> None:
    received_bytes = 0
    while chunk := await asyncio.get_running_loop().sock_recv(connection, 1 << 16):
        received_bytes += len(chunk)
        if received_bytes > max_bytes:
            raise BadResponse(f"the response exceeds {max_bytes} bytes")
        http.receive_data(chunk)


def _read_body(http: h11.Connection) -> bytes:
    body = bytearray()
    while True:
        match http.next_event():
            case h11.Response(status_code=status) if status != HTTPStatus.OK:
                raise BadResponse(f"the HTTP status is {status}")
            case h11.Data(data=data):
                body += data
            case h11.EndOfMessage():
                return bytes(body)
            case h11.NEED_DATA:
                raise ConnectionResetError("the connection was closed before the end of the response")
