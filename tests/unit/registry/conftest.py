"""Fixtures: a node's files, registry on real sockets, and its clients."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from pathlib import Path

import pytest
from grpclib.client import Channel

from vgpu_dra.open_sockets import OpenSockets
from vgpu_registry import app
from vgpu_registry.config import parse_config
from vgpu_testkit.forked import ForkedService
from vgpu_testkit.node import external_library
from vgpu_testkit.registry.client import Clients
from vgpu_testkit.registry.dra_plugin import DraStandIn
from vgpu_testkit.registry.handover import handing_over
from vgpu_testkit.registry.node import RegistryNode, Started


@pytest.fixture(scope="session")
def device_client() -> Path:
    """The external library's client."""
    return external_library.folder() / "device-client"


@pytest.fixture
def node(short_dir: Path) -> RegistryNode:
    return RegistryNode(short_dir)


@pytest.fixture(autouse=True)
async def opened(node: RegistryNode) -> AsyncIterator[OpenSockets]:
    """The sockets that registry gets. One of them is `node.socket`."""
    async with handing_over(node) as opened:
        yield opened


@pytest.fixture
async def dra(node: RegistryNode) -> AsyncIterator[DraStandIn]:
    stand_in = DraStandIn(node)
    async with stand_in.serving():
        yield stand_in


@pytest.fixture
def serving(node: RegistryNode) -> Callable[[], AbstractAsyncContextManager[asyncio.Event]]:
    """Starts registry on the node; the event stops it as SIGTERM does."""

    @asynccontextmanager
    async def serve() -> AsyncIterator[asyncio.Event]:
        stop = asyncio.Event()
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(app.serve(parse_config(node.argv, {}), stop))
            await node.until_ready()
            try:
                yield stop
            finally:
                stop.set()

    return serve


@pytest.fixture
def started(node: RegistryNode) -> Started:
    """Runs registry as a process until the context ends."""

    @asynccontextmanager
    async def start() -> AsyncIterator[ForkedService]:
        process = ForkedService("vgpu_registry.app", *node.argv)
        try:
            await node.until_ready()
            yield process
        finally:
            if process.returncode is None:
                process.kill()
            await process.wait()

    return start


@pytest.fixture
def clients(node: RegistryNode, device_client: Path) -> Clients:
    return Clients(node, device_client)


@pytest.fixture
async def channel(node: RegistryNode) -> AsyncIterator[Channel]:
    """A connection of the test's own process to registry's socket."""
    channel = Channel(path=str(node.socket))
    yield channel
    channel.close()


@pytest.fixture
async def registry(serving: Callable[[], AbstractAsyncContextManager[asyncio.Event]]) -> AsyncIterator[asyncio.Event]:
    async with serving() as stop:
        yield stop
