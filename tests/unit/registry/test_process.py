"""The real process: how it starts, stops and is replaced, and that it survives hostile bytes."""

import asyncio
import os
import select
import signal
import socket
import subprocess
import sys
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import Any

import pytest
from grpclib.client import Channel, UnaryUnaryMethod
from grpclib.const import Status
from grpclib.encoding.proto import ProtoCodec
from grpclib.exceptions import GRPCError
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from vgpu_dra.open_sockets import OpenSockets
from vgpu_proto.registry import ContainerDeviceResponse
from vgpu_simulator import polling
from vgpu_simulator.node.daemons import waiting_socket
from vgpu_simulator.polling import PATIENCE_S
from vgpu_testkit.forked import ForkedService
from vgpu_testkit.registry.client import Clients
from vgpu_testkit.registry.node import RegistryNode, Started, node_container, register

ME = os.getpid()
CONTAINER = node_container(1)
ROUTE = "/registry.VDeviceRegistry/RegisterContainerDevice"
PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + b"\0\0\0\x04\0\0\0\0\0"


@pytest.mark.usefixtures("dra")
async def test_the_device_client_registers_from_a_process_of_its_own(
    node: RegistryNode, clients: Clients, started: Started
) -> None:
    node.bind(CONTAINER)

    async with started():
        client = await clients.call(CONTAINER)
        assert await client.wait() == 0

    assert node.recorded(CONTAINER) == (client.pid,)


@pytest.mark.usefixtures("dra")
async def test_sigterm_lets_a_held_call_finish(node: RegistryNode, clients: Clients, started: Started) -> None:
    async with started() as process:
        client = await clients.call(CONTAINER)
        await node.until_held(1, reason="no partition is bound")
        process.send_signal(signal.SIGTERM)
        node.bind(CONTAINER)
        assert await client.wait() == 0
        assert await process.wait() == 0

    assert node.recorded(CONTAINER) == (client.pid,)


@pytest.mark.usefixtures("dra")
@pytest.mark.parametrize("end", [signal.SIGTERM, signal.SIGKILL])
async def test_client_that_connects_while_registry_is_unavailable_is_served_by_the_next_instance(
    node: RegistryNode, clients: Clients, started: Started, opened: OpenSockets, end: signal.Signals
) -> None:
    node.bind(CONTAINER)
    async with started() as process:
        process.send_signal(end)
        await process.wait()
    client = await clients.call(CONTAINER)
    queued = select.poll()
    (listener,) = opened.current().values()
    queued.register(listener.descriptor, select.POLLIN)
    assert await asyncio.to_thread(queued.poll, PATIENCE_S * 1000)
    assert client.returncode is None

    async with started():
        assert await client.wait() == 0

    assert node.recorded(CONTAINER) == (client.pid,)


async def test_it_is_ready_beside_a_dra_plugin_that_hands_over_no_sockets(node: RegistryNode, started: Started) -> None:
    """During an update, the old pod ends only when the new one is ready."""
    (node.run_dir / "registrations/listen.sock").unlink()

    async with started():
        assert await node.is_ready(node.debug_socket)


@pytest.mark.usefixtures("dra")
async def test_no_call_is_rejected_while_a_standby_takes_over(node: RegistryNode, clients: Clients, started: Started) -> None:
    """grpclib's client does not fit here: unlike the library's, it abandons a running call at a GOAWAY."""
    node.bind(CONTAINER)
    answered: list[None] = []
    over = asyncio.Event()

    async def call_until_over() -> None:
        while not over.is_set():
            assert await (await clients.call(CONTAINER)).wait() == 0
            answered.append(None)

    async with AsyncExitStack() as services:
        first = await services.enter_async_context(started())
        async with _standing_by(node) as second, asyncio.TaskGroup() as callers:
            calling = callers.create_task(call_until_over())
            await polling.until(lambda: _is_true(len(answered) > 3))
            first.send_signal(signal.SIGTERM)
            await first.wait()
            count = len(answered)
            await polling.until(lambda: _is_true(len(answered) > count + 3))
            over.set()
            await calling
            assert second.returncode is None
            await node.until_ready()  # by the debug socket, which is the second one's


@pytest.mark.usefixtures("dra")
async def test_a_kill_loses_nothing_that_the_next_start_needs(node: RegistryNode, started: Started) -> None:
    node.runs(CONTAINER, [ME])
    node.bind(CONTAINER)
    async with started() as process:
        process.kill()
        await process.wait()

    async with started():
        channel = Channel(path=str(node.socket))
        await register(channel, CONTAINER)
        channel.close()

    assert node.recorded(CONTAINER) == (ME,)


GARBAGE = st.one_of(
    st.binary(max_size=300),
    st.binary(max_size=300).map(lambda b: PREFACE + b),
    st.lists(st.tuples(st.integers(0, 12), st.integers(0, 255), st.integers(0, 9), st.binary(max_size=60)), max_size=8).map(
        lambda frames: PREFACE + b"".join(_frame(*f) for f in frames)
    ),
)


@pytest.mark.usefixtures("dra")
@pytest.mark.parametrize("sent", [b"\0\0", b"\0\0\0\0\x09", b"\0\0\0\0\x09\x0a"])
async def test_truncated_request_is_rejected_though_asserts_are_off(channel: Channel, started: Started, sent: bytes) -> None:
    async with started():
        with pytest.raises(GRPCError, match="the request message is truncated or compressed"):
            await _send_unframed(channel, sent)


@pytest.mark.usefixtures("dra")
async def test_garbage_ends_its_own_connection_only(node: RegistryNode, channel: Channel, started: Started) -> None:
    node.runs(CONTAINER, [ME])
    node.bind(CONTAINER)

    @settings(max_examples=500, deadline=None, database=None, suppress_health_check=list(HealthCheck))
    @given(raw=GARBAGE)
    def send(raw: bytes) -> None:
        with socket.socket(socket.AF_UNIX) as hostile:
            hostile.settimeout(PATIENCE_S)
            hostile.connect(str(node.socket))
            try:
                hostile.sendall(raw)
                hostile.shutdown(socket.SHUT_WR)
                while hostile.recv(4096):
                    pass
            except ConnectionError:
                pass

    async with started() as process:
        await register(channel, CONTAINER)
        before_kib = _rss_kib(process.pid)
        await asyncio.to_thread(send)
        await register(channel, CONTAINER)
        grown_kib = _rss_kib(process.pid) - before_kib

    assert grown_kib < 2048


@pytest.mark.usefixtures("dra")
async def test_an_oversized_request_is_reset_and_the_connection_lives(
    node: RegistryNode, channel: Channel, started: Started
) -> None:
    node.runs(CONTAINER, [ME])
    node.bind(CONTAINER)

    async with started():
        with pytest.raises(Exception, match=r"(?i)reset|terminated"):
            await register(channel, CONTAINER, said={"register_uuid": "x" * 20000})
        await register(channel, CONTAINER)

    assert node.recorded(CONTAINER) == (ME,)


@pytest.mark.usefixtures("dra")
async def test_a_field_of_another_wire_type_is_an_invalid_argument(node: RegistryNode, started: Started) -> None:
    async with started():
        with pytest.raises(GRPCError) as caught:
            await _send_raw(node, b"\x08\x05")

    assert (caught.value.status, caught.value.message) == (
        Status.INVALID_ARGUMENT,
        "pod_uid is of type int; expected a string",
    )


@pytest.mark.parametrize("option", ["--manager-dir", "--proc-root", "--cgroup-root"])
def test_a_start_without_a_directory_is_one_sentence_and_exit_1(node: RegistryNode, option: str) -> None:
    missing = node.root / "nowhere"

    ended = subprocess.run(
        [sys.executable, "-m", "vgpu_registry", *node.argv, f"{option}={missing}"],
        capture_output=True,
        text=True,
        timeout=PATIENCE_S,
        check=False,
    )

    assert ended.returncode == 1
    assert ended.stderr == f"vgpu-registry: {missing} is missing or is not a directory ({option})\n"
    assert not missing.exists()


def test_a_run_directory_that_cannot_be_made_is_one_sentence_and_exit_1(node: RegistryNode) -> None:
    (node.root / "file").write_text("")

    ended = subprocess.run(
        [sys.executable, "-m", "vgpu_registry", *node.argv, f"--run-dir={node.root}/file"],
        capture_output=True,
        text=True,
        timeout=PATIENCE_S,
        check=False,
    )

    assert ended.returncode == 1
    assert ended.stderr == f"vgpu-registry: cannot create directory {node.root}/file/registry: Not a directory (--run-dir)\n"


@asynccontextmanager
async def _standing_by(node: RegistryNode) -> AsyncIterator[ForkedService]:
    """Yields a second registry, which is ready while the first is active."""
    process = ForkedService("vgpu_registry.app", *node.argv)
    try:
        await polling.until(lambda: node.is_ready(waiting_socket(node.debug_socket, process.pid)))
        yield process
    finally:
        process.kill()
        await process.wait()


async def _is_true(fact: bool) -> bool:
    return fact


def _frame(kind: int, flags: int, stream: int, payload: bytes) -> bytes:
    return len(payload).to_bytes(3, "big") + bytes([kind, flags]) + stream.to_bytes(4, "big") + payload


def _rss_kib(pid: int) -> int:
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith("RssAnon:"))


class _RawCodec(ProtoCodec):
    """Sends bytes as they are."""

    def encode(self, message: Any, message_type: Any) -> bytes:
        return bytes(message)


async def _send_raw(node: RegistryNode, raw: bytes) -> None:
    channel = Channel(path=str(node.socket), codec=_RawCodec())
    try:
        await UnaryUnaryMethod[Any, Any](channel, ROUTE, bytes, ContainerDeviceResponse)(raw, timeout=PATIENCE_S)
    finally:
        channel.close()


async def _send_unframed(channel: Channel, sent: bytes) -> None:
    async with UnaryUnaryMethod[Any, Any](channel, ROUTE, bytes, ContainerDeviceResponse).open(timeout=PATIENCE_S) as call:
        await call.send_request()
        await call._stream.send_data(sent, end_stream=True)
        await call.recv_message()
