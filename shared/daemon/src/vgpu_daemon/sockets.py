"""Publishes unix sockets, and checks that their paths are short enough.

A socket is made under a temporary name and renamed when it listens, so that a client never finds one that is not ready.
"""

import asyncio
import errno
import os
import socket
import struct
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

from vgpu_daemon.run import BadUsage, StartFailed

MAX_PATH_BYTES = 107  # the kernel's field sun_path has 108, and the last is NUL
OUR_GROUP = 0o660  # for a socket that registry connects to: it runs in our group, but as a user of its own
_UCRED = struct.Struct("iII")


def check_path(path: Path, *, option: str) -> None:
    """Checks that the path is short enough for a socket. `option` is the command-line option that the path comes from.

    Raises:
        BadUsage: the path has more than 107 bytes.
    """
    length = len(os.fsencode(path))
    if length > MAX_PATH_BYTES:
        raise BadUsage(
            f"socket path {path} has {length} bytes; a unix socket allows at most {MAX_PATH_BYTES}; choose a shorter --{option}"
        )


def fits(path: Path) -> bool:
    return len(os.fsencode(path)) <= MAX_PATH_BYTES


def publish(path: Path, *, mode: int, kind: int = socket.SOCK_STREAM) -> socket.socket:
    """Returns a listening socket at `path`. It replaces an older one atomically, so a client never finds the path missing.

    The temporary name begins with a dot, which kubelet ignores in its plug-in directory. It is short, so that it fits wherever
    `path` fits.

    Raises:
        StartFailed: the socket cannot be made there, or the path is too long for `check_path`.
    """
    staged = path.with_name(f".{os.getpid()}")
    listener = socket.socket(socket.AF_UNIX, kind | socket.SOCK_NONBLOCK)
    try:
        staged.unlink(missing_ok=True)
        listener.bind(os.fspath(staged))
        os.chmod(staged, mode)  # no client can connect before listen()
        listener.listen(128)
        os.rename(staged, path)
    except OSError as exc:
        listener.close()
        with suppress(OSError):
            staged.unlink()
        raise StartFailed(f"cannot publish socket {path}: {exc.strerror or exc}") from exc
    return listener


def withdraw(path: Path, listener_identity: tuple[int, int]) -> None:
    """Removes the socket at `path`, unless another process has replaced it by its own."""
    if is_same(path, listener_identity):
        with suppress(OSError):
            path.unlink()


def identity(path: Path) -> tuple[int, int]:
    """Device and inode of the file at `path`. A link is not followed."""
    status = os.stat(path, follow_symlinks=False)
    return status.st_dev, status.st_ino


def is_same(path: Path, expected: tuple[int, int]) -> bool:
    """Whether the file at `path` has this identity. False when there is no file."""
    try:
        return identity(path) == expected
    except OSError:
        return False


def is_dead(path: Path) -> bool:
    """Whether `path` is a socket without a listener, such as that of a killed process."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK) as caller:
        # is_socket() first: connecting to a regular file fails with ECONNREFUSED too. Other errors, such as a full backlog or a
        # missing permission, mean that there is a listener.
        return path.is_socket() and fits(path) and caller.connect_ex(os.fspath(path)) == errno.ECONNREFUSED


def peer_credentials(connection: socket.socket) -> tuple[int, int, int]:
    """Returns the PID, UID and GID of the process at the other end. The PID is 0 outside our PID namespace."""
    return _UCRED.unpack(connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _UCRED.size))


def has_listener(path: Path) -> bool:
    """Whether a process listens on the socket at `path`, and this process may connect to it.

    The listener notices nothing: the kernel rejects a datagram client for its type only after it has found the listener.
    """
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as caller:
        return fits(path) and caller.connect_ex(os.fspath(path)) == errno.EPROTOTYPE


def remove_dead(path: Path) -> bool:
    """Removes the socket at `path` if it has no listener. Returns whether it did."""
    if not is_dead(path):
        return False
    with suppress(FileNotFoundError):
        path.unlink()
    return True


async def accept(listener: socket.socket) -> tuple[socket.socket, Any]:  # Any: an address of the socket's family
    """Works like asyncio's `sock_accept`, which drops a client that connects at the moment of its cancellation."""
    connection, address = await call_when_ready(listener.accept, listener)
    connection.setblocking(False)
    return connection, address


async def call_when_ready[Result](call: Callable[[], Result], watched: socket.socket, *, writes: bool = False) -> Result:
    """Retries a call on a non-blocking socket until it does not block. A cancellation never loses the call's result."""
    loop = asyncio.get_running_loop()
    watch, forget = (loop.add_writer, loop.remove_writer) if writes else (loop.add_reader, loop.remove_reader)
    while True:
        with suppress(BlockingIOError):
            return call()
        ready = asyncio.Event()
        watch(watched, ready.set)
        try:
            await ready.wait()
        finally:
            forget(watched)
