"""nri-plugin and registry stay exactly as long as dra-plugin waits for its tenants."""

import asyncio
import socket
from pathlib import Path

import pytest

from vgpu_daemon import run, shutdown_barrier, sockets
from vgpu_testkit.virtual_time import VirtualTime


@pytest.mark.parametrize("work_s", [0, 240])
async def test_all_services_are_released_when_one_run_of_the_work_ends(
    short_dir: Path, virtual_time: VirtualTime, work_s: int
) -> None:
    found = shutdown_barrier.Barrier(lambda: virtual_time.advance(work_s))

    async def stopped_after(seconds: float) -> int:
        await virtual_time.advance(seconds)
        await shutdown_barrier.wait_for_release(short_dir)
        return round(virtual_time.now_s)

    async with run.background_tasks({"barrier": found.serve(short_dir)}):
        released_s = await asyncio.gather(stopped_after(0.1), stopped_after(0.1 + work_s / 2))

    assert released_s == [work_s, work_s]


async def test_dra_plugin_stops_when_the_work_ends_that_another_service_started(
    short_dir: Path, virtual_time: VirtualTime
) -> None:
    found, stop = shutdown_barrier.Barrier(lambda: virtual_time.advance(60)), asyncio.Event()
    asyncio.get_running_loop().call_later(15, stop.set)

    async with run.background_tasks(
        {"barrier": found.serve(short_dir), "registry": shutdown_barrier.wait_for_release(short_dir)}
    ):
        with shutdown_barrier.delayed(stop, found.wait) as released:
            await released.wait()

    assert round(virtual_time.now_s) == 60


async def test_service_does_not_wait_for_an_absent_dra_plugin(short_dir: Path, virtual_time: VirtualTime) -> None:
    await shutdown_barrier.wait_for_release(short_dir)
    sockets.publish(short_dir / "stop.sock", mode=0o600).close()
    await shutdown_barrier.wait_for_release(short_dir)

    assert virtual_time.now_s == 0


async def test_service_waits_ten_seconds_for_a_dra_plugin_that_hangs(short_dir: Path, virtual_time: VirtualTime) -> None:
    with sockets.publish(short_dir / "stop.sock", mode=0o600):
        await shutdown_barrier.wait_for_release(short_dir)

    assert round(virtual_time.now_s) == 10


@pytest.mark.parametrize(("restart_s", "released_s"), [(3, 63), (1000, 10)])
async def test_service_waits_ten_seconds_for_a_killed_dra_plugin_to_resume(
    short_dir: Path, virtual_time: VirtualTime, restart_s: int, released_s: int
) -> None:
    async def killed_and_restarted(listener: socket.socket) -> None:
        with listener, (await asyncio.get_running_loop().sock_accept(listener))[0] as connection:
            connection.send(b".")
        await virtual_time.advance(restart_s)
        await shutdown_barrier.Barrier(lambda: virtual_time.advance(60)).serve(short_dir)

    async with run.background_tasks({"dra-plugin": killed_and_restarted(sockets.publish(short_dir / "stop.sock", mode=0o600))}):
        await shutdown_barrier.wait_for_release(short_dir)

    assert round(virtual_time.now_s) == released_s
