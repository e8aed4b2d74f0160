"""PeerLimits on connections and calls: the clients of one socket must not lock out those of another."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path

import pytest
from grpclib.client import Channel
from grpclib.exceptions import StreamTerminatedError

from vgpu_daemon import sockets
from vgpu_daemon.grpc.connection import PeerLimits
from vgpu_daemon.grpc.limits.connections import ConcurrencyLimit
from vgpu_daemon.grpc.server import GrpcServer
from vgpu_proto import registry

pytestmark = pytest.mark.usefixtures("virtual_time")

CALL = registry.ContainerDeviceRequest(pod_uid="p", container_name="c", register_uuid="")


class Answering(registry.VDeviceRegistryBase):
    """Answers every registration."""

    async def register_container_device(
        self, container_device_request: registry.ContainerDeviceRequest
    ) -> registry.ContainerDeviceResponse:
        return registry.ContainerDeviceResponse()


class Holding(registry.VDeviceRegistryBase):
    """Holds every registration until the test releases it."""

    def __init__(self) -> None:
        self.let_go = asyncio.Event()
        self._here = 0
        self._came = asyncio.Condition()

    async def are_here(self, count: int) -> None:
        async with self._came:
            await self._came.wait_for(lambda: self._here >= count)

    async def register_container_device(
        self, container_device_request: registry.ContainerDeviceRequest
    ) -> registry.ContainerDeviceResponse:
        async with self._came:
            self._here += 1
            self._came.notify_all()
        await self.let_go.wait()
        return registry.ContainerDeviceResponse()


@asynccontextmanager
async def serving(path: Path, limits: PeerLimits) -> AsyncIterator[GrpcServer]:
    server = GrpcServer([Answering()], name="test", limits=limits)
    server.listen(sockets.publish(path, mode=0o600))
    try:
        yield server
    finally:
        await server.stop(1)


async def is_accepted(reader: asyncio.StreamReader, *, within_s: float) -> bool:
    """Whether the server accepts the connection. If so, it sends its HTTP/2 SETTINGS first."""
    try:
        async with asyncio.timeout(within_s):
            return await reader.read(1) != b""
    except TimeoutError:
        return False


async def is_served(path: Path) -> bool:
    async with Channel(path=str(path)) as channel:
        answer = await registry.VDeviceRegistryStub(channel).register_container_device(CALL, timeout=10)
    return answer == registry.ContainerDeviceResponse()


@pytest.mark.parametrize(
    "bound",
    [
        pytest.param(ConcurrencyLimit(of_all=256, of_group=2), id="the limit of one socket"),
        pytest.param(ConcurrencyLimit(of_all=2, of_group=2, always=1), id="the limit of all sockets"),
    ],
)
async def test_a_connection_beyond_the_limit_waits_and_another_socket_is_served(short_dir: Path, bound: ConcurrencyLimit) -> None:
    async with serving(short_dir / "hoarder", PeerLimits(connections=bound)) as server:
        server.listen(sockets.publish(short_dir / "neighbour", mode=0o600), name="neighbour")
        pairs = [await asyncio.open_unix_connection(short_dir / "hoarder") for _ in range(3)]
        accepted = [await is_accepted(reader, within_s=5) for reader, _ in pairs[:2]]

        assert accepted == [True, True]
        assert not await is_accepted(pairs[2][0], within_s=0.1)
        assert await is_served(short_dir / "neighbour")

        await closed(pairs[0][1])
        assert await is_accepted(pairs[2][0], within_s=5)
        for _, writer in pairs[1:]:
            await closed(writer)


async def test_sockets_of_one_tenant_share_its_limit(short_dir: Path) -> None:
    limits = PeerLimits(connections=ConcurrencyLimit(of_all=256, of_group=2))
    async with serving(short_dir / "neighbour", limits) as server:
        for path in ("one", "other"):
            server.listen(sockets.publish(short_dir / path, mode=0o600), name="pod")
        pairs = [await asyncio.open_unix_connection(short_dir / path) for path in ("one", "other", "one", "neighbour")]
        accepted = [await is_accepted(reader, within_s=1) for reader, _ in pairs]
        for _, writer in pairs:
            await closed(writer)

    assert accepted == [True, True, False, True]


async def test_an_ignored_socket_is_closed_and_its_connections_stay(short_dir: Path) -> None:
    async with serving(short_dir / "s", PeerLimits()) as server:
        acceptor = server.listen(sockets.publish(short_dir / "leaving", mode=0o600), name="leaving")
        async with Channel(path=str(short_dir / "leaving")) as channel:
            stub = registry.VDeviceRegistryStub(channel)
            await stub.register_container_device(CALL)
            server.ignore(acceptor)

            assert await stub.register_container_device(CALL) == registry.ContainerDeviceResponse()
            with pytest.raises(ConnectionRefusedError):
                await asyncio.open_unix_connection(short_dir / "leaving")


async def test_calls_beyond_a_groups_limit_are_rejected_unprocessed_until_one_finishes(short_dir: Path) -> None:
    service = Holding()
    server = GrpcServer([service], name="test", limits=PeerLimits(streams=ConcurrencyLimit(of_all=256, of_group=2)))
    server.listen(sockets.publish(short_dir / "s", mode=0o600))
    async with Channel(path=str(short_dir / "s")) as channel, asyncio.TaskGroup() as calls:
        stub = registry.VDeviceRegistryStub(channel)
        held = [calls.create_task(stub.register_container_device(CALL)) for _ in range(2)]
        await service.are_here(2)

        with pytest.raises(StreamTerminatedError, match="error_code: 7"):
            await stub.register_container_device(CALL)
        service.let_go.set()
        await asyncio.wait(held)

        assert await stub.register_container_device(CALL) == registry.ContainerDeviceResponse()
    await server.stop(1)


async def test_a_connection_without_a_call_is_closed(short_dir: Path) -> None:
    async with serving(short_dir / "s", PeerLimits(idle_s=0.05)) as server:
        reader, writer = await asyncio.open_unix_connection(short_dir / "s")
        await asyncio.wait_for(reader.read(), 5)  # until the end of the stream

        assert server.connections == set()
        await closed(writer)


async def closed(writer: asyncio.StreamWriter) -> None:
    writer.close()
    with suppress(OSError):
        await writer.wait_closed()


@pytest.mark.parametrize("calls", [1, 3])
async def test_a_connection_that_calls_is_kept_without_an_idle_limit(short_dir: Path, calls: int) -> None:
    async with serving(short_dir / "s", PeerLimits()) as server, Channel(path=str(short_dir / "s")) as channel:
        stub = registry.VDeviceRegistryStub(channel)
        for _ in range(calls):
            await stub.register_container_device(CALL)

        assert len(server.connections) == 1
