"""A client that floods its connection loses this connection. The server keeps no place and no memory for it."""

import asyncio
import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
from grpclib.client import Channel
from hpack import Encoder

from vgpu_daemon import sockets
from vgpu_daemon.grpc.connection import PeerLimits
from vgpu_daemon.grpc.limits.connections import ConcurrencyLimit
from vgpu_daemon.grpc.limits.traffic import TrafficLimit
from vgpu_daemon.grpc.server import GrpcServer
from vgpu_proto import registry
from vgpu_simulator.polling import PATIENCE_S
from vgpu_testkit.faults import garbage

ROUTE = "/registry.VDeviceRegistry/RegisterContainerDevice"
HEADERS = [
    (":method", "POST"),
    (":scheme", "http"),
    (":path", ROUTE),
    (":authority", "localhost"),
    ("te", "trailers"),
    ("content-type", "application/grpc"),
]
OPENING = garbage.PREFACE + garbage.SETTINGS
PING = garbage.frame(6, 0, 0, bytes(8))
CALL = registry.ContainerDeviceRequest(pod_uid="p", container_name="c", register_uuid="")
BUDGET = TrafficLimit(received_bytes=2000, frames=20, calls=3, headers_bytes=1000)


class Waiting(registry.VDeviceRegistryBase):
    """Answers a call with the pod uid "p". Holds every other call for ever."""

    async def register_container_device(
        self, container_device_request: registry.ContainerDeviceRequest
    ) -> registry.ContainerDeviceResponse:
        if container_device_request.pod_uid != "p":
            await asyncio.Event().wait()
        return registry.ContainerDeviceResponse()


@asynccontextmanager
async def serving(path: Path, limits: PeerLimits) -> AsyncIterator[GrpcServer]:
    server = GrpcServer([Waiting()], name="test", limits=limits)
    server.listen(sockets.publish(path, mode=0o600))
    try:
        yield server
    finally:
        await server.stop(1)


def headers(stream: int, *more: tuple[str, str]) -> bytes:
    """The frame that begins a call. The call waits for its message."""
    return garbage.frame(1, 4, stream, Encoder().encode([*HEADERS, *more]))


def reset(stream: int) -> bytes:
    return garbage.frame(3, 0, stream, bytes(4))


def is_closed_after(path: Path, *parts: bytes) -> bool:
    """Sends the parts. Whether the server then closes the connection, or answers a PING that follows them."""
    with socket.socket(socket.AF_UNIX) as peer:
        peer.settimeout(PATIENCE_S)
        peer.connect(str(path))
        received = b""
        try:
            for part in parts:
                peer.sendall(part)
            peer.sendall(garbage.frame(6, 0, 0, b"are you?"))
            while b"are you?" not in received:
                if not (chunk := peer.recv(65536)):
                    return True
                received += chunk
        except ConnectionError:
            return True
        return False


async def is_served(path: Path) -> bool:
    async with Channel(path=str(path)) as channel:
        answer = await registry.VDeviceRegistryStub(channel).register_container_device(CALL, timeout=PATIENCE_S)
    return answer == registry.ContainerDeviceResponse()


@pytest.mark.parametrize(
    ("flood", "is_closed"),
    [
        pytest.param([PING * 18], False, id="18 pings"),
        pytest.param([PING * 19], True, id="19 pings"),
        pytest.param([PING[:5], PING[5:] + PING * 8, *[PING] * 10], True, id="19 pings in pieces"),
        pytest.param([headers(1), headers(3), headers(5)], False, id="3 calls"),
        pytest.param([headers(1), headers(3), headers(5), headers(7)], True, id="4 calls"),
        pytest.param([headers(n) + reset(n) for n in (1, 3, 5, 7)], True, id="4 calls that are reset"),
        pytest.param([headers(1, ("x", "~" * 500))], False, id="headers of 800 bytes"),
        pytest.param([headers(1, ("x", "~" * 1000))], True, id="headers of 1300 bytes"),
        pytest.param([headers(1) + garbage.frame(0, 0, 1, bytes(1500))], False, id="1700 bytes"),
        pytest.param([headers(1) + garbage.frame(0, 0, 1, bytes(2000))], True, id="2200 bytes"),
    ],
)
async def test_a_connection_is_closed_beyond_its_budget(short_dir: Path, flood: list[bytes], is_closed: bool) -> None:
    async with serving(short_dir / "s", PeerLimits(budget=BUDGET)):
        assert await asyncio.to_thread(is_closed_after, short_dir / "s", OPENING, *flood) is is_closed


async def test_without_a_budget_a_connection_may_send_what_it_likes(short_dir: Path) -> None:
    async with serving(short_dir / "s", PeerLimits()):
        assert not await asyncio.to_thread(is_closed_after, short_dir / "s", OPENING, PING * 1000)


async def test_the_calls_of_a_connection_beyond_its_budget_are_released(short_dir: Path) -> None:
    limits = PeerLimits(budget=BUDGET, streams=ConcurrencyLimit(of_all=1, of_group=1))
    held = garbage.call(ROUTE, garbage.message(b"\x0a\x01q"))

    async with serving(short_dir / "s", limits) as server:
        assert await asyncio.to_thread(is_closed_after, short_dir / "s", held, PING * 20)

        assert server.connections == set()
        assert await is_served(short_dir / "s")


async def test_a_call_that_is_reset_before_it_began_leaves_its_place(short_dir: Path) -> None:
    limits = PeerLimits(streams=ConcurrencyLimit(of_all=1, of_group=1))

    async with serving(short_dir / "s", limits):
        reader, writer = await asyncio.open_unix_connection(short_dir / "s")
        writer.write(OPENING + headers(1) + reset(1) + PING)  # one read: the server's task never runs
        async with asyncio.timeout(PATIENCE_S):
            await reader.readuntil(b"\x06\x01" + bytes(4))  # the answer to the PING

        assert await is_served(short_dir / "s")
        writer.close()
        await writer.wait_closed()
