"""Writes of one event loop iteration reach the peer together, in order, and before the connection ends."""

import asyncio
import socket
from collections.abc import AsyncIterator

import pytest

from vgpu_daemon.grpc.batching import BatchingTransport

Pair = tuple[BatchingTransport, socket.socket]


@pytest.fixture
async def pair() -> AsyncIterator[Pair]:
    ours, peer = socket.socketpair()
    peer.setblocking(False)
    transport, _ = await asyncio.get_running_loop().create_unix_connection(asyncio.Protocol, sock=ours)
    with peer:
        yield BatchingTransport(transport), peer
        transport.abort()


async def test_writes_wait_for_the_end_of_the_iteration_and_arrive_together(pair: Pair) -> None:
    transport, peer = pair

    transport.write(b"headers ")
    transport.write(b"message")

    with pytest.raises(BlockingIOError):
        peer.recv(100)
    assert await asyncio.get_running_loop().sock_recv(peer, 100) == b"headers message"


async def test_large_write_is_passed_on_at_once_behind_the_earlier_ones(pair: Pair) -> None:
    transport, peer = pair

    transport.write(b"headers ")
    transport.write(b"x" * 65536)

    assert peer.recv(10) == b"headers xx"


@pytest.mark.parametrize("end", ["close", "abort"])
async def test_what_was_written_arrives_before_the_end_and_later_writes_are_dropped(pair: Pair, end: str) -> None:
    transport, peer = pair
    loop = asyncio.get_running_loop()

    transport.write(b"goaway")
    getattr(transport, end)()
    transport.write(b"late")

    assert [await loop.sock_recv(peer, 100), await loop.sock_recv(peer, 100)] == [b"goaway", b""]
