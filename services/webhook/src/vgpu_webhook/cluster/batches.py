"""Decides the concurrent reviews of a namespace together, so that they share their requests to the API server."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import Field, dataclass, replace
from typing import Any, ClassVar, Protocol

from vgpu_daemon import waiting


class _Request(Protocol):
    """A dataclass that can be a dry run."""

    __dataclass_fields__: ClassVar[dict[str, Field[Any]]]

    @property
    def is_dry_run(self) -> bool: ...


@dataclass(frozen=True, slots=True, kw_only=True, eq=False)
class _Waiter[Item: _Request, Verdict]:
    item: Item
    deadline_s: float
    verdict: asyncio.Future[Verdict]


class Batches[Item: _Request, Verdict]:
    """Passes a namespace's waiting items to `decide`. One call per namespace runs at a time, until its items' last deadline.

    `decide` returns their verdicts, or None to be called again, with the items that are waiting by then.
    """

    def __init__(self, decide: Callable[[str, Sequence[Item]], Awaitable[Sequence[Verdict] | None]]) -> None:
        self._decide = decide
        self._waiters: dict[str, list[_Waiter[Item, Verdict]]] = {}
        self._tasks: dict[str, asyncio.Task[None]] = {}

    async def verdict(self, namespace: str, item: Item) -> Verdict:
        """Returns the verdict for the item, or raises the exception of its batch."""
        loop = asyncio.get_running_loop()
        verdict: asyncio.Future[Verdict] = loop.create_future()
        own = _Waiter(item=item, deadline_s=loop.time() + waiting.time_left_s(), verdict=verdict)
        waiters = self._waiters.setdefault(namespace, [])
        waiters.append(own)
        if namespace not in self._tasks or self._tasks[namespace].done():
            self._tasks[namespace] = loop.create_task(self._decide_all(namespace, waiters), context=waiting.without_deadline())
        try:
            return await verdict
        finally:
            waiters.remove(own)
            if not waiters:
                del self._waiters[namespace]
                self._tasks.pop(namespace).cancel()

    def abandoned_as_dry_runs(self, namespace: str, items: Sequence[Item]) -> list[Item]:
        """Returns the items, with a dry run in place of each whose caller no longer waits.

        Its request has failed, and a retry may have been admitted since, whose reservation it must not void. `decide` calls this
        after it has read the Lease: a retry that is admitted later still makes its write conflict.
        """
        awaited = {id(waiter.item) for waiter in self._waiters.get(namespace, ()) if not waiter.verdict.done()}
        return [item if id(item) in awaited else replace(item, is_dry_run=True) for item in items]

    async def _decide_all(self, namespace: str, waiters: Sequence[_Waiter[Item, Verdict]]) -> None:
        while batch := [waiter for waiter in waiters if not waiter.verdict.done()]:
            try:
                await self._decide_batch(namespace, batch)
            except Exception as exc:  # noqa: BLE001 - the root of a task: each review reports the failure
                for waiter in batch:
                    if not waiter.verdict.done():
                        waiter.verdict.set_exception(exc)

    async def _decide_batch(self, namespace: str, batch: Sequence[_Waiter[Item, Verdict]]) -> None:
        async with waiting.deadline(max(waiter.deadline_s for waiter in batch) - asyncio.get_running_loop().time()):
            verdicts = await self._decide(namespace, [waiter.item for waiter in batch])
        if verdicts is not None:
            for waiter, verdict in zip(batch, verdicts, strict=True):
                if not waiter.verdict.done():
                    waiter.verdict.set_result(verdict)
