"""Keeps a service running after SIGTERM until dra-plugin releases it. This module does not know what they wait for.

The service connects to a socket of dra-plugin, and sends nothing. dra-plugin sends heartbeats, then the release. So the order
in which the containers receive SIGTERM does not matter, and a service does not wait for a dra-plugin that is absent or hangs.
"""

import asyncio
import os
import socket
from collections.abc import Awaitable, Callable, Coroutine, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from vgpu_daemon import sockets

_SOCKET = "stop.sock"
_HEARTBEAT, _RELEASE = b".", b"!"
_HEARTBEAT_S = 1.0
_SILENCE_S = 10.0  # enough for the supervisor to restart a killed dra-plugin
_RETRY_S = 0.2


class Barrier:
    """The barrier's server side, in dra-plugin. The first caller starts `work`, and all callers wait until it has finished."""

    def __init__(self, work: Callable[[], Coroutine[Any, Any, None]]) -> None:
        self._work = work
        self._task: asyncio.Task[None] | None = None

    async def wait(self) -> None:
        await asyncio.wait([self._start()])

    async def serve(self, directory: Path) -> None:
        """Serves `wait_for_release` in this directory until cancelled.

        Raises:
            StartFailed: the socket cannot be created.
        """
        path = directory / _SOCKET
        with sockets.publish(path, mode=sockets.OUR_GROUP) as listener:
            identity = sockets.identity(path)
            try:
                await self._accept(listener)
            finally:
                sockets.withdraw(path, identity)

    def _start(self) -> asyncio.Task[None]:
        if self._task is None or self._task.done():
            self._task = asyncio.create_task(self._work(), name="shutdown barrier")
        return self._task

    async def _accept(self, listener: socket.socket) -> None:
        async with asyncio.TaskGroup() as clients:
            while True:
                try:
                    connection, _ = await sockets.accept(listener)
                except OSError:  # out of file descriptors
                    await asyncio.sleep(_RETRY_S)
                else:
                    clients.create_task(self._hold(connection))

    async def _hold(self, connection: socket.socket) -> None:
        task = self._start()
        with connection, suppress(OSError):
            try:
                while not task.done():
                    connection.send(_HEARTBEAT)
                    await asyncio.wait([task], timeout=_HEARTBEAT_S)
            finally:
                connection.send(_RELEASE)


async def wait_for_release(directory: Path) -> None:
    """Waits until the barrier in this directory releases the caller or is silent for 10 s. Returns at once if there is none."""
    loop = asyncio.get_running_loop()
    retry_until_s = loop.time()
    while True:
        with suppress(OSError, TimeoutError), socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK) as client:
            await loop.sock_connect(client, os.fspath(directory / _SOCKET))
            while received := await asyncio.wait_for(loop.sock_recv(client, 1), _SILENCE_S):
                if received == _RELEASE:
                    return
                retry_until_s = loop.time() + _SILENCE_S
        if loop.time() >= retry_until_s:
            return
        await asyncio.sleep(_RETRY_S)


@contextmanager
def delayed(stop: asyncio.Event, wait: Callable[[], Awaitable[None]]) -> Iterator[asyncio.Event]:
    """An event that is set after `stop`, once `wait` has returned or failed."""
    released = asyncio.Event()

    async def follow() -> None:
        await stop.wait()
        try:
            await wait()
        finally:
            released.set()

    task = asyncio.create_task(follow(), name="delayed stop")
    try:
        yield released
    finally:
        task.cancel()
