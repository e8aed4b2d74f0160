"""A source that hangs or fails reports it, and is polled again."""

import asyncio
import threading
from collections.abc import Callable

import pytest

from vgpu_monitor.sources import source
from vgpu_monitor.sources.source import threaded
from vgpu_simulator.polling import PATIENCE_S
from vgpu_state.errors import NotReady
from vgpu_testkit.virtual_time import VirtualTime

pytestmark = pytest.mark.usefixtures("virtual_time")


async def outcomes(read: Callable[[], int], count: int) -> list[tuple[int | None, str | None]]:
    """What a source tells after each of so many changes."""
    found: list[tuple[int | None, str | None]] = []
    done = asyncio.Event()
    polled = threaded("numbers", read, description="the number")

    def note() -> None:
        found.append((polled.value, polled.fault))
        if len(found) == count:
            done.set()

    assert polled.fault == "the number is unknown: it has not been read yet"
    assert not polled.has_been_polled
    serving = asyncio.create_task(polled.serve(every_s=0.001, on_change=note))
    await done.wait()
    assert polled.has_been_polled
    serving.cancel()
    await asyncio.wait((serving,))
    return found[:count]


async def test_a_fault_ends_with_the_next_answer() -> None:
    answers = iter([1, NotReady("there is no driver"), OSError(5, "I/O error"), 2])

    def read() -> int:
        answer = next(answers, 3)
        if isinstance(answer, Exception):
            raise answer
        return answer

    assert await outcomes(read, 4) == [
        (1, None),
        (None, "the number is unknown: there is no driver"),
        (None, "the number is unknown: [Errno 5] I/O error"),
        (2, None),
    ]


async def test_a_source_that_hangs_is_not_known_until_it_answers(virtual_time: VirtualTime) -> None:
    calls: list[int] = []
    hung, released = threading.Event(), threading.Event()

    def read() -> int:
        calls.append(1)
        if len(calls) == 2:
            hung.set()
            released.wait()
        return len(calls)

    found = asyncio.create_task(outcomes(read, 3))
    await virtual_time.advance(0.0005)  # between the first two reads
    with virtual_time.threads_blocked():
        await virtual_time.advance(source.READ_TIMEOUT_S + 1)
    assert hung.wait(PATIENCE_S)
    released.set()

    assert await found == [(1, None), (None, "the number is unknown: no response for more than 5 s"), (2, None)]
