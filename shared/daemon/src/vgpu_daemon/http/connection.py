"""One HTTP connection: reads its requests in sequence, and responds to each after the delay that the server sets.

h11 implements the protocol. A complete server such as aiohttp's would need less code, but each of our processes has this
endpoint, and importing aiohttp took a third of their startup time.
"""

import asyncio
from collections.abc import Callable, Container
from dataclasses import dataclass, replace
from http import HTTPStatus
from typing import Protocol, cast

import h11

_MAX_UNREAD_BYTES = 64 * 1024


@dataclass(frozen=True, slots=True, kw_only=True)
class HttpResponse:
    """An HTTP response. A client that accepts gzip gets `gzipped` instead of `body`, if it is set.

    `phrase` replaces the standard reason phrase of the status line.
    """

    body: bytes
    gzipped: bytes | None = None
    status: HTTPStatus = HTTPStatus.OK
    phrase: str = ""
    content_type: str = "text/plain; charset=utf-8"
    headers: tuple[tuple[str, str], ...] = ()


class ConnectionOwner(Protocol):
    """The server that the connection belongs to."""

    def on_connected(self, connection: HttpConnection) -> None:
        """Registers a new connection."""

    def on_disconnected(self, connection: HttpConnection) -> None:
        """Removes a closed connection."""

    def take_turn(self, connection: HttpConnection, path: str) -> float:
        """Schedules a request of this connection. Returns the seconds to wait before responding."""

    def answer(self, method: str, path: str) -> HttpResponse:
        """Returns the response to a request."""


class HttpConnection(asyncio.Protocol):
    """A connection that closes if no complete request arrives within `silent_s` seconds of its start or last response."""

    def __init__(self, host: ConnectionOwner, *, silent_s: float) -> None:
        self._host = host
        self._silent_s = silent_s
        self._http = h11.Connection(h11.SERVER)
        self._timer: asyncio.TimerHandle | None = None
        self._waiting: h11.Request | None = None
        self._is_drained = True  # the client has read all that was sent
        self.address = ""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self._transport.set_write_buffer_limits(high=0)
        self.address, *_ = transport.get_extra_info("peername") or ("",)  # None if the client has gone already
        self._schedule(self.abort, in_s=self._silent_s)
        self._host.on_connected(self)

    def connection_lost(self, exc: Exception | None) -> None:
        self._cancel_timer()
        self._host.on_disconnected(self)

    def data_received(self, data: bytes) -> None:
        self._http.receive_data(data)
        self._read()
        if len(self._http.trailing_data[0]) > _MAX_UNREAD_BYTES:  # pipelined requests
            self.abort()

    def pause_writing(self) -> None:
        self._is_drained = False

    def resume_writing(self) -> None:
        self._is_drained = True
        # Not from within asyncio's write callback, which would close a closed transport again.
        asyncio.get_running_loop().call_soon(self._next_request)

    def abort(self) -> None:
        """Closes the connection immediately, and discards unsent data."""
        self._transport.abort()

    def evict(self, *, urgent_paths: Container[str]) -> None:
        """Closes the connection at once. A waiting request for one of these paths gets its response first."""
        if self._waiting is not None and self._waiting.target.decode() in urgent_paths:
            self._answer(self._waiting)
        self._cancel_timer()
        self.abort()

    def _read(self) -> None:
        """Schedules the response to the next request, if its headers have arrived and the previous request is answered."""
        try:
            request = self._http.next_event()
            if isinstance(request, h11.Request):
                self._http.next_event()  # the end of a request without a body
                self._waiting = request
                self._schedule(lambda: self._answer(request), in_s=self._host.take_turn(self, request.target.decode()))
        except h11.RemoteProtocolError:
            self._transport.close()

    def _answer(self, request: h11.Request) -> None:
        self._waiting = None
        self._schedule(self.abort, in_s=self._silent_s)
        response = self._host.answer(request.method.decode(), request.target.decode())
        if response.gzipped and _accepts_gzip(request):
            response = replace(response, body=response.gzipped, headers=(*response.headers, ("Content-Encoding", "gzip")))
        headers = [("Content-Type", response.content_type), ("Content-Length", str(len(response.body))), *response.headers]
        head = h11.Response(status_code=response.status, reason=response.phrase or response.status.phrase, headers=headers)
        body = [] if request.method == b"HEAD" else [h11.Data(data=response.body)]
        self._transport.write(b"".join(self._http.send(event) or b"" for event in (head, *body, h11.EndOfMessage())))
        if self._is_drained:
            self._next_request()

    def _next_request(self) -> None:
        """Continues with the next request, which may be buffered already."""
        if self._transport.is_closing():
            return
        if self._http.our_state is h11.DONE and self._http.their_state is h11.DONE:
            self._http.start_next_cycle()
            self._read()
        else:  # the client closes the connection, or sends a body, which is never read
            self._transport.close()

    def _schedule(self, act: Callable[[], None], *, in_s: float) -> None:
        """Schedules the connection's next timed action, and cancels the previous one."""
        self._cancel_timer()
        self._timer = asyncio.get_running_loop().call_later(in_s, act)

    def _cancel_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()


def _accepts_gzip(request: h11.Request) -> bool:
    values = (value for name, value in request.headers if name == b"accept-encoding")
    return any(coding.strip() == b"gzip" for value in values for coding in value.split(b","))
