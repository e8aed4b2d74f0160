"""Hands listening sockets from one process to another, over a unix socket of its own.

The kernel queues the clients of a listening socket as long as any process has it open. So no connection fails while the serving
process restarts, and that process needs no permission to create sockets.

Each message is a character and the name of a socket. `+` carries the descriptor of a socket to serve. Before the name it has the
inode of the socket's file, with which the receiver can check that the file was not replaced. `-` names a socket to close. `=` has
no name, and means that all current sockets have been sent.
"""

import socket
from dataclasses import dataclass

from vgpu_daemon.sockets import call_when_ready

KIND = socket.SOCK_SEQPACKET
_MAX_BYTES = 512


@dataclass(frozen=True, slots=True)
class SocketOpened:
    """A message with a socket to serve. It replaces an earlier socket of the same name."""

    name: str
    listener: socket.socket
    inode: int


@dataclass(frozen=True, slots=True)
class SocketWithdrawn:
    """A message that names a socket to stop serving."""

    name: str


class HandoverComplete:
    """A message that follows the last of the sockets that were open when the connection was made."""


Message = SocketOpened | SocketWithdrawn | HandoverComplete


async def send_opened(connection: socket.socket, name: str, *, descriptor: int, inode: int) -> None:
    """Sends what `receive` returns as SocketOpened. `connection` is non-blocking, as for the other messages.

    Raises:
        OSError: the receiver has gone.
    """
    await send(connection, f"+{inode} {name}".encode(), descriptor)


async def send_withdrawn(connection: socket.socket, name: str) -> None:
    """Sends what `receive` returns as SocketWithdrawn. Raises as `send_opened` does."""
    await send(connection, f"-{name}".encode())


async def send_complete(connection: socket.socket) -> None:
    """Sends what `receive` returns as HandoverComplete. Raises as `send_opened` does."""
    await send(connection, b"=")


async def send(connection: socket.socket, message: bytes, *descriptors: int) -> None:
    """Sends a message of any kind, which `receive_any` returns. Raises as `send_opened` does."""
    await call_when_ready(lambda: socket.send_fds(connection, [message], descriptors), connection, writes=True)


async def receive(connection: socket.socket) -> Message | None:
    """The next message. None when the sender has gone. `connection` is non-blocking.

    Raises:
        OSError: the connection broke, or the message is malformed.
    """
    raw, descriptors = await receive_any(connection, max_bytes=_MAX_BYTES)
    kind, name = raw[:1], raw[1:].decode()
    match kind, descriptors:
        case b"+", [descriptor]:
            inode, _, name = name.partition(" ")
            return SocketOpened(name, socket.socket(fileno=descriptor), int(inode))
        case b"-", []:
            return SocketWithdrawn(name)
        case b"=", []:
            return HandoverComplete()
        case b"", []:
            return None
    raise OSError(f"malformed message {raw[:40]!r} with {len(descriptors)} descriptors")


async def receive_any(connection: socket.socket, *, max_bytes: int) -> tuple[bytes, list[int]]:
    """The next message of any kind, with at most one descriptor. It is empty when the sender has gone.

    Raises:
        OSError: the connection broke.
    """
    message, descriptors, _, _ = await call_when_ready(lambda: socket.recv_fds(connection, max_bytes, 1), connection)
    return message, descriptors
