"""A source that hangs or fails says so, and is asked again."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable

import pytest

from vgpu_monitor.sources import source
from vgpu_monitor.sources.source import threaded
from vgpu_state.errors import NotReady


async def outcomes(read: Callable[[], int], count: int) -> list[tuple[int | None, str | None]]:
    """What a source tells after each of so many changes."""
    found: list[tuple[int | None, str | None]] = []
    done = asyncio.Event()
    one = threaded("numbers", read, tells="the number")

    def note() -> None:
        found.append((one.value, one.fault))
        if len(found) == count:
            done.set()

    assert one.fault == "the number is unknown: it has not been read yet"
    assert not one.has_been_asked
    serving = asyncio.create_task(one.serve(every_s=0.001, on_change=note))
    await done.wait()
    assert one.has_been_asked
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


async def test_a_source_that_hangs_is_not_known_until_it_answers(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(source, "PATIENCE_S", 0.01)
    calls: list[int] = []
    hangs = threading.Event()

    def read() -> int:
        calls.append(1)
        if len(calls) == 2:
            hangs.wait()
        return len(calls)

    threading.Timer(0.1, hangs.set).start()

    assert await outcomes(read, 3) == [(1, None), (None, "the number is unknown: no response for more than 0.01 s"), (2, None)]
