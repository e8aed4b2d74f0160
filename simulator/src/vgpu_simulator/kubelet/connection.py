"""The stand-in kubelet's connection to a unix socket: a grpclib channel that behaves like grpc-go's.

Relies on private names of grpclib 0.4.9 and h2 (`_get_authority`, `_protocol_factory`, `_frame_dispatch_table`), which the
distribution pins.
"""

import asyncio
import os
from collections.abc import Callable, Coroutine
from contextlib import suppress
from math import inf
from typing import Any, Final, cast

import grpclib.client
from google.protobuf.message import DecodeError
from grpclib.config import Configuration
from grpclib.const import Status
from grpclib.encoding.base import CodecBase
from grpclib.exceptions import GRPCError, StreamTerminatedError
from grpclib.protocol import H2Protocol
from h2.config import H2Configuration
from h2.events import Event
from hyperframe.frame import Frame, GoAwayFrame

from vgpu_daemon.grpc.isolated import run_isolated

_NOT_PROCESSED: Final = "not processed before GOAWAY"
# Source: grpc-go, defaultClientMaxReceiveMessageSize.
_MAX_RECEIVE_BYTES: Final = 4 << 20


class KubeletChannel(grpclib.client.Channel):
    """A connection to one unix socket, whose state can be watched.

    Ready means that the server's first bytes, its SETTINGS, have arrived: grpc-go counts no earlier moment.
    """

    def __init__(self, path: str, *, on_change: Callable[[], None] = lambda: None) -> None:
        super().__init__(path=path, codec=_GrpcGoCodec())
        self._on_change = on_change
        self._link: _Link | None = None

    @property
    def is_ready(self) -> bool:
        return self._link is not None and self._link.settled.is_set() and not self._link.lost.is_set()

    async def connect(self) -> None:
        """Returns once the connection is ready.

        Raises:
            OSError: nobody listens on the path, or the connection was closed before it was ready.
        """
        link = cast("_Link", await self.__connect__())  # made by _protocol_factory below
        await link.settled.wait()
        if link.lost.is_set():
            raise ConnectionResetError("connection closed before the server preface was received")

    async def wait_lost(self) -> None:
        if self._link is not None:
            await self._link.lost.wait()

    async def aclose(self) -> None:
        link = self._link
        self.close()
        if link is not None:
            link.abort()
            await link.lost.wait()

    def _get_authority(self, host: str, port: int) -> str:
        # Source: grpc-go sends this for every unix: target since 1.31.
        return "localhost"

    def _protocol_factory(self) -> H2Protocol:
        self._link = _Link(self._config, self._h2_config, on_change=self._on_change)
        return self._link


async def processed[T](ask: Callable[[], Coroutine[Any, Any, T]]) -> T:
    """The answer to a call. If the server's GOAWAY says that it was not processed, it is made once more, as by grpc-go."""
    try:
        return await run_isolated(ask())
    except StreamTerminatedError as exc:
        if str(exc) != _NOT_PROCESSED:
            raise
    return await run_isolated(ask())


class _Link(H2Protocol):
    """One HTTP/2 connection that says when it is settled (ready or lost) and when it is lost.

    It is lost for further calls at the server's GOAWAY. Those that the server has begun to answer go on, as with grpc-go.
    """

    def __init__(self, config: Configuration, h2_config: H2Configuration, *, on_change: Callable[[], None]) -> None:
        super().__init__(grpclib.client.Handler(), config, h2_config)
        self._on_change = on_change
        self._transport: asyncio.BaseTransport | None = None
        self._last_processed: float = inf
        self.settled = asyncio.Event()
        self.lost = asyncio.Event()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = transport
        super().connection_made(transport)
        # h2's own handler ends the connection, and grpclib all calls with it.
        cast("Any", self.connection)._connection._frame_dispatch_table[GoAwayFrame] = self._go_away

    def _go_away(self, frame: GoAwayFrame) -> tuple[list[Frame], list[Event]]:
        cast("Any", self.handler).connection_lost = True  # the channel dials anew for the next call
        self._last_processed = frame.last_stream_id
        self._end_unprocessed()
        self._note_lost()
        return [], []

    def _end_unprocessed(self) -> None:
        for number, stream in self.processor.streams.items():
            if number > self._last_processed:
                stream.__terminated__(_NOT_PROCESSED)

    def data_received(self, data: bytes) -> None:
        super().data_received(data)
        if not self.settled.is_set():
            self.settled.set()
            self._on_change()

    def connection_lost(self, exc: BaseException | None) -> None:
        self._read_rest()
        for stream in self.processor.streams.values():
            if stream.trailers_received.is_set():
                stream.wrapper = None  # the answer is complete, though nobody has read it yet: grpclib must not fail the call
        super().connection_lost(exc)
        self._end_unprocessed()  # those that were sent while the GOAWAY was on its way
        self._note_lost()

    def _read_rest(self) -> None:
        """Reads what the server sent before it closed the connection. After a failed write asyncio does not, and grpc-go does."""
        assert self._transport is not None
        if not hasattr(self.connection, "_transport"):
            return  # this end has closed it, and grpclib cannot read any more
        with suppress(OSError):
            while data := os.read(self._transport.get_extra_info("socket").fileno(), 1 << 16):
                self.data_received(data)

    def _note_lost(self) -> None:
        self.lost.set()
        self.settled.set()
        self._on_change()

    def abort(self) -> None:
        """Ends the connection without waiting for a peer that does not read."""
        if isinstance(self._transport, asyncio.WriteTransport):
            self._transport.abort()


class _GrpcGoCodec(CodecBase):
    """Decodes what grpc-go would accept: at most 4 MiB, and text that is UTF-8. Messages are protobuf's or betterproto's."""

    __content_subtype__ = "proto"

    def encode(self, message: object, message_type: type) -> bytes:
        return cast("bytes", cast("Any", message).SerializeToString())

    def decode(self, data: bytes, message_type: type) -> object:
        if len(data) > _MAX_RECEIVE_BYTES:
            raise GRPCError(
                Status.RESOURCE_EXHAUSTED,
                f"grpc: received message larger than max ({len(data)} vs. {_MAX_RECEIVE_BYTES})",
            )
        try:
            return cast("object", cast("Any", message_type).FromString(data))
        except (ValueError, EOFError, DecodeError) as exc:
            raise GRPCError(Status.INTERNAL, f"grpc: failed to unmarshal the received message: {exc}") from exc
