"""The next instance of nri-plugin goes on with the connection to the runtime, however the one before it ends."""

import asyncio
import fcntl
import os
import signal
import socket
import subprocess
import sys
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path

import aiohttp
import pytest

from vgpu_daemon import handover, sockets
from vgpu_nri import app
from vgpu_nri.config import Config
from vgpu_proto import nri, partitions
from vgpu_simulator import polling
from vgpu_simulator.node.daemons import kept_by, read_page, waiting_socket
from vgpu_testkit.forked import ForkedService
from vgpu_testkit.nri import bench, messages
from vgpu_testkit.nri.fake_partitions import FakePartitions
from vgpu_testkit.nri.messages import ID
from vgpu_testkit.nri.runtime_end import PluginConnection, RuntimeEnd

_OTHER = "b" * 64
_LONG_TIMEOUT_NS = 60_000_000_000
Start = Callable[[], Awaitable[ForkedService]]


@pytest.fixture
async def start(config: Config) -> AsyncIterator[Start]:
    """Starts an instance, and returns when it waits for the lock or serves."""
    started: list[ForkedService] = []

    async def run() -> ForkedService:
        process = ForkedService("vgpu_nri.app", f"--run-dir={config.run_dir}", f"--nri-socket={config.nri_socket}")
        started.append(process)
        if len(started) > 1:
            page = waiting_socket(config.debug_socket, process.pid)
            await polling.until(lambda: _waits_with_connection(page))
        return process

    yield run
    for process in started:
        if process.returncode is None:
            process.kill()
            await process.wait()


async def _waits_with_connection(page: Path) -> bool:
    try:
        _, text = await read_page(page, "/debug/session")
    except aiohttp.ClientError:  # the process has not made it yet
        return False
    return '"has_connection_to_inherit": true' in text


async def _has_no_connection(page: Path) -> bool:
    return not await _waits_with_connection(page)


async def _attached(runtime: RuntimeEnd) -> PluginConnection:
    """Accepts a plugin as a runtime with a long timeout does, since these processes run in real time."""
    connection = await runtime.accept()
    connection.timeout_ns = _LONG_TIMEOUT_NS
    await connection.attach()
    return connection


@pytest.mark.parametrize("how", [signal.SIGTERM, signal.SIGKILL])
async def test_call_during_which_the_instance_ends_is_answered(
    dra: FakePartitions, runtime: RuntimeEnd, start: Start, how: signal.Signals
) -> None:
    first = await start()
    connection = await _attached(runtime)
    await dra.wait_for("RenewSession")
    await start()
    dra.hung["EnsurePartition"] = asyncio.Event()
    creating = asyncio.create_task(connection.call("CreateContainer", messages.create()))
    await dra.wait_for("EnsurePartition")

    first.send_signal(how)
    dra.hung.pop("EnsurePartition").set()
    answer = await creating

    adjustment = nri.CreateContainerResponse.FromString(answer.payload).adjust
    assert [mount.destination for mount in adjustment.mounts] == ["/etc/vgpu-manager/config"]
    assert (await connection.call("StartContainer", messages.start())).code == 0
    assert runtime.connections.empty()


async def test_instance_that_is_killed_alone_is_followed_by_one_with_its_connection(
    dra: FakePartitions, runtime: RuntimeEnd, config: Config
) -> None:
    arguments = ("vgpu_nri", f"--run-dir={config.run_dir}", f"--nri-socket={config.nri_socket}")
    keeper = await asyncio.create_subprocess_exec(
        sys.executable, "-m", "vgpu_daemon.keeper", *arguments, stdout=subprocess.DEVNULL
    )
    try:
        connection = await _attached(runtime)
        await dra.wait_for("RenewSession")
        dra.hung["EnsurePartition"] = asyncio.Event()
        creating = asyncio.create_task(connection.call("CreateContainer", messages.create()))
        await dra.wait_for("EnsurePartition")

        os.kill(kept_by(keeper.pid), signal.SIGKILL)
        dra.hung.pop("EnsurePartition").set()

        assert (await creating).code == 0
        assert runtime.connections.empty()
    finally:
        keeper.kill()
        await keeper.wait()


async def test_next_instance_knows_the_containers_that_the_last_one_was_told_of(
    dra: FakePartitions, runtime: RuntimeEnd, start: Start
) -> None:
    first = await start()
    connection = await _attached(runtime)
    for runtime_id in (ID, _OTHER):
        await connection.call("CreateContainer", messages.create(runtime_id))
        await connection.call("StartContainer", messages.start(runtime_id))
    await connection.call("StopContainer", messages.stop(_OTHER))
    (before,) = await dra.wait_for("Synchronize")
    await start()

    first.kill()

    after = (await dra.wait_for("Synchronize", 2))[-1]
    assert (after.session, [(container.runtime_id, container.pid) for container in after.containers]) == (
        before.session,
        [(ID, 4711)],
    )
    assert after.containers[0].grants[0].value == messages.GRANT.partition("=")[2]
    # The runtime leaves the env out of these calls: only who knows the container tells dra-plugin of its end.
    for runtime_id in (ID, _OTHER):
        await connection.call("RemoveContainer", messages.remove(runtime_id))
    removed = [
        request.runtime_id
        for request in dra.asked("ReleasePartition")
        if request.stage == partitions.ReleasePartitionRequest.REMOVED
    ]
    assert set(removed) == {ID, _OTHER}


async def test_instance_that_dies_while_the_runtime_is_held_up_is_followed(
    dra: FakePartitions, runtime: RuntimeEnd, start: Start
) -> None:
    first = await start()
    connection = await runtime.accept()
    await connection.accept_registration()
    await start()

    first.kill()
    await connection.call("Synchronize", nri.SynchronizeRequest(), timeout_ns=_LONG_TIMEOUT_NS)

    await dra.wait_for("RenewSession")
    assert runtime.connections.empty()


async def test_connection_is_not_passed_on_within_a_call_that_the_kernel_cannot_hold(
    dra: FakePartitions, runtime: RuntimeEnd, start: Start, config: Config
) -> None:
    """The next instance would take the rest of the call for calls of the runtime. The author of a pod chooses what is in it."""
    first = await start()
    connection = await _attached(runtime)
    await dra.wait_for("RenewSession")
    second = await start()
    page = waiting_socket(config.debug_socket, second.pid)

    connection.send_bytes(b"\0\0\0\x01" + (1 << 20).to_bytes(4, "big") + (1 << 20).to_bytes(4, "big") + bytes(100_000))
    await polling.until(lambda: _has_no_connection(page))
    first.kill()

    await connection.closed.wait()
    await _attached(runtime)


async def test_connection_is_passed_on_after_a_long_call(dra: FakePartitions, runtime: RuntimeEnd, start: Start) -> None:
    first = await start()
    connection = await _attached(runtime)
    await connection.call("CreateContainer", messages.create(env=(f"LONG={'x' * 3_000_000}",)))
    await start()

    first.kill()

    assert (await connection.call("CreateContainer", messages.create())).code == 0


@pytest.mark.usefixtures("virtual_time")
async def test_call_longer_than_the_kernel_holds_is_answered(dra: FakePartitions, runtime: RuntimeEnd, plugin: None) -> None:
    connection = await _attached(runtime)
    request = messages.create(env=(messages.GRANT, f"LONG={'x' * 3_000_000}"))

    assert (await connection.call("CreateContainer", request)).code == 0
    assert (await connection.call("StartContainer", messages.start())).code == 0


async def test_connection_that_the_runtime_has_closed_is_not_taken_over(
    dra: FakePartitions, runtime: RuntimeEnd, start: Start
) -> None:
    first = await start()
    connection = await _attached(runtime)
    await dra.wait_for("RenewSession")
    await start()

    first.send_signal(signal.SIGSTOP)  # so that it does not notice
    connection.close()
    first.kill()

    assert await (await runtime.accept()).accept_registration()


@pytest.mark.usefixtures("virtual_time")
async def test_runtime_sees_the_connection_close_when_there_is_no_successor(
    dra: FakePartitions, runtime: RuntimeEnd, config: Config, timing: app.Timing
) -> None:
    async with bench.running(config, timing):
        connection = await _attached(runtime)

    await connection.closed.wait()


async def test_session_that_ends_is_closed_for_those_who_wait_too(dra: FakePartitions, runtime: RuntimeEnd, start: Start) -> None:
    """They have the same socket open. Without a shutdown, the runtime would keep using a connection that has no server."""
    await start()
    connection = await _attached(runtime)
    await dra.wait_for("RenewSession")
    await start()

    connection.send_bytes(b"\0\0\0\x01\xff\xff\xff\xff")

    await connection.closed.wait()
    assert await (await runtime.accept()).accept_registration()


@pytest.mark.usefixtures("virtual_time")
async def test_connection_of_an_unknown_version_is_not_taken_over(
    dra: FakePartitions, runtime: RuntimeEnd, config: Config, timing: app.Timing
) -> None:
    lock = os.open(config.lock, os.O_RDWR | os.O_CREAT, 0o600)
    fcntl.flock(lock, fcntl.LOCK_EX)
    ours, theirs = socket.socketpair()
    with ours, theirs, sockets.publish(config.succession_socket, mode=0o600, kind=handover.KIND) as listener:
        async with bench.running(config, timing):
            successor, _ = await asyncio.get_running_loop().sock_accept(listener)
            await handover.send(successor, b'{"form": "of a later version"}', theirs.fileno())
            successor.close()
            os.close(lock)

            await _attached(runtime)
