"""A connection to the runtime ends, for each possible reason, and the next one begins."""

import asyncio
import os
from contextlib import AsyncExitStack
from dataclasses import replace
from pathlib import Path

import pytest
from structlog.testing import capture_logs

from vgpu_daemon import run
from vgpu_daemon.shutdown_barrier import Barrier
from vgpu_nri import app
from vgpu_nri.config import Config
from vgpu_nri.protocol.ttrpc.envelope import Response
from vgpu_nri.runtime.reconnect import LinkTiming
from vgpu_proto import nri
from vgpu_testkit.messages import Mentions
from vgpu_testkit.nri import bench, messages, runtime_end
from vgpu_testkit.nri.fake_partitions import FakePartitions
from vgpu_testkit.nri.runtime_end import RuntimeEnd
from vgpu_testkit.virtual_time import VirtualTime

pytestmark = pytest.mark.usefixtures("virtual_time")


async def test_plugin_comes_back_under_a_new_session_when_the_runtime_closes(
    dra: FakePartitions, runtime: RuntimeEnd, plugin: None, config: Config
) -> None:
    first = await runtime.accept()
    await first.attach()
    (before,) = await dra.wait_for("Synchronize")
    first.close()

    second = await runtime.accept()
    await second.attach()

    after = (await dra.wait_for("Synchronize", 2))[-1]
    assert after.session > before.session
    metrics = await bench.page(config, "/metrics")
    assert 'vgpu_nri_closes_total{reason="runtime_closed"} 1.0' in metrics
    assert "vgpu_nri_reconnects_total 1.0" in metrics


@pytest.mark.parametrize("restarts", [False, True], ids=["late answer", "restart of the runtime"])
async def test_log_names_the_timeout_only_if_the_runtime_closed_the_connection_without_restarting(dra, config, restarts):
    path = Path(config.nri_socket)
    with capture_logs() as lines:
        async with AsyncExitStack() as listening, bench.running(config, app.Timing()):
            runtime = await listening.enter_async_context(runtime_end.listening(path))
            first = await runtime.accept()
            await first.attach()
            await dra.wait_for("Synchronize")

            first.close()
            if restarts:
                await listening.aclose()
                runtime = await listening.enter_async_context(runtime_end.listening(path))
                os.utime(path, ns=(0, 0))  # in real time, a restart takes longer than a tick of the file system's clock
            await (await runtime.accept()).accept_registration()
            await bench.until_page(config, "/readyz", "waiting for NRI synchronization")

    reasons = {line["event"]: line["reason"] for line in lines if line["event"].startswith("runtime ")}
    assert reasons.pop("runtime unreachable") == Mentions("is NRI enabled")  # at the start
    assert reasons.pop("runtime is waiting for its running calls") == Mentions("Terminating pods", "short of CPU")
    assert reasons == ({} if restarts else {"runtime dropped nri-plugin": Mentions("raise plugin_request_timeout")})


async def test_plugin_that_waits_for_a_driver_upgrade_serves_its_session_but_opens_no_other(
    dra: FakePartitions, runtime: RuntimeEnd, config: Config, timing: app.Timing
) -> None:
    stop, asked, tenants_left = asyncio.Event(), asyncio.Event(), asyncio.Event()

    async def await_tenants() -> None:
        asked.set()
        await tenants_left.wait()

    async with run.background_tasks({"barrier": Barrier(await_tenants).serve(config.partitions_socket.parent)}):
        plugin = asyncio.create_task(app.serve(config, stop, timing=timing))
        session = await runtime.accept()
        stop.set()
        await asked.wait()
        await session.attach()
        await dra.wait_for("Synchronize")

        session.close()

        await bench.until_page(config, "/readyz", "paused reconnecting to the runtime: its container is terminating")
        tenants_left.set()
        await plugin


async def test_plugin_finds_a_runtime_that_comes_up_later(dra: FakePartitions, config: Config, timing: app.Timing) -> None:
    async with bench.running(config, timing):
        await bench.until_page(config, "/readyz", "the runtime cannot be reached: NRI socket")
        async with runtime_end.listening(Path(config.nri_socket)) as runtime:
            await (await runtime.accept()).attach()
            await dra.wait_for("RenewSession")

            assert await bench.page(config, "/readyz") == "ok\n"
            assert await bench.page(config, "/livez") == "ok\n"


async def test_runtime_that_closes_the_connection_before_its_list_is_distinguished(
    runtime: RuntimeEnd, plugin: None, config: Config
) -> None:
    first = await runtime.accept()
    await first.accept_registration()
    await first.call("Synchronize", nri.SynchronizeRequest(more=True))

    first.close()

    await bench.until_page(
        config,
        "/readyz",
        "the runtime closed the connection before it had sent its list of containers; see the runtime's log; if a pod is too "
        "large for the container list, dra-plugin's /readyz names it",
    )


async def test_runtime_that_crashes_whenever_it_lists_its_containers_is_left_alone(
    config: Config, timing: app.Timing, virtual_time: VirtualTime
) -> None:
    """containerd 2 does, for some pods. With a plug-in that comes back at once, the node would have no runtime any more."""
    eager = replace(timing.link, brisk_retry_s=0.01, crash_pause_s=60.0)
    async with bench.running(config, app.Timing(link=eager, pace=timing.pace)):
        for seen in ("the runtime cannot be reached", "has paused reconnecting to the runtime: the runtime crashed 2 times"):
            async with runtime_end.listening(Path(config.nri_socket)) as runtime:
                await (await runtime.accept()).accept_registration()
            await bench.until_page(config, "/readyz", seen)

        async with runtime_end.listening(Path(config.nri_socket)) as runtime:
            await virtual_time.advance(55)
            assert runtime.connections.empty()
        assert await bench.page(config, "/livez") == "ok\n"


async def test_watchdog_drops_a_runtime_that_goes_silent(
    dra: FakePartitions, runtime: RuntimeEnd, config: Config, timing: app.Timing
) -> None:
    quick = app.Timing(link=LinkTiming(watchdog_s=0.1, first_retry_s=0.01, longest_retry_s=0.01), pace=timing.pace)
    async with bench.running(config, quick):
        first = await runtime.accept()
        await first.accept_registration(version="1.7.24")

        await first.closed.wait()
        second = await runtime.accept()
        await second.attach()
        await dra.wait_for("RenewSession")

        assert 'vgpu_nri_closes_total{reason="not_synchronized"} 1.0' in await bench.page(config, "/metrics")


@pytest.mark.parametrize("is_registered", [True, False])
async def test_registration_is_not_retried_while_the_runtime_waits_for_exiting_containers(
    dra: FakePartitions, runtime: RuntimeEnd, config: Config, timing: app.Timing, is_registered: bool, virtual_time: VirtualTime
) -> None:
    """containerd 2 starts no container meanwhile. It would wait once more for a new connection.

    It does not even take the registration while it waits on behalf of another plug-in.
    """
    quick = app.Timing(link=LinkTiming(watchdog_s=0.1, held_up_s=0.01, first_retry_s=0.01), pace=timing.pace)
    async with bench.running(config, quick):
        connection = await runtime.accept()
        if is_registered:
            await connection.accept_registration()

        await bench.until_page(config, "/readyz", "waiting for NRI synchronization: the runtime starts no containers")
        await virtual_time.advance(1)
        assert not connection.closed.is_set()
        assert await bench.page(config, "/livez") == "ok\n"

        if not is_registered:
            await connection.accept_registration()
        await connection.call("Synchronize", nri.SynchronizeRequest())
        await dra.wait_for("RenewSession")
        assert await bench.page(config, "/readyz") == "ok\n"


async def test_rejected_registration_is_retried(runtime: RuntimeEnd, plugin: None, config: Config) -> None:
    first = await runtime.accept()
    first.answer(await first.requests.get(), Response(code=3, message="invalid plugin index"))

    await first.closed.wait()
    await runtime.accept()

    assert 'vgpu_nri_closes_total{reason="registration_refused"} 1.0' in await bench.page(config, "/metrics")


@pytest.mark.parametrize("garbage", [b"\0\0\0\x01\xff\xff\xff\xff", b"\0\0\0\x01\0\0\0\x0a\xff\xff\xff\xff\0\0\0\x01\x01\x00"])
async def test_bytes_without_meaning_end_the_connection_and_not_the_process(
    dra: FakePartitions, runtime: RuntimeEnd, plugin: None, garbage: bytes
) -> None:
    first = await runtime.accept()
    await first.attach()

    first.send_bytes(garbage)
    await first.closed.wait()

    second = await runtime.accept()
    await second.attach()
    assert (await second.call("CreateContainer", messages.create())).code == 0


async def test_shutdown_is_answered_before_the_connection_ends(dra: FakePartitions, runtime: RuntimeEnd, plugin: None) -> None:
    connection = await runtime.accept()
    await connection.attach()

    assert await connection.call("Shutdown", b"") == Response()
    await connection.closed.wait()
    await runtime.accept()
