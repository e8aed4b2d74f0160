"""The gRPC client with which one of our services calls another through its unix socket.

One deadline covers the connection and the call. The operation's id is sent along, and a rejection comes back as the same domain
error that the other process raised.
"""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from types import TracebackType
from typing import Any, Self, cast

from grpclib.client import Channel, UnaryUnaryMethod
from grpclib.const import Status
from grpclib.exceptions import GRPCError, StreamTerminatedError
from grpclib.protocol import H2Protocol

from vgpu_daemon.grpc import closed_streams, context, status
from vgpu_daemon.grpc.batching import BatchingTransport
from vgpu_daemon.grpc.isolated import run_isolated
from vgpu_daemon.grpc.streams import reject_short_reads
from vgpu_daemon.waiting import is_set_within
from vgpu_state.errors import NotReady

# Short, because a restarted peer may be back at any moment, and a failed connection attempt costs only 0.1 ms.
REDIAL_PAUSE_S = 0.2


class _ConnectionBroke(NotReady):
    """Raised when the peer has closed the connection before it answered."""


class _Connection(H2Protocol):
    """A connection that sets an event when it is lost."""

    def __init__(self, plain: H2Protocol, ended: asyncio.Event) -> None:
        super().__init__(plain.handler, plain.config, plain.h2_config)
        closed_streams.limit()
        self._ended = ended

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        batching = BatchingTransport(cast(asyncio.Transport, transport))
        super().connection_made(batching)
        batching.flush()  # sends the HTTP/2 preface, to detect a closed peer before a call begins

    def connection_lost(self, exc: BaseException | None) -> None:
        super().connection_lost(exc)
        self._ended.set()


class _Channel(Channel):
    def __init__(self, path: str) -> None:
        super().__init__(path=path)
        self.ended = asyncio.Event()

    def _protocol_factory(self) -> H2Protocol:
        self.ended = asyncio.Event()
        return _Connection(super()._protocol_factory(), self.ended)


class PeerSocket:
    """A connection to whichever process serves the socket `path` now. `peer` is its name for messages.

    After a failed connection attempt, every call fails immediately for `redial_pause_s` seconds, so that callers do not spend
    their deadline on an unavailable peer.
    """

    def __init__(self, path: str, *, peer: str, clock: Callable[[], float], redial_pause_s: float = REDIAL_PAUSE_S) -> None:
        self._path = path
        self._redial_pause_s = redial_pause_s
        self._peer = peer
        self._clock = clock
        self._channel = _Channel(path)
        self._redial_at_s = float("-inf")
        self._dial_error = ""

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self._channel.close()

    async def until_gone(self, *, within_s: float) -> bool:
        """Returns True as soon as the connection to the peer ends, False after `within_s` seconds.

        A peer that has exited may have a successor, which knows nothing of this process yet.
        """
        return await is_set_within(self._channel.ended, within_s)

    async def call[RequestT, ResponseT](
        self, route: str, request: RequestT, response_type: type[ResponseT], *, deadline_s: float
    ) -> ResponseT:
        """Calls the method at `route` and returns the peer's response.

        If the connection breaks, the call is made once more, because the peer may just have been replaced. So every call must be
        safe to repeat.

        Raises:
            NotReady: the peer is unavailable or shutting down, did not answer within `deadline_s` seconds, sent an incomplete
            response, or the connection broke.
            VgpuError: the peer rejected the call.
        """
        if self._clock() < self._redial_at_s:
            raise NotReady(self._dial_error)
        ends_at_s = asyncio.get_running_loop().time() + deadline_s
        with suppress(_ConnectionBroke):
            return await self._call_once(route, request, response_type, deadline_s=deadline_s)
        left_s = max(ends_at_s - asyncio.get_running_loop().time(), 0.0)
        return await self._call_once(route, request, response_type, deadline_s=left_s)

    async def _call_once[RequestT, ResponseT](
        self, route: str, request: RequestT, response_type: type[ResponseT], *, deadline_s: float
    ) -> ResponseT:
        method: UnaryUnaryMethod[Any, Any] = UnaryUnaryMethod(self._channel, route, type(request), response_type)
        op_id = context.op_id.get() or context.new_op_id()
        try:
            # Not grpclib's timeout, which begins only when the connection is made, and costs a header and two timers per call.
            # At the deadline the stream is reset, which cancels the peer's handler.
            response: ResponseT = await run_isolated(_exchange(method, request, op_id), timeout_s=deadline_s)
        except (GRPCError, TimeoutError) as exc:
            if isinstance(exc, GRPCError) and exc.status is not Status.DEADLINE_EXCEEDED:
                raise status.from_grpc(exc) from exc
            raise NotReady(f"{self._peer} did not respond within {deadline_s:g} s ({self._path})") from exc
        except OSError as exc:
            self._redial_at_s = self._clock() + self._redial_pause_s
            self._dial_error = f"{self._peer} is unavailable: {exc.strerror or exc} ({self._path})"
            raise NotReady(self._dial_error) from exc
        except StreamTerminatedError as exc:
            raise _ConnectionBroke(f"{self._peer} dropped the connection: {exc} ({self._path})") from exc
        except (AssertionError, EOFError, NotImplementedError) as exc:  # broken gRPC frames
            raise NotReady(f"the response of {self._peer} is missing, truncated or compressed ({self._path})") from exc
        return response


async def _exchange(method: UnaryUnaryMethod[Any, Any], request: Any, op_id: str) -> Any:
    """Makes one call, and returns the whole response. grpclib's own call checks that with asserts, which the images remove."""
    async with method.open(metadata={context.OP_ID_METADATA: op_id}) as stream:
        await stream.send_message(request, end=True)
        reject_short_reads(stream._stream)  # noqa: SLF001 - grpclib has no public name for the HTTP/2 stream
        response = await stream.recv_message()
    if response is None:
        raise EOFError
    return response
