"""Work in threads: what has a queue in common runs one after the other, also when callers are cancelled."""

import asyncio
import threading

import pytest

from vgpu_daemon.workers import Lane, Workers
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


async def test_hooks_of_a_busy_queue_go_first_and_the_other_jobs_keep_their_order() -> None:
    workers, may_end, ran = Workers(), threading.Event(), list[str]()
    arrivals = {"prepare": Lane.RETRIED, "pids": Lane.REGISTRATION, "stop": Lane.HOOK, "poll": Lane.RETRIED, "start": Lane.HOOK}
    jobs = asyncio.gather(
        workers.run(may_end.wait, queues=("claim",)),
        *(workers.run(lambda name=name: ran.append(name), queues=("claim",), lane=lane) for name, lane in arrivals.items()),
    )
    await asyncio.sleep(0)
    ran.append("the running job ends")
    may_end.set()
    await jobs

    assert ran == ["the running job ends", "stop", "start", "prepare", "pids", "poll"]


@pytest.mark.parametrize("lane", [Lane.HOOK, Lane.REGISTRATION])
async def test_later_job_takes_no_free_queue_of_a_waiting_job_that_cannot_be_retried(lane: Lane) -> None:
    workers, may_end, ran = Workers(), threading.Event(), list[str]()
    jobs = asyncio.gather(
        workers.run(may_end.wait, queues=("claim",)),
        workers.run(lambda: ran.append("urgent"), queues=("claim", "pod"), lane=lane),
        workers.run(lambda: ran.append("later"), queues=("pod",)),
        workers.run(may_end.set),
    )
    await jobs

    assert ran == ["urgent", "later"]


async def test_caller_that_is_cancelled_just_as_its_job_may_start_frees_the_thread_and_the_queue() -> None:
    workers, ran = Workers(), list[str]()

    async def run_then_cancel() -> None:
        await workers.run(lambda: None, queues=("claim",))
        second.cancel()

    for _ in range(5):
        first = asyncio.ensure_future(run_then_cancel())
        second = asyncio.ensure_future(workers.run(lambda: ran.append("cancelled"), queues=("claim",)))
        await asyncio.wait((first, second))
    async with asyncio.timeout(5):
        await workers.run(lambda: ran.append("next"), queues=("claim",))

    assert ran == ["next"]
