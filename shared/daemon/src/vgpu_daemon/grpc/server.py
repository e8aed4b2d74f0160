"""A gRPC server on unix sockets, for clients that may be hostile.

Adds to grpclib 0.4.9:
* several listening sockets, whose clients cannot delay each other (`acceptor`, `limits.tenant_scheduler`);
* limits on the size of a message, on connections and calls, on the time to send a request, and on all that a connection sends;
* a check of the client's uid when it connects;
* our domain errors as gRPC statuses, and UNIMPLEMENTED for an unknown method in the form that Go clients understand;
* malformed bytes end one connection, not the process;
* a stop that lets running calls finish.

grpclib is pinned to this version, because the module uses its private names.
"""

import asyncio
import socket
from collections.abc import Awaitable, Callable, Collection
from typing import Any, cast
from weakref import WeakValueDictionary

import grpclib.events
import structlog
from grpclib.const import Cardinality, Handler, Status
from grpclib.events import RecvRequest
from grpclib.exceptions import GRPCError
from grpclib.server import Server, Stream

from vgpu_daemon.grpc import context, status
from vgpu_daemon.grpc.acceptor import Acceptor
from vgpu_daemon.grpc.codec import StrictCodec
from vgpu_daemon.grpc.connection import Connection, PeerLimits
from vgpu_daemon.grpc.limits.connections import ConnectionLimiter
from vgpu_daemon.grpc.limits.tenant_scheduler import TenantActivity, TenantScheduler
from vgpu_daemon.grpc.streams import reject_short_reads
from vgpu_state.errors import VgpuError

_log = structlog.get_logger()

# The event loop's time for one call, in addition to parsing its frames.
_CALL_S = 0.001
_POLL_S = 0.05


class _Server(Server):
    def __init__(self, owner: GrpcServer, services: Collection[Any]) -> None:
        super().__init__(services, codec=StrictCodec())
        self._owner = owner

    def make_connection(self, acceptor: Acceptor) -> Connection:
        owner = self._owner
        connection = Connection(
            self._protocol_factory(), acceptor, limits=owner.limits, streams=owner.streams, on_end=owner.on_connection_closed
        )
        owner.connections.add(connection)
        return connection

    def calls(self) -> list[asyncio.Task[None]]:
        """Returns the tasks of the running calls."""
        return [task for handler in self._handlers for task in handler._tasks.values() if not task.done()]

    async def cancel_calls(self) -> None:
        """Cancels the running calls, and waits until they have finished."""
        handlers = list(self._handlers)  # a socket that was accepted before the stop can still add one
        for handler in handlers:
            handler.close()
        for handler in handlers:
            await handler.wait_closed()


class _Mapping(dict[str, Handler]):
    """Answers an unknown method with UNIMPLEMENTED. grpclib's own answer lacks headers that grpc-go needs."""

    def get(self, key: str, default: Any = None) -> Any:  # Any: dict's own signature
        return super().get(key, _UNKNOWN_METHOD)


async def _reject_unknown_method(stream: Stream[Any, Any]) -> None:
    raise GRPCError(Status.UNIMPLEMENTED, "unknown method")


_UNKNOWN_METHOD = Handler(_reject_unknown_method, Cardinality.UNARY_UNARY, object, object)


def unary(method: Callable[[Any], Awaitable[Any]], request: type, response: type) -> Handler:
    """A grpclib handler for a method that takes one message and returns one. betterproto generates its handlers itself."""

    async def serve(stream: Stream[Any, Any]) -> None:
        await stream.send_message(await method(await stream.recv_message()))

    return Handler(serve, Cardinality.UNARY_UNARY, request, response)


class GrpcServer:
    """Serves `services` on listening unix sockets. Constructing it starts nothing."""

    def __init__(self, services: Collection[Any], *, name: str, limits: PeerLimits) -> None:
        self._services = services
        self.name = name
        self.limits = limits
        self.connections: set[Connection] = set()
        self.streams = ConnectionLimiter(limits.streams)
        self._connected = ConnectionLimiter(limits.connections)
        self._activity = TenantActivity()
        self._turns: WeakValueDictionary[str, TenantScheduler] = WeakValueDictionary()
        self._acceptors: set[Acceptor] = set()
        self._server: _Server | None = None
        self._watches: set[asyncio.Task[Any]] = set()

    def listen(self, listener: socket.socket, *, name: str = "") -> Acceptor:
        """Serves clients on one more listening socket, until `ignore` or `stop`. Sockets of one name share their limits."""
        if self._server is None:
            self._server = _Server(self, self._services)
            self._server._mapping = _Mapping(
                {path: self._guarded(path, handler) for path, handler in self._server._mapping.items()}
            )
            grpclib.events.listen(self._server, RecvRequest, _bind_context)
        turns = self._turns.get(name) or TenantScheduler(self._activity)
        self._turns[name] = turns
        acceptor = Acceptor(listener, name=name, turns=turns, limiter=self._connected, make_protocol=self._server.make_connection)
        self._acceptors.add(acceptor)
        acceptor.open()
        return acceptor

    def ignore(self, acceptor: Acceptor) -> None:
        """Closes a listening socket. Its connections stay."""
        self._acceptors.discard(acceptor)
        acceptor.close()

    def on_connection_closed(self, connection: Connection) -> None:
        """Removes a closed connection, and resumes accepting on the sockets that were at their limit."""
        self.connections.discard(connection)
        self._connected.leave(connection.acceptor.name)
        for acceptor in self._acceptors:
            acceptor.resume()

    async def read_all(self, *, within_s: float) -> None:
        """Waits until each connected client has made a call, and all input is handled, for at most `within_s` seconds."""
        for _ in range(int(within_s / _POLL_S)):
            await asyncio.sleep(_POLL_S)  # a socket that has just been accepted is not among the connections yet
            if all(connection.has_called and not connection.acceptor.turns.is_busy for connection in self.connections):
                return

    async def stop(self, grace_s: float, *, disconnect_s: float = 0.0) -> None:
        """Rejects new connections and calls, waits up to `grace_s` seconds for the running calls, then closes all connections.

        A server-streaming call never finishes by itself, so it is cancelled immediately. Calls that still run after the grace
        period are reported as not processed: grpc-go, and therefore kubelet, retries them on a new connection. So every call must
        be idempotent.

        Each client gets `disconnect_s` seconds to close its end first, which shows that it has noticed the stop.
        """
        server = self._server
        if server is None:
            return
        while self._acceptors:
            self._acceptors.pop().close()
        for connection in self.connections:
            connection.send_goaway()
        for watch in self._watches:
            watch.cancel()
        if calls := server.calls():
            _, running = await asyncio.wait(calls, timeout=grace_s)
            if running:
                for connection in self.connections:
                    connection.send_goaway(last_processed=0)
        await server.cancel_calls()
        await self._close_connections(disconnect_s)

    async def _close_connections(self, disconnect_s: float) -> None:
        for connection in list(self.connections):
            if disconnect_s:
                await connection.close_after_client("server stopped", within_s=disconnect_s)
            else:
                connection.close("server stopped")

    def _guarded(self, path: str, handler: Handler) -> Handler:
        """Wraps the handler so that it turns domain errors into gRPC statuses and rejects incomplete requests."""

        async def serve(stream: Stream[Any, Any]) -> None:
            setattr(stream, "recv_message", _whole_request(stream, self.limits.receive_s))  # noqa: B010 - for mypy
            task = asyncio.current_task()
            if handler.cardinality.server_streaming and task is not None:
                self._watches.add(task)
                task.add_done_callback(self._watches.discard)
            try:
                await handler.func(stream)
            except VgpuError as exc:
                raise status.to_grpc(exc) from exc
            except GRPCError, TimeoutError:
                raise
            except Exception as exc:
                # The gRPC boundary: a bug must fail this call only.
                _log.exception("call failed", method=path, op_id=context.op_id.get())
                raise GRPCError(Status.INTERNAL, f"internal error, op_id {context.op_id.get()}") from exc

        return Handler(serve, handler.cardinality, handler.request_type, handler.reply_type)


def _whole_request(stream: Stream[Any, Any], receive_s: float) -> Callable[[], Awaitable[Any]]:
    """Returns a `recv_message` for the stream that rejects a missing, malformed or late request."""
    receive = stream.recv_message
    reject_short_reads(stream._stream)

    async def recv_message() -> Any:
        try:
            async with asyncio.timeout(receive_s):
                message = await receive()
        except TimeoutError as exc:
            raise GRPCError(Status.INVALID_ARGUMENT, f"the request was not complete within {receive_s:g} s") from exc
        except (AssertionError, EOFError, NotImplementedError) as exc:  # broken gRPC frames
            raise GRPCError(Status.INVALID_ARGUMENT, "the request message is truncated or compressed") from exc
        if message is None:
            raise GRPCError(Status.INVALID_ARGUMENT, "the call carries no request message")
        return message

    return recv_message


async def _bind_context(event: RecvRequest) -> None:
    transport = cast(Any, event.peer)._transport
    protocol = transport.get_protocol()
    protocol.has_called = True
    protocol.acceptor.turns.charge(_CALL_S)
    context.peer.set(protocol.peer)
    context.tenant.set(protocol.acceptor.name)
    sent = event.metadata.get(context.OP_ID_METADATA, "")
    op_id = sent if isinstance(sent, str) and len(sent) == 8 and sent.isalnum() else context.new_op_id()
    context.op_id.set(op_id)
    structlog.contextvars.bind_contextvars(op_id=op_id)
