"""Work in threads: what has a queue in common runs one after the other, also when callers are cancelled."""

from __future__ import annotations

import asyncio
import threading

import pytest

from vgpu_daemon.workers import Workers
from vgpu_testkit.virtual_time import VirtualTime

pytestmark = pytest.mark.usefixtures("virtual_time")


async def test_work_of_a_cancelled_caller_keeps_its_turn_until_it_ends(virtual_time: VirtualTime) -> None:
    workers, may_end, ran = Workers(), threading.Event(), list[str]()
    began = threading.Event()

    def work() -> None:
        began.set()
        may_end.wait()

    first = asyncio.ensure_future(workers.run(work, queues=("claim",)))
    await asyncio.to_thread(began.wait)
    first.cancel()
    second = asyncio.ensure_future(workers.run(lambda: ran.append("second"), queues=("claim", "pod")))
    await virtual_time.advance(60)

    assert (first.cancelled(), ran) == (True, [])
    may_end.set()
    await second
    assert ran == ["second"]


async def test_caller_that_is_cancelled_in_the_queue_gives_its_place_up() -> None:
    workers, may_end, ran = Workers(), threading.Event(), list[str]()
    first = asyncio.ensure_future(workers.run(may_end.wait, queues=("b",)))
    await asyncio.sleep(0)
    second = asyncio.ensure_future(workers.run(lambda: ran.append("second"), queues=("a", "b")))
    await asyncio.sleep(0)
    second.cancel()
    async with asyncio.timeout(5):
        await workers.run(lambda: ran.append("third"), queues=("a",))
        may_end.set()
        await first
        await workers.run(lambda: ran.append("fourth"), queues=("b", "a"))

    assert ran == ["third", "fourth"]


async def test_failed_work_ends_its_turn() -> None:
    workers = Workers()

    for _ in range(2):
        async with asyncio.timeout(5):
            with pytest.raises(ZeroDivisionError):
                await workers.run(lambda: 1 // 0, queues=("claim",))
