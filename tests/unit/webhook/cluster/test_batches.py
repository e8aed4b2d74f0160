"""`Batches` keeps nothing of a namespace without reviews. The tests of budgets and quotas cover its decisions."""

from __future__ import annotations

import asyncio
import weakref
from collections.abc import Sequence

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
