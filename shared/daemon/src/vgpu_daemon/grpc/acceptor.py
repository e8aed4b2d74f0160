"""Accepts the connections of a listening socket, one per iteration of the event loop, so that no socket starves the others.

A connection that is not accepted yet waits in the kernel's backlog of that socket, and does not count against any limit.
"""

import asyncio
import socket
from collections.abc import Callable

import structlog

from vgpu_daemon.grpc.limits.connections import ConnectionLimiter
from vgpu_daemon.grpc.limits.tenant_scheduler import TenantScheduler

_log = structlog.get_logger()

_CONNECTION_S = 0.0005  # the event loop's time for opening and closing a connection
_RETRY_S = 1.0  # after accept() failed, as when file descriptors or memory ran out


class Acceptor:
    """Accepts connections on one listening socket of a server. `name` is its tenant, which may have several sockets.

    Each accepted connection is counted in `limiter`. At the limit, accepting pauses until `resume` is called.
    """

    def __init__(
        self,
        listener: socket.socket,
        *,
        name: str,
        turns: TenantScheduler,
        limiter: ConnectionLimiter,
        make_protocol: Callable[[Acceptor], asyncio.Protocol],
    ) -> None:
        self.name = name
        self.turns = turns
        self._listener = listener
        self._limiter = limiter
        self._make_protocol = make_protocol
        self._loop = asyncio.get_running_loop()
        self._is_open = self._is_listening = False
        self._connecting: set[asyncio.Task[object]] = set()

    def open(self) -> None:
        self._listener.setblocking(False)
        self._is_open = True
        self.resume()

    def close(self) -> None:
        """Closes the listening socket. Accepted connections stay open."""
        if self._is_open:
            self._stop_listening()
            self._is_open = False
            self._listener.close()

    def resume(self) -> None:
        """Resumes accepting, if the limit allows another connection."""
        if self._is_open and not self._is_listening and self._limiter.has_room(self.name):
            self._loop.add_reader(self._listener, self._accept)
            self._is_listening = True

    def _stop_listening(self) -> None:
        if self._is_listening:
            self._loop.remove_reader(self._listener)
            self._is_listening = False

    def _accept(self) -> None:
        if self.turns.is_busy:
            self._stop_listening()
            self.turns.do(self.resume)
            return
        if not self._limiter.has_room(self.name):
            self._stop_listening()
            return
        try:
            client, _ = self._listener.accept()
        except BlockingIOError, InterruptedError, ConnectionAbortedError:
            return
        except OSError as exc:
            _log.warning("cannot accept connections", socket=self.name, error=exc.strerror, again_in_s=_RETRY_S)
            self._stop_listening()
            self._loop.call_later(_RETRY_S, self.resume)
            return
        self._limiter.enter(self.name)
        self.turns.charge(_CONNECTION_S)
        client.setblocking(False)
        task: asyncio.Task[object] = self._loop.create_task(
            self._loop.connect_accepted_socket(lambda: self._make_protocol(self), client)
        )
        self._connecting.add(task)
        task.add_done_callback(self._connecting.discard)
