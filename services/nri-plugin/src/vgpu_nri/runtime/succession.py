"""Hands the open connection to the runtime over to the standby instances of nri-plugin, which wait for the lock.

From the moment a plugin connects, containerd 2 starts no container on the node until the slowest terminating container has exited
(containerd#14083). So the next instance does not reconnect: it continues with its predecessor's connection.

The active instance listens on a socket. A standby connects, and receives the connection at once, and again whenever there is
a new one. So the handover also survives a crash. An instance that replaces a killed one in the same container receives the
connection from the supervisor process (`vgpu_daemon.keeper`).
"""

import asyncio
import json
import os
import select
import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

import structlog

from vgpu_daemon import handover, sockets
from vgpu_daemon.keeper import DescriptorStore
from vgpu_nri.protocol.session import Session, State

_log = structlog.get_logger()
_RETRY_S = 0.1
_MAX_BYTES = 4096
_NOTHING = b"{}"  # there is no connection to take over


@dataclass(frozen=True, slots=True)
class InheritedSession:
    """A session, and its connection to the runtime."""

    session: Session
    connection: socket.socket


class Standby:
    """The standby side of the handover. It holds the active instance's latest connection."""

    def __init__(self, path: Path, descriptor_store: DescriptorStore | None) -> None:
        self._path = path
        self._inheritance: InheritedSession | None = None
        for message, descriptor in ({} if descriptor_store is None else descriptor_store.take()).items():
            self._take(message.encode(), [descriptor])

    @property
    def has_connection(self) -> bool:
        return self._inheritance is not None

    @asynccontextmanager
    async def following(self) -> AsyncIterator[None]:
        """Receives connections during the block."""
        task = asyncio.create_task(self._follow(), name="succession")
        try:
            yield
        finally:
            task.cancel()
            await asyncio.wait((task,))

    def inherit(self) -> InheritedSession | None:
        """Returns the predecessor's last connection if it is still open. The caller owns it from now on."""
        inheritance, self._inheritance = self._inheritance, None
        if inheritance is not None and _is_peer_closed(inheritance.connection):
            inheritance.connection.close()
            return None
        return inheritance

    async def _follow(self) -> None:
        loop = asyncio.get_running_loop()
        while True:
            with socket.socket(socket.AF_UNIX, handover.KIND | socket.SOCK_NONBLOCK) as predecessor, suppress(OSError):
                await loop.sock_connect(predecessor, os.fspath(self._path))
                try:
                    while (sent := await handover.receive_any(predecessor, max_bytes=_MAX_BYTES))[0]:
                        self._take(*sent)
                finally:
                    with suppress(OSError):  # what it sent just before it exited
                        while (last := socket.recv_fds(predecessor, _MAX_BYTES, 1))[0]:
                            self._take(last[0], last[1])
            await asyncio.sleep(_RETRY_S)

    def _take(self, message: bytes, descriptors: list[int]) -> None:
        if self._inheritance is not None:
            self._inheritance.connection.close()
            self._inheritance = None
        connections = [socket.socket(fileno=descriptor) for descriptor in descriptors]
        if message == _NOTHING:
            return
        try:
            (connection,) = connections
            self._inheritance = InheritedSession(_decode(message), connection)
        except (ValueError, TypeError) as exc:
            _log.warning("cannot take over connection from another version", reason=str(exc))
            for unusable in connections:
                unusable.close()


class HandoverServer:
    """The active side of the handover. It sends its connection to the standby instances."""

    def __init__(self, path: Path, descriptor_store: DescriptorStore | None) -> None:
        self._path = path
        self._descriptor_store = descriptor_store
        self._waiting: set[socket.socket] = set()
        self._offer: tuple[bytes, tuple[int, ...]] = (_NOTHING, ())

    @asynccontextmanager
    async def served(self) -> AsyncIterator[None]:
        """Accepts standby instances during the block.

        Raises:
            StartFailed: the socket cannot be made.
        """
        with sockets.publish(self._path, mode=0o600, kind=handover.KIND) as listener:
            identity = sockets.identity(self._path)
            accepting = asyncio.create_task(self._accept(listener), name="successors")
            try:
                yield
            finally:
                accepting.cancel()
                await asyncio.wait((accepting,))
                sockets.withdraw(self._path, identity)
                for successor in self._waiting:
                    successor.close()

    def offer(self, session: Session, connection: socket.socket) -> None:
        """Sends the connection to all current and future standby instances."""
        self._replace(_encode(session), connection.fileno())

    def withdraw(self) -> None:
        """Makes all standby instances close their copy of the connection."""
        self._replace(_NOTHING)

    def _replace(self, message: bytes, *descriptors: int) -> None:
        self._offer = message, descriptors
        self._send_connection(*self._waiting)
        if self._descriptor_store is not None:
            self._descriptor_store.put({message.decode(): descriptor for descriptor in descriptors})

    async def _accept(self, listener: socket.socket) -> None:
        while True:
            successor, _ = await sockets.accept(listener)
            for exited in [standby for standby in self._waiting if _is_peer_closed(standby)]:
                self._forget(exited)
            self._waiting.add(successor)
            self._send_connection(successor)

    def _send_connection(self, *successors: socket.socket) -> None:
        message, descriptors = self._offer
        for successor in successors:
            try:
                socket.send_fds(successor, [message], descriptors)
            except OSError:  # it has exited, or does not read
                self._forget(successor)

    def _forget(self, successor: socket.socket) -> None:
        self._waiting.discard(successor)
        successor.close()


def _is_peer_closed(connection: socket.socket) -> bool:
    """Whether the other end is closed. There may still be bytes to read."""
    poll = select.poll()
    poll.register(connection, select.POLLRDHUP)
    return bool(poll.poll(0))


def _encode(session: Session) -> bytes:
    return json.dumps(
        {
            "is_synchronized": session.state is State.SYNCHRONIZED,
            "session_id": session.id,
            "runtime_name": session.runtime_name,
            "runtime_version": session.runtime_version,
            "synchronized_since": session.synchronized_since,
        }
    ).encode()


def _decode(message: bytes) -> Session:
    return Session.resumed(**json.loads(message))
