"""Sends the HTTP/2 frames that one iteration of the event loop produces in a single system call.

grpclib writes the headers, the message and the trailers of a call separately. Each write wakes the peer, which then runs its
event loop and its HTTP/2 parser for a few bytes.
"""

import asyncio
from typing import Any

_BATCH_BYTES = 64 << 10  # asyncio's high-water mark, so that a large message still gets backpressure


class BatchingTransport(asyncio.Transport):
    """A transport that batches writes, with only the methods that are used. `write_eof`, `close` and `abort` flush first."""

    def __init__(self, transport: asyncio.Transport) -> None:
        super().__init__()
        self._transport = transport
        self._loop = asyncio.get_running_loop()
        self._batch = bytearray()

    def write(self, data: bytes | bytearray | memoryview) -> None:
        if not self._batch:
            self._loop.call_soon(self.flush)
        self._batch += data
        if len(self._batch) >= _BATCH_BYTES:
            self.flush()

    def write_eof(self) -> None:
        self.flush()
        self._transport.write_eof()

    def close(self) -> None:
        self.flush()
        self._transport.close()

    def abort(self) -> None:
        self.flush()
        self._transport.abort()

    def is_closing(self) -> bool:
        return self._transport.is_closing()

    def get_extra_info(self, name: str, default: Any = None) -> Any:  # Any: asyncio's own signature
        return self._transport.get_extra_info(name, default)

    def get_protocol(self) -> asyncio.BaseProtocol:
        return self._transport.get_protocol()

    def flush(self) -> None:
        """Sends the buffered bytes now, without waiting for the end of the event loop's iteration."""
        batch, self._batch = self._batch, bytearray()
        if batch and not self._transport.is_closing():
            self._transport.write(batch)
