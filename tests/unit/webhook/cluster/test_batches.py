"""`Batches` with waiters that come and go. The tests of budgets and quotas cover its decisions."""

import asyncio
import weakref
from collections.abc import Sequence

import pytest

from vgpu_daemon import waiting
from vgpu_testkit.virtual_time import VirtualTime
from vgpu_webhook.cluster.batches import Batches


class Name(str):
    """A string that supports weak references."""

    __slots__ = ("__weakref__",)


async def test_namespace_is_forgotten_after_its_last_review() -> None:
    async def double(_namespace: str, items: Sequence[int]) -> list[int]:
        await asyncio.sleep(0)
        return [2 * item for item in items]

    batches, names = Batches(double), [Name("ci-1")]
    kept = weakref.ref(names[0])

    assert await asyncio.gather(*(batches.verdict(names[0], item) for item in (1, 2, 3))) == [2, 4, 6]
    names.clear()

    assert kept() is None


class Decider:
    """Takes `seconds` for each call, which it records with the time that it had. The first `conflicts` calls have no result."""

    def __init__(self, time: VirtualTime, seconds: float, *, conflicts: int = 0) -> None:
        self.calls: list[tuple[list[str], float]] = []
        self.finished = 0
        self.batches = Batches(self._decide)
        self._time, self._seconds, self._conflicts = time, seconds, conflicts

    async def ask(self, item: str, *, after_s: float = 0, within_s: float = 10) -> str:
        await self._time.advance(after_s)
        try:
            async with waiting.deadline(within_s):
                return await self.batches.verdict("lab", item)
        except (TimeoutError, ValueError) as exc:
            return type(exc).__name__

    async def _decide(self, _namespace: str, items: Sequence[str]) -> list[str] | None:
        self.calls.append((list(items), round(waiting.time_left_s(), 3)))
        await self._time.advance(self._seconds)
        self.finished += 1
        if "bad" in items:
            raise ValueError
        return [item.upper() for item in items] if self.finished > self._conflicts else None


async def test_deadline_of_one_waiter_does_not_discard_the_decision_for_the_others(virtual_time: VirtualTime) -> None:
    decider = Decider(virtual_time, 3)

    assert await asyncio.gather(decider.ask("a", within_s=1), decider.ask("b", within_s=4)) == ["TimeoutError", "B"]
    assert decider.calls == [(["a", "b"], 4)]


async def test_decision_without_waiters_makes_way_for_the_next(virtual_time: VirtualTime) -> None:
    decider = Decider(virtual_time, 3)

    assert await asyncio.gather(decider.ask("a", within_s=2), decider.ask("b", after_s=1)) == ["TimeoutError", "B"]
    assert (decider.calls, decider.finished) == ([(["a"], 2), (["b"], 9)], 1)


async def test_decision_stops_when_its_last_waiter_is_cancelled(virtual_time: VirtualTime) -> None:
    decider = Decider(virtual_time, 3)

    with pytest.raises(TimeoutError):
        await asyncio.wait_for(decider.ask("a"), 1)
    await virtual_time.advance(5)

    assert (decider.calls, decider.finished) == ([(["a"], 10)], 0)
    assert await decider.ask("b") == "B"


async def test_retry_takes_the_items_that_wait_by_then(virtual_time: VirtualTime) -> None:
    decider = Decider(virtual_time, 3, conflicts=1)

    answers = await asyncio.gather(decider.ask("a", within_s=1), decider.ask("b"), decider.ask("c", after_s=2))

    assert answers == ["TimeoutError", "B", "C"]
    assert decider.calls == [(["a", "b"], 10), (["b", "c"], 9)]


async def test_failure_reaches_only_its_own_batch(virtual_time: VirtualTime) -> None:
    decider = Decider(virtual_time, 3)

    answers = await asyncio.gather(decider.ask("bad"), decider.ask("a"), decider.ask("b", after_s=1))

    assert answers == ["ValueError", "ValueError", "B"]
