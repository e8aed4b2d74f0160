"""Hands open sockets to other processes, and notifies them whenever a socket is opened or closed later.

registry receives the registration sockets. A standby dra-plugin receives them too, plus the sockets on which this one serves
kubelet, nri-plugin and registry. So clients stay queued in them during a restart.
"""

import asyncio
import os
import socket
from collections import deque
from collections.abc import AsyncGenerator, Mapping
from contextlib import ExitStack, asynccontextmanager, suppress
from pathlib import Path

import structlog

from vgpu_daemon import handover, sockets
from vgpu_daemon.grpc.client import REDIAL_PAUSE_S
from vgpu_daemon.handover import HandoverComplete, SocketOpened, SocketWithdrawn
from vgpu_daemon.waiting import is_set_within
from vgpu_dra.open_sockets import Listener, OpenSockets

_log = structlog.get_logger()

_WAIT_S = 1.0
_MAX_SESSIONS = 8  # two registries, a standby dra-plugin, and some whose exit has not been noticed yet


class HandoverService:
    """Sends the open sockets to each process that connects."""

    def __init__(self, opened: OpenSockets) -> None:
        self._opened = opened
        self._sessions: set[asyncio.Event] = set()
        self._served: set[asyncio.Event] = set()

    @property
    def has_receiver(self) -> bool:
        """Whether a connected process has received all sockets."""
        return bool(self._served)

    async def serve(self, path: Path, *, mode: int = sockets.OUR_GROUP) -> None:
        """Serves on a new socket at `path` until cancelled. `mode` says who may connect.

        Raises:
            StartFailed: the socket cannot be made.
        """
        loop = asyncio.get_running_loop()
        self._opened.on_change = lambda: loop.call_soon_threadsafe(self._wake)
        with sockets.publish(path, mode=mode, kind=handover.KIND) as listener, ExitStack() as at_end:
            at_end.callback(sockets.withdraw, path, sockets.identity(path))
            async with asyncio.TaskGroup() as sessions:
                latest: deque[asyncio.Task[None]] = deque()
                while True:
                    try:
                        connection, _ = await sockets.accept(listener)
                    except OSError as exc:
                        _log.warning("cannot accept connections", socket=str(path), error=exc.strerror)
                        await asyncio.sleep(_WAIT_S)
                        continue
                    latest.append(sessions.create_task(self._hand_over(connection)))
                    if len(latest) > _MAX_SESSIONS:
                        latest.popleft().cancel()

    def _wake(self) -> None:
        for changed in self._sessions:
            changed.set()

    async def _hand_over(self, connection: socket.socket) -> None:
        changed = asyncio.Event()
        self._sessions.add(changed)
        sent: dict[str, Listener] = {}
        with connection:
            try:
                await self._send_changes(connection, sent)
                await handover.send_complete(connection)
                _log.info("sockets handed over", sockets=len(sent))
                self._served.add(changed)
                # The receiver sends nothing, so the connection becomes readable only when the receiver closes it.
                asyncio.get_running_loop().add_reader(connection, self._end_session, connection, changed)
                while changed in self._served:
                    await changed.wait()
                    changed.clear()
                    await self._send_changes(connection, sent)
            except OSError as exc:
                _log.info("socket handover peer disconnected", reason=exc.strerror)
            finally:
                self._end_session(connection, changed)
                self._sessions.discard(changed)

    def _end_session(self, connection: socket.socket, changed: asyncio.Event) -> None:
        asyncio.get_running_loop().remove_reader(connection)
        self._served.discard(changed)
        changed.set()

    async def _send_changes(self, connection: socket.socket, sent: dict[str, Listener]) -> None:
        """Sends the differences between the open sockets and `sent`, which the receiver already has, and updates `sent`."""
        current = self._opened.current()
        for name, listener in current.items():
            if sent.get(name) is not listener:
                await handover.send_opened(connection, name, descriptor=listener.descriptor, inode=listener.inode)
                sent[name] = listener
        for name in sent.keys() - current.keys():
            await handover.send_withdrawn(connection, name)
            del sent[name]


@asynccontextmanager
async def receiving_sockets(places: Mapping[Path, OpenSockets]) -> AsyncGenerator[None]:
    """Receives the sockets that the active dra-plugin hands over at these paths, for the duration of the block.

    The currently open sockets are received before the block starts. On exit, everything that was sent has been read.
    """
    inheritances = [_SocketReceiver(opened, path) for path, opened in places.items()]
    async with asyncio.TaskGroup() as taking:
        tasks = [taking.create_task(inheritance.serve(), name="inheritance") for inheritance in inheritances]
        for inheritance in inheritances:
            await is_set_within(inheritance.is_complete, _WAIT_S)
        yield
        with suppress(TimeoutError):
            async with asyncio.timeout(_WAIT_S):
                for inheritance in inheritances:
                    await inheritance.is_disconnected.wait()
        for task in tasks:
            task.cancel()


class _SocketReceiver:
    """Receives the sockets that are handed over at `path`.

    `is_complete` is set once the initial set of sockets was received, or if there is no sender. `is_disconnected` is set while
    there is no connection.
    """

    def __init__(self, opened: OpenSockets, path: Path) -> None:
        self._opened = opened
        self._path = os.fspath(path)
        self.is_complete = asyncio.Event()
        self.is_disconnected = asyncio.Event()

    async def serve(self) -> None:
        """Keeps the sockets up to date until cancelled."""
        while True:
            with suppress(OSError), socket.socket(socket.AF_UNIX, handover.KIND | socket.SOCK_NONBLOCK) as connection:
                await asyncio.get_running_loop().sock_connect(connection, self._path)
                self.is_disconnected.clear()
                await self._receive(connection)
            self.is_disconnected.set()
            self.is_complete.set()
            await asyncio.sleep(REDIAL_PAUSE_S)

    async def _receive(self, connection: socket.socket) -> None:
        while (message := await handover.receive(connection)) is not None:
            match message:
                case SocketOpened(name, listener, inode):
                    self._opened.keep(name, Listener(listener, inode))
                case SocketWithdrawn(name):
                    self._opened.forget(name.__eq__)
                case HandoverComplete():
                    self.is_complete.set()
