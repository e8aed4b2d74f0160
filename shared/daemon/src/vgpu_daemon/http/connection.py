"""One HTTP connection: reads its requests one after the other, and answers each when it is its turn.

h11 knows the protocol. A whole server, such as aiohttp's, would be less to write. But each of our processes has this endpoint,
and loading aiohttp took a third of the time of their start.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Container
from dataclasses import dataclass, replace
from http import HTTPStatus
from typing import Protocol, cast

import h11

_MAX_UNREAD_BYTES = 64 * 1024


@dataclass(frozen=True, slots=True, kw_only=True)
class Answer:
    """What a client gets. One that accepts gzip gets `gzipped` instead of `body`, if there is one."""

    body: bytes
    gzipped: bytes | None = None
    status: HTTPStatus = HTTPStatus.OK
    content_type: str = "text/plain; charset=utf-8"
    headers: tuple[tuple[str, str], ...] = ()


class Host(Protocol):
    """The server that the connection belongs to."""

    def entered(self, guest: HttpConnection) -> None:
        """The connection was made."""

    def left(self, guest: HttpConnection) -> None:
        """The connection has ended."""

    def take_turn(self, guest: HttpConnection, path: str) -> float:
        """In how many seconds the guest's request is answered."""

    def answer(self, method: str, path: str) -> Answer:
        """The answer to a request."""


class HttpConnection(asyncio.Protocol):
    """Ends if no whole request has come `silent_s` seconds after its start, or after the last answer."""

    def __init__(self, host: Host, *, silent_s: float) -> None:
        self._host = host
        self._silent_s = silent_s
        self._http = h11.Connection(h11.SERVER)
        self._next_step: asyncio.TimerHandle | None = None
        self._waiting: h11.Request | None = None
        self._is_taken = True  # the client has read all that was sent
        self.address = ""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self._transport.set_write_buffer_limits(high=0)
        self.address, *_ = transport.get_extra_info("peername") or ("",)  # None if the client has gone already
        self._do_next(self.abort, in_s=self._silent_s)
        self._host.entered(self)

    def connection_lost(self, exc: Exception | None) -> None:
        self._drop_next_step()
        self._host.left(self)

    def data_received(self, data: bytes) -> None:
        self._http.receive_data(data)
        self._read()
        if len(self._http.trailing_data[0]) > _MAX_UNREAD_BYTES:  # requests that the client has sent ahead
            self.abort()

    def pause_writing(self) -> None:
        self._is_taken = False

    def resume_writing(self) -> None:
        self._is_taken = True
        self._go_on()

    def abort(self) -> None:
        """Ends the connection at once, whatever is unsent."""
        self._transport.abort()

    def evict(self, *, urgent_paths: Container[str]) -> None:
        """Closes the connection at once. A waiting request for one of these paths gets its response first."""
        if self._waiting is not None and self._waiting.target.decode() in urgent_paths:
            self._answer(self._waiting)
        self._drop_next_step()
        self.abort()

    def _read(self) -> None:
        """Has the next request answered, if its head is here and the one before has its answer."""
        try:
            request = self._http.next_event()
            if isinstance(request, h11.Request):
                self._http.next_event()  # the end of a request without a body
                self._waiting = request
                self._do_next(lambda: self._answer(request), in_s=self._host.take_turn(self, request.target.decode()))
        except h11.RemoteProtocolError:
            self._transport.close()

    def _answer(self, request: h11.Request) -> None:
        self._waiting = None
        self._do_next(self.abort, in_s=self._silent_s)
        answer = self._host.answer(request.method.decode(), request.target.decode())
        if answer.gzipped and _accepts_gzip(request):
            answer = replace(answer, body=answer.gzipped, headers=(*answer.headers, ("Content-Encoding", "gzip")))
        headers = [("Content-Type", answer.content_type), ("Content-Length", str(len(answer.body))), *answer.headers]
        head = h11.Response(status_code=answer.status, reason=answer.status.phrase, headers=headers)
        body = [] if request.method == b"HEAD" else [h11.Data(data=answer.body)]
        self._transport.write(b"".join(self._http.send(event) or b"" for event in (head, *body, h11.EndOfMessage())))
        if self._is_taken:
            self._go_on()

    def _go_on(self) -> None:
        """Turns to the next request, which may be here already."""
        if self._http.our_state is h11.DONE and self._http.their_state is h11.DONE:
            self._http.start_next_cycle()
            self._read()
        else:  # the client wants no further answer, or sends a body, which nobody reads
            self._transport.close()

    def _do_next(self, act: Callable[[], None], *, in_s: float) -> None:
        """Plans the one thing that this connection does by itself. It takes the place of the one before."""
        self._drop_next_step()
        self._next_step = asyncio.get_running_loop().call_later(in_s, act)

    def _drop_next_step(self) -> None:
        if self._next_step is not None:
            self._next_step.cancel()


def _accepts_gzip(request: h11.Request) -> bool:
    values = (value for name, value in request.headers if name == b"accept-encoding")
    return any(one.strip() == b"gzip" for value in values for one in value.split(b","))
