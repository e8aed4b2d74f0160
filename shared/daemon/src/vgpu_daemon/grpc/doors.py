"""Accepts the connections of one listening socket, one in each round of the event loop, so that all sockets get their turn.

What a door does not accept waits in the kernel's queue of that socket, and takes no room from the clients of other sockets.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable

import structlog

from vgpu_daemon.grpc.limits.crowd import Crowd
from vgpu_daemon.grpc.limits.turns import Turns

_log = structlog.get_logger()

_CONNECTION_S = 0.0005  # what the beginning and the end of a connection cost on the event loop
_RETRY_S = 1.0  # after the process or the kernel had no room for a connection


class Door:
    """One listening socket of a server. `name` is its tenant, which may have several.

    Each connection that it accepts is counted in `crowd`. If there is no room, the door waits for `look_again`.
    """

    def __init__(
        self,
        listener: socket.socket,
        *,
        name: str,
        turns: Turns,
        crowd: Crowd,
        make_protocol: Callable[[Door], asyncio.Protocol],
    ) -> None:
        self.name = name
        self.turns = turns
        self._listener = listener
        self._crowd = crowd
        self._make_protocol = make_protocol
        self._loop = asyncio.get_running_loop()
        self._is_open = self._is_listening = False
        self._connecting: set[asyncio.Task[object]] = set()

    def open(self) -> None:
        self._listener.setblocking(False)
        self._is_open = True
        self.look_again()

    def close(self) -> None:
        """Accepts nothing any more. Connections that were accepted stay."""
        if self._is_open:
            self._stop_listening()
            self._is_open = False
            self._listener.close()

    def look_again(self) -> None:
        """There may be room for a connection again."""
        if self._is_open and not self._is_listening and self._crowd.has_room(self.name):
            self._loop.add_reader(self._listener, self._accept)
            self._is_listening = True

    def _stop_listening(self) -> None:
        if self._is_listening:
            self._loop.remove_reader(self._listener)
            self._is_listening = False

    def _accept(self) -> None:
        if self.turns.is_busy:
            self._stop_listening()
            self.turns.do(self.look_again)
            return
        if not self._crowd.has_room(self.name):
            self._stop_listening()
            return
        try:
            client, _ = self._listener.accept()
        except (BlockingIOError, InterruptedError, ConnectionAbortedError):
            return
        except OSError as exc:
            _log.warning("cannot accept connections", socket=self.name, error=exc.strerror, again_in_s=_RETRY_S)
            self._stop_listening()
            self._loop.call_later(_RETRY_S, self.look_again)
            return
        self._crowd.enter(self.name)
        self.turns.charge(_CONNECTION_S)
        client.setblocking(False)
        task: asyncio.Task[object] = self._loop.create_task(
            self._loop.connect_accepted_socket(lambda: self._make_protocol(self), client)
        )
        self._connecting.add(task)
        task.add_done_callback(self._connecting.discard)
