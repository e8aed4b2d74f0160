"""Connects the socket of the runtime with the two ttrpc connections that it carries. Does not know what the calls mean."""

import asyncio
import socket
from collections.abc import Callable, Coroutine
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import Any

from vgpu_nri.protocol import mux
from vgpu_nri.protocol.errors import ProtocolViolation
from vgpu_nri.protocol.mux import PLUGIN_CONN, RUNTIME_CONN
from vgpu_nri.protocol.ttrpc.connection import ClientConnection, ServerConnection
from vgpu_nri.protocol.ttrpc.envelope import Request, Response
from vgpu_nri.protocol.ttrpc.events import ClientEvent, RequestMalformed, RequestReceived, ResponseReceived, ServerEvent
from vgpu_nri.runtime.stream import Stream
from vgpu_state.errors import NotReady, VgpuError

_INVALID_ARGUMENT = 3
# The kernel buffers about 200 KiB per socket. If a message may not fit, its start must be consumed so that the rest can arrive.
_MAX_LEFT_BYTES = 64 << 10

Deferred = Callable[[], Coroutine[Any, Any, Response]]
Serve = Callable[[Request], Response | Deferred]
Spawn = Callable[[Coroutine[Any, Any, None]], asyncio.Task[None]]  # into the session's task group


class CloseReason(StrEnum):
    UNREACHABLE = "unreachable"
    RUNTIME_CLOSED = "runtime_closed"
    PROTOCOL_VIOLATION = "protocol_violation"
    REGISTRATION_REFUSED = "registration_refused"
    NOT_SYNCHRONIZED = "not_synchronized"
    SHUTDOWN = "shutdown"
    FOREIGN_RUNTIME = "foreign_runtime"
    UNCONFIRMED = "unconfirmed"


@dataclass(frozen=True, slots=True, kw_only=True)
class Closed:
    """Why a connection closed: a label for metrics, and a message."""

    reason: CloseReason
    detail: str


class CallRejected(VgpuError):
    """Raised when the runtime answers one of our calls with an error."""

    def __init__(self, response: Response) -> None:
        super().__init__(f"{response.message} (code {response.code})")


async def dial(path: str) -> socket.socket:
    """Returns a socket that is connected to `path`.

    Raises:
        OSError: no process listens there, or the path cannot be reached.
    """
    sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
    try:
        await asyncio.get_running_loop().sock_connect(sock, path)
    except BaseException:
        sock.close()
        raise
    return sock


class RuntimeConnection:
    """One socket to the runtime. On connection 1 the runtime calls us, on connection 2 we call the runtime.

    It starts reading at once, because an earlier process may have left unanswered calls in the socket.

    `torn` is called with True when a message is too long to stay in the socket's buffer. No other process can take over the
    connection until that message is complete. Then `torn` is called with False.
    """

    def __init__(self, sock: socket.socket, *, serve: Serve, spawn: Spawn, torn: Callable[[bool], None]) -> None:
        self._serve = serve
        self._spawn = spawn
        self._torn = torn
        self._is_torn = False
        self.has_received = asyncio.Event()
        self._mux = mux.MuxReader()
        self._server = ServerConnection()
        self._client = ClientConnection()
        self._answers: dict[int, asyncio.Future[Response]] = {}
        self._closed: asyncio.Future[Closed] = asyncio.get_running_loop().create_future()
        self.connection = sock
        self._stream = Stream(sock, received=self._receive, ended=self._note_end)
        self.in_flight: set[asyncio.Task[None]] = set()

    async def call(self, request: Request) -> bytes:
        """The payload of the runtime's answer.

        Raises:
            CallRejected: the runtime answered with an error.
            NotReady: the connection ended, or the answer is malformed.
        """
        if self._closed.done():
            raise NotReady("the runtime's connection is closed")
        stream_id, message = self._client.send_request(request)
        answer: asyncio.Future[Response] = asyncio.get_running_loop().create_future()
        self._answers[stream_id] = answer
        self._write(RUNTIME_CONN, message)
        try:
            response = await answer
        finally:
            self._answers.pop(stream_id, None)
        if response.code:
            raise CallRejected(response)
        return response.payload

    async def wait_closed(self) -> Closed:
        return await asyncio.shield(self._closed)

    def close(self, reason: CloseReason, detail: str) -> None:
        """Closes the connection after all written bytes are sent. Only the first reason counts."""
        self._end(Closed(reason=reason, detail=detail))
        self._stream.close()

    def abort(self) -> None:
        """Closes the connection at once. Bytes that are not sent yet are lost."""
        self._stream.abort()

    def pause(self) -> None:
        """Stops accepting calls. New calls wait for the next process."""
        self._stream.pause()

    def leave(self) -> None:
        """Leaves the connection to the other processes that have the socket open. Without any, it closes."""
        self._stream.leave()

    def _note_end(self, reason: str) -> None:
        self._end(Closed(reason=CloseReason.RUNTIME_CLOSED, detail=reason))

    def _receive(self, data: bytes) -> None:
        try:
            for chunk in self._mux.receive_data(data):
                if chunk.conn_id == PLUGIN_CONN:
                    for request_event in self._server.receive_data(chunk.data):
                        self._answer(request_event)
                else:
                    for response_event in self._client.receive_data(chunk.data):
                        self._deliver(response_event)
        except ProtocolViolation as exc:
            self.close(CloseReason.PROTOCOL_VIOLATION, str(exc))
        self.has_received.set()
        self._settle()

    def _settle(self) -> None:
        """Consumes the received bytes once all calls are answered. Until then, another process could answer them."""
        if self._server.has_unanswered:
            return
        is_torn = not all(part.is_between_messages for part in (self._mux, self._server, self._client))
        if is_torn and self._stream.unsettled_bytes <= _MAX_LEFT_BYTES:
            return
        if is_torn and not self._is_torn:
            self._torn(True)
        self._stream.settle()
        if self._is_torn and not is_torn:
            self._torn(False)
        self._is_torn = is_torn

    def _answer(self, event: ServerEvent) -> None:
        if self._closed.done():
            return
        match event:
            case RequestMalformed(stream_id=stream_id, reason=reason):
                self._respond(stream_id, Response(code=_INVALID_ARGUMENT, message=reason))
            case RequestReceived(stream_id=stream_id, request=request):
                if not self.has_received.is_set():  # the call has waited in the socket, and used up some of its time
                    request = replace(request, timeout_ns=request.timeout_ns // 2)
                answer = self._serve(request)
                if isinstance(answer, Response):
                    self._respond(stream_id, answer)
                    return
                task = self._spawn(self._answer_later(stream_id, answer))
                self.in_flight.add(task)
                task.add_done_callback(self.in_flight.discard)

    async def _answer_later(self, stream_id: int, answer: Deferred) -> None:
        self._respond(stream_id, await answer())
        self._settle()

    def _respond(self, stream_id: int, response: Response) -> None:
        self._write(PLUGIN_CONN, self._server.send_response(stream_id, response))

    def _deliver(self, event: ClientEvent) -> None:
        answer = self._answers.get(event.stream_id)
        if answer is None or answer.done():
            return
        if isinstance(event, ResponseReceived):
            answer.set_result(event.response)
        else:
            answer.set_exception(NotReady(f"cannot decode the runtime's response: {event.reason}"))

    def _write(self, conn_id: int, message: bytes) -> None:
        self._stream.write(mux.encode_message(conn_id, message))

    def _end(self, closed: Closed) -> None:
        if not self._closed.done():
            self._closed.set_result(closed)
        for answer in self._answers.values():
            if not answer.done():
                answer.set_exception(NotReady(closed.detail))
