"""Checks the size of a message, and limits the number of calls on one HTTP/2 connection. Each call is one HTTP/2 stream.

Uses private names of grpclib 0.4.9, as `server` does.
"""

from collections.abc import Callable
from typing import Any, cast

from grpclib.protocol import EventsProcessor
from h2.errors import ErrorCodes
from h2.events import DataReceived, Event, RequestReceived, StreamReset

from vgpu_daemon.grpc.limits.connections import ConnectionLimiter

_GRPC_PREFIX_BYTES = 5


class BoundedProcessor(EventsProcessor):
    """An HTTP/2 event processor that rejects calls and messages beyond the limits, without disturbing other calls."""

    def __init__(
        self,
        handler: Any,  # Any: grpclib's own, which have no public names
        connection: Any,
        *,
        max_message_bytes: int,
        limiter: ConnectionLimiter,
        group: str,
    ) -> None:
        super().__init__(handler, connection)
        self._max_message_bytes = max_message_bytes
        self._limiter = limiter
        self._group = group

    def process_request_received(self, event: RequestReceived) -> None:
        if not self._limiter.enter(self._group):
            # REFUSED_STREAM says that the call was not processed, so that a gRPC client may repeat it.
            cast(Any, self.connection)._connection.reset_stream(event.stream_id, ErrorCodes.REFUSED_STREAM)
            return
        stream = self.connection.create_stream(stream_id=event.stream_id)
        release = self.register(stream)
        self.handler.accept(stream, cast(Any, event.headers), release)
        # The task of a call releases the call at its end. A task that is cancelled before its first step never does.
        cast(Any, self.handler)._tasks[stream].add_done_callback(lambda _: release())

    def register(self, stream: Any) -> Callable[[], None]:
        """Returns an idempotent function that releases the stream and removes it from the count of open calls."""
        release = super().register(stream)

        def release_once() -> None:
            if stream.id in self.streams:
                self._limiter.leave(self._group)
                release()

        return release_once

    def process(self, event: Event) -> None:
        try:
            super().process(event)
        except NotImplementedError:
            return  # grpclib does not know this type of frame; the connection goes on

    def process_data_received(self, event: DataReceived) -> None:
        stream = self.streams.get(event.stream_id)
        super().process_data_received(event)
        if stream is None or not stream.closable:
            return  # an earlier frame of the same read has reset this stream
        # Every method takes one message, so all bytes of a stream belong to that message.
        if stream.data_received > self._max_message_bytes + _GRPC_PREFIX_BYTES:
            stream.reset_nowait(ErrorCodes.ENHANCE_YOUR_CALM)
            stream.__terminated__("message too large")
            self._cancel(stream)

    def process_stream_reset(self, event: StreamReset) -> None:
        stream = self.streams.get(event.stream_id)
        if stream is not None:
            stream.__terminated__("stream reset")
            self._cancel(stream)

    def _cancel(self, stream: Any) -> None:  # Any: grpclib.protocol.Stream has no public name
        if stream in cast(Any, self.handler)._tasks:  # a finished call may have left the table already
            self.handler.cancel(stream)


def reject_short_reads(stream: Any) -> None:  # Any: grpclib.protocol.Stream has no public name
    """Makes the stream fail a message that ends after its prefix. grpclib's own check is an assert, which the images remove."""
    receive = stream.recv_data

    async def recv_data(size: int) -> bytes:
        data: bytes = await receive(size)
        if stream.data_received and len(data) < size:
            raise EOFError
        return data

    stream.recv_data = recv_data
