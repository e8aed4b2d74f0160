"""Calls to a peer that is unavailable, hangs, rejects them or was restarted."""

import asyncio
import select
import socket
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager
from pathlib import Path

import pytest
from grpclib import server as grpclib_server

from vgpu_daemon.grpc import context
from vgpu_daemon.grpc.client import PeerSocket
from vgpu_daemon.grpc.server import GrpcServer
from vgpu_daemon.grpc.status import PeerFailed
from vgpu_proto import registrations
from vgpu_state import errors

pytestmark = pytest.mark.usefixtures("virtual_time")

ROUTE = "/vgpu.registrations.v1.Registrations/RecordPids"
Request = registrations.RecordPidsRequest
Response = registrations.RecordPidsResponse
REQUEST = registrations.RecordPidsRequest(claim_uid="c", registering_pids=[1])
Serving = Callable[..., AbstractAsyncContextManager[GrpcServer]]


class Clock:
    """A clock in seconds that the test sets."""

    def __init__(self) -> None:
        self.now_s = 100.0

    def __call__(self) -> float:
        return self.now_s


@pytest.fixture
def clock() -> Clock:
    return Clock()


@pytest.fixture
async def peer(socket_path: Path, clock: Clock) -> AsyncIterator[PeerSocket]:
    async with PeerSocket(str(socket_path), peer="dra-plugin", clock=clock) as channel:
        yield channel


async def ask(peer: PeerSocket, *, deadline_s: float = 5.0, route: str = ROUTE) -> Response:
    return await peer.call(route, REQUEST, Response, deadline_s=deadline_s)


async def rejection(peer: PeerSocket, *, deadline_s: float = 5.0) -> str:
    with pytest.raises(errors.NotReady) as rejected:
        await ask(peer, deadline_s=deadline_s)
    return str(rejected.value)


async def test_answer_of_the_peer_is_returned(serving: Serving, peer: PeerSocket) -> None:
    async with serving():
        assert (await ask(peer)).changed is True


@pytest.mark.parametrize(
    "body",
    [b"", b"\0\0", b"\0\0\0\0\2", b"\0\0\0\0\2\x08", b"\1\0\0\0\0"],
    ids=["nothing", "part of the prefix", "only the prefix", "part of the message", "compressed"],
)
async def test_incomplete_response_with_status_ok_is_rejected(serving, peer, socket_path, monkeypatch, body):
    async def send_body(stream, *_):
        if body:
            await stream.send_data(body)

    monkeypatch.setattr(grpclib_server, "send_message", send_body)

    async with serving():
        assert await rejection(peer) == f"the response of dra-plugin is missing, truncated or compressed ({socket_path})"


async def test_unavailable_peer_raises_not_ready_immediately(peer: PeerSocket, socket_path: Path) -> None:
    async with asyncio.timeout(2):
        assert await rejection(peer, deadline_s=60) == f"dra-plugin is unavailable: No such file or directory ({socket_path})"


async def test_socket_without_a_listener_raises_not_ready_immediately(peer: PeerSocket, socket_path: Path) -> None:
    with socket.socket(socket.AF_UNIX) as dead:
        dead.bind(str(socket_path))

    async with asyncio.timeout(2):
        assert await rejection(peer, deadline_s=60) == f"dra-plugin is unavailable: Connection refused ({socket_path})"


async def test_failed_dial_is_not_repeated_within_a_fifth_of_a_second_and_its_reason_is_told(
    serving: Serving, peer: PeerSocket, clock: Clock, socket_path: Path
) -> None:
    reason = await rejection(peer)

    async with serving():
        clock.now_s += 0.19
        assert await rejection(peer) == reason == f"dra-plugin is unavailable: No such file or directory ({socket_path})"
        clock.now_s += 0.02
        assert (await ask(peer)).changed is True


async def test_hung_peer_is_not_ready_at_the_deadline(serving: Serving, peer: PeerSocket, socket_path: Path) -> None:
    async def hang(_: Request) -> Response:
        await asyncio.Event().wait()
        return Response()

    async with serving(hang):
        async with asyncio.timeout(5):
            assert await rejection(peer, deadline_s=0.05) == f"dra-plugin did not respond within 0.05 s ({socket_path})"


async def test_handler_of_the_peer_is_cancelled_at_the_deadline(serving: Serving, peer: PeerSocket) -> None:
    has_ended = asyncio.Event()

    async def hang(_: Request) -> Response:
        try:
            await asyncio.Event().wait()
        finally:
            has_ended.set()
        return Response()

    async with serving(hang), asyncio.timeout(5):
        await rejection(peer, deadline_s=0.05)
        assert await has_ended.wait()


async def test_peer_that_never_reads_is_not_ready_at_the_deadline(peer: PeerSocket, socket_path: Path) -> None:
    with socket.socket(socket.AF_UNIX) as stopped:
        stopped.bind(str(socket_path))
        stopped.listen(8)

        async with asyncio.timeout(5):
            assert await rejection(peer, deadline_s=0.05) == f"dra-plugin did not respond within 0.05 s ({socket_path})"


async def test_deadline_of_one_call_does_not_pause_the_next(serving: Serving, peer: PeerSocket) -> None:
    hangs = True

    async def hang_once(_: Request) -> Response:
        if hangs:
            await asyncio.Event().wait()
        return Response(changed=True)

    async with serving(hang_once):
        await rejection(peer, deadline_s=0.05)
        hangs = False
        assert (await ask(peer)).changed is True


async def test_restarted_peer_is_found_again(serving: Serving, peer: PeerSocket) -> None:
    async with serving():
        await ask(peer)
    async with serving():
        assert (await ask(peer)).changed is True


async def test_end_of_the_peer_is_told_at_once(serving: Serving, peer: PeerSocket) -> None:
    async with serving():
        await ask(peer)
        assert not await peer.until_gone(within_s=0.01)
        waiting = asyncio.create_task(peer.until_gone(within_s=60))
    async with asyncio.timeout(5):
        assert await waiting
    async with serving():
        await ask(peer)
        assert not await peer.until_gone(within_s=0.01)


async def test_connection_that_breaks_while_it_is_made_is_not_ready(peer: PeerSocket, socket_path: Path) -> None:
    """The peer closes each connection before the client's first bytes."""
    loop = asyncio.get_running_loop()
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(socket_path))
        listener.listen(8)
        dropped = 0

        def drop_when_dialled() -> None:
            nonlocal dropped
            if select.select([listener], [], [], 0)[0]:
                listener.accept()[0].close()
                dropped += 1
            if dropped < 2:
                loop.call_soon(drop_when_dialled)

        loop.call_soon(drop_when_dialled)

        assert await rejection(peer) == f"dra-plugin dropped the connection: closed during setup ({socket_path})"


async def test_call_whose_connection_breaks_is_answered_by_the_next_process(
    serving: Serving, peer: PeerSocket, socket_path: Path
) -> None:
    """The next process has the listening socket of the one before, so that the client finds it at once."""
    servers: list[GrpcServer] = []
    calls = 0

    async def drop_once(_: Request) -> Response:
        nonlocal calls
        calls += 1
        if calls == 1:
            for protocol in servers[0].connections:
                protocol.connection._transport.abort()
            await asyncio.Event().wait()
        return Response(changed=True)

    async with serving(drop_once) as server:
        servers.append(server)
        assert (await ask(peer)).changed is True
    assert calls == 2


async def test_connection_that_breaks_within_a_call_is_not_ready(serving: Serving, peer: PeerSocket, socket_path: Path) -> None:
    servers: list[GrpcServer] = []

    async def drop(_: Request) -> Response:
        for protocol in servers[0].connections:
            protocol.connection._transport.abort()
        await asyncio.Event().wait()
        return Response()

    async with serving(drop) as server:
        servers.append(server)
        assert await rejection(peer) == f"dra-plugin dropped the connection: Connection lost ({socket_path})"


@pytest.mark.parametrize("known", ["0123abcd", ""])
async def test_a_call_passes_its_operation_id_to_the_server(serving: Serving, peer: PeerSocket, known: str) -> None:
    seen: list[str] = []

    async def look(_: Request) -> Response:
        seen.append(context.op_id.get())
        return Response()

    async with serving(look):
        token = context.op_id.set(known)
        await ask(peer)
        context.op_id.reset(token)

    assert len(seen[0]) == 8
    assert seen[0] == known or not known


@pytest.mark.parametrize(
    ("raised", "kind"),
    [
        (errors.MalformedInput("a name is wrong"), errors.MalformedInput),
        (errors.PermissionRefused("not yours"), errors.PermissionRefused),
        (errors.PreconditionFailed("held"), errors.PreconditionFailed),
        (errors.Superseded("gone"), errors.Superseded),
        (errors.NotReady("starting"), errors.NotReady),
        (errors.StorageFailed(action="write", path="/m", error=OSError(30, "Read-only file system")), PeerFailed),
        (errors.VgpuError("else"), PeerFailed),
    ],
)
async def test_peers_rejection_is_raised_as_the_same_error_with_its_message(
    serving: Serving, peer: PeerSocket, raised: errors.VgpuError, kind: type[errors.VgpuError]
) -> None:
    async def reject(_: Request) -> Response:
        raise raised

    async with serving(reject):
        with pytest.raises(errors.VgpuError) as rejected:
            await ask(peer)

    assert type(rejected.value) is kind
    assert str(rejected.value) == str(raised)


async def test_method_that_the_peer_lacks_is_its_failure(serving: Serving, peer: PeerSocket) -> None:
    async with serving():
        with pytest.raises(PeerFailed, match=r"^unknown method$"):
            await ask(peer, route="/vgpu.registrations.v1.Registrations/Newer")


async def test_neither_end_remembers_every_call_of_a_connection(serving: Serving, peer: PeerSocket) -> None:
    async with serving() as server:
        for _ in range(1100):
            await ask(peer)

        ends = (peer._channel._protocol, *server.connections)
        assert [len(end.connection._connection._closed_streams) for end in ends] == [1024, 1024]
