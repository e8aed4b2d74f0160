"""The test kit's virtual clock advances only when the event loop has nothing else to wait for."""

import asyncio
import subprocess
import threading
from functools import partial

import pytest

from vgpu_daemon.workers import BackgroundJob
from vgpu_testkit.virtual_time import VirtualTime


async def test_idle_loop_jumps_to_its_next_timer(virtual_time: VirtualTime) -> None:
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(asyncio.Event().wait(), 3600)

    assert virtual_time.now_s == 3600


async def test_thread_pool_job_takes_no_time(virtual_time: VirtualTime) -> None:
    async with asyncio.timeout(0.001):
        await asyncio.to_thread(subprocess.run, ["sleep", "0.02"], check=True)

    assert virtual_time.now_s == 0


async def test_background_job_takes_no_time(virtual_time: VirtualTime) -> None:
    finished_s = []

    def work() -> None:
        subprocess.run(["sleep", "0.02"], check=True)
        finished_s.append(virtual_time.now_s)

    BackgroundJob("test", work).ask()
    await virtual_time.advance(0.1)

    assert finished_s == [0]


async def test_waiting_background_job_lets_no_time_pass_during_another_job(virtual_time: VirtualTime) -> None:
    loop, is_waiting = asyncio.get_running_loop(), asyncio.Event()

    async def wait() -> None:
        is_waiting.set()
        await virtual_time.advance(0.3)

    job = BackgroundJob("test", partial(virtual_time.wait_in_thread, loop, wait))
    job.ask()
    await is_waiting.wait()
    job.ask()  # this run is queued, and must not stop the clock

    await asyncio.to_thread(subprocess.run, ["sleep", "0.02"], check=True)
    finished_s = virtual_time.now_s
    await virtual_time.advance(1)

    assert (finished_s, virtual_time.now_s) == (0, 1)


async def test_blocked_job_times_out(virtual_time: VirtualTime) -> None:
    released = threading.Event()

    with virtual_time.threads_blocked(), pytest.raises(TimeoutError):
        await asyncio.wait_for(asyncio.to_thread(released.wait), 30)
    released.set()

    assert virtual_time.now_s == 30


async def test_paused_clock_waits_for_another_process(virtual_time: VirtualTime) -> None:
    with virtual_time.paused():
        async with asyncio.timeout(0.001):
            process = await asyncio.create_subprocess_exec("sleep", "0.02")
            await process.wait()

    assert virtual_time.now_s == 0
