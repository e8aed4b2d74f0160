"""One connection to the gRPC server: checks who the client is, and what it sends."""

import asyncio
import os
import struct
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Any, cast

import structlog
from grpclib.protocol import H2Protocol

from vgpu_daemon import sockets
from vgpu_daemon.grpc import closed_streams, context
from vgpu_daemon.grpc.acceptor import Acceptor
from vgpu_daemon.grpc.batching import BatchingTransport
from vgpu_daemon.grpc.limits.connections import ConcurrencyLimit, ConnectionLimiter
from vgpu_daemon.grpc.limits.traffic import TrafficCounter, TrafficLimit
from vgpu_daemon.grpc.streams import BoundedProcessor
from vgpu_daemon.waiting import is_set_within

_log = structlog.get_logger()

# A connection takes some 24 KiB of memory, and each call that waits for its request 16 KiB more.
_FEW_CONNECTIONS = ConcurrencyLimit(of_all=256, of_group=256)
_FEW_STREAMS = ConcurrencyLimit(of_all=1024, of_group=1024)


@dataclass(frozen=True, slots=True, kw_only=True)
class PeerLimits:
    """The limits that a server applies to its clients.

    Only `allowed_uids` may connect; None allows every uid that can open the socket. The clients of all sockets of one name share
    the limits `of_group` of `connections` and `streams`. A connection beyond the limits waits until another one ends. A request
    must be complete `receive_s` seconds after its headers. A connection without a call is closed after `idle_s` seconds; None
    keeps it open, which kubelet requires. A connection that sends more than `budget` is closed; None allows any amount.
    """

    # Root, and our own uid: on a node both are 0, in tests they differ.
    allowed_uids: frozenset[int] | None = field(default_factory=lambda: frozenset({0, os.geteuid()}))
    max_message_bytes: int = 1 << 20
    connections: ConcurrencyLimit = _FEW_CONNECTIONS
    streams: ConcurrencyLimit = _FEW_STREAMS
    receive_s: float = 10.0
    idle_s: float | None = None
    budget: TrafficLimit | None = None


class Connection(H2Protocol):
    """One client's HTTP/2 connection, with `limits` enforced.

    `streams` counts the open calls of all connections. `on_end` is called once, when the connection has closed.
    """

    def __init__(
        self,
        plain: H2Protocol,
        acceptor: Acceptor,
        *,
        limits: PeerLimits,
        streams: ConnectionLimiter,
        on_end: Callable[[Connection], None],
    ) -> None:
        super().__init__(plain.handler, plain.config, plain.h2_config)
        closed_streams.limit()
        self.acceptor = acceptor
        self.has_called = False
        self._limits = limits
        self._streams = streams
        self._on_end = on_end
        self._is_rejected = False
        self._is_closed = True  # until connection_made()
        self._is_lost = asyncio.Event()
        self._idle_timer: asyncio.TimerHandle | None = None
        self._traffic = None if limits.budget is None else TrafficCounter(limits.budget)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        pid, uid, gid = sockets.peer_credentials(transport.get_extra_info("socket"))
        self.peer = context.Peer(pid=pid, uid=uid, gid=gid)
        if self._limits.allowed_uids is not None and uid not in self._limits.allowed_uids:
            _log.warning("connection rejected", socket=self.acceptor.name, peer_pid=pid, uid=uid, reason="uid not allowed")
            self._is_rejected = True
            cast(asyncio.Transport, transport).abort()
            return
        self._is_closed = False
        super().connection_made(BatchingTransport(cast(asyncio.Transport, transport)))
        self.processor = BoundedProcessor(
            self.handler,
            self.connection,
            max_message_bytes=self._limits.max_message_bytes,
            limiter=self._streams,
            group=self.acceptor.name,
        )
        if self._limits.budget is not None:
            cast(Any, self.connection)._connection.decoder.max_header_list_size = self._limits.budget.headers_bytes
        self._watch_idleness()

    def data_received(self, data: bytes) -> None:
        if self._is_closed:
            return
        if self._traffic is not None and not self._traffic.allows(data):
            _log.debug("connection dropped: too much data", socket=self.acceptor.name)
            self._is_closed = True
            # Not close(), which waits until the client has read what was sent to it.
            cast(Any, self.connection)._transport.abort()
            return
        self.acceptor.turns.do(partial(self._handle, data))

    def connection_lost(self, exc: BaseException | None) -> None:
        self._is_closed = True
        self._is_lost.set()
        if self._idle_timer is not None:
            self._idle_timer.cancel()
        self._on_end(self)
        if not self._is_rejected:
            super().connection_lost(exc)

    def send_goaway(self, *, last_processed: int | None = None) -> None:
        """Sends the HTTP/2 frame GOAWAY by hand: h2's close_connection() would also block the answers to running calls.

        The client may retry the calls after the stream `last_processed`. None stands for the last stream that has arrived.
        """
        if self._is_closed or self.connection.is_closing():  # after a client's GOAWAY, grpclib has no transport
            return
        inner = cast(Any, self.connection)
        last = inner._connection.highest_inbound_stream_id if last_processed is None else last_processed
        inner._transport.write(b"\0\0\x08\x07\0\0\0\0\0" + struct.pack(">II", last, 0))

    def _handle(self, data: bytes) -> None:
        if self._is_closed:
            return
        try:
            super().data_received(data)
        except Exception:  # noqa: BLE001 - the bytes may be hostile: they end this connection only
            _log.debug("connection dropped: protocol error", socket=self.acceptor.name)
            self.close("malformed frames")

    def close(self, reason: str) -> None:
        """Closes the connection and cancels its calls."""
        if not self._is_closed:
            self._is_closed = True
            self.processor.close(reason)

    async def close_after_client(self, reason: str, *, within_s: float) -> None:
        """Sends EOF, waits up to `within_s` seconds for the client to close its end, and closes the connection."""
        if self._is_closed or self.connection.is_closing():
            return
        self._is_closed = True
        self.handler.close()  # cancels the calls, whose answers could not be sent
        try:
            cast(Any, self.connection)._transport.write_eof()
            await is_set_within(self._is_lost, within_s)
        finally:
            self.processor.close(reason)

    def _watch_idleness(self) -> None:
        """Closes the connection if it has no call now. Otherwise checks again after `idle_s`."""
        idle_s = self._limits.idle_s
        if idle_s is None:
            return
        if self._idle_timer is not None and not self.processor.streams:
            self.close("idle")
            return
        self._idle_timer = asyncio.get_running_loop().call_later(idle_s, self._watch_idleness)
