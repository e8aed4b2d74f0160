"""Random pods, two replicas and one budget: the allocations never exceed it, and every pod that fits alone runs."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable
from functools import partial
from typing import Any

import pytest

from vgpu_kube.budgets import claim_amount
from vgpu_kube.connection import KubeApi
from vgpu_testkit.webhook.bench import Bench
from vgpu_testkit.webhook.objects import creation, update
from vgpu_testkit.webhook.queues import allocated_to, budget_namespace, gated, generated, pending_pod, released, share
from vgpu_testkit.webhook.slices import Object
from vgpu_webhook.admission import Review
from vgpu_webhook.budgets.gpus import KnownGpus
from vgpu_webhook.budgets.judge import BudgetJudge
from vgpu_webhook.budgets.reservations import Reservations

_PODS = 10
_MOST_ATTEMPTS = 200


class World:
    """Tenants, kube-controller-manager and the scheduler. Every request takes a random time, and some writes are lost."""

    def __init__(self, bench: Bench, seed: int) -> None:
        self.peak_gib = 0
        self._server = bench.server
        self._time = bench.time
        self._dice = random.Random(seed)
        self._allocated_gib: dict[str, int] = {}
        self._judges = [self._replica(bench) for _ in range(2)]

    async def call_api(self, *arguments: Any, **keywords: Any) -> object:
        await self._pass(0.1)
        self._server.requests.clear()  # they are not a flood
        return await self._server.call_api(*arguments, **keywords)

    async def live(self, name: str) -> None:
        """One pod, from its creation to its deletion."""
        sizes = self._dice.choice([{"x": 20}, {"x": 50}, {"x": 100}, {"x": 40, "y": 40}, {"x": 10, "y": 30, "z": 50}])
        await self._pass(2)
        claims = await self._dice.choice([self._queued, self._queued, self._direct, self._borrowing])(name, sizes)
        for document, gib in zip(claims, sizes.values(), strict=False):
            stored = partial(self._store_allocation, allocated_to(document, name), gib)
            await self._retry(update("resourceclaims/status", document, allocated_to(document, name)), stored)
        self._server.put("pods", {**pending_pod(name), "spec": {"nodeName": "node-a"}})
        await self._pass(30)
        self._server.delete("pods", name, "lab")
        for document in claims:
            self._server.delete("resourceclaims", document["metadata"]["name"], "lab")
            del self._allocated_gib[document["metadata"]["name"]]

    async def _direct(self, name: str, sizes: dict[str, int]) -> list[Object]:
        self._server.put("pods", pending_pod(name, *sizes))
        return await self._generate(name, sizes)

    async def _queued(self, name: str, sizes: dict[str, int]) -> list[Object]:
        pod = self._server.put("pods", gated(pending_pod(name, *sizes)))
        claims = await self._generate(name, sizes)
        await self._time.advance(5 - self._time.now_s % 5)  # many gates open at once
        self._server.put("pods", released(pod))
        return claims

    async def _borrowing(self, name: str, sizes: dict[str, int]) -> list[Object]:
        """An ungated pod uses the claim of a gated one, with or without its owner reference."""
        self._server.put("pods", gated(pending_pod(f"{name}-decoy", "x")))
        (document,) = await self._generate(f"{name}-decoy", {"x": sizes["x"]})
        if self._dice.random() < 0.5:
            document = self._server.put("resourceclaims", share(f"{name}-decoy-x", sizes["x"]))
        self._server.put("pods", pending_pod(name, uses=f"{name}-decoy-x"))
        return [document]

    async def _generate(self, name: str, sizes: dict[str, int]) -> list[Object]:
        claims = [generated(name, entry, gib) for entry, gib in sizes.items()]
        for document in claims:
            await self._retry(creation("resourceclaims", document), partial(self._server.put, "resourceclaims", document))
        return claims

    async def _retry(self, review: Review, store: Callable[[], object]) -> None:
        for _ in range(_MOST_ATTEMPTS):
            answer = await self._dice.choice(self._judges)(review)
            await self._pass(self._dice.choice([0.01, 3]))
            if not answer.refusals and self._dice.random() < 0.9:
                store()
                return
            await self._pass(20)
        raise AssertionError(f"{review.object['metadata']['name']} waits forever: {answer.refusals}")

    def _store_allocation(self, document: Object, gib: int) -> None:
        self._server.put("resourceclaims", document)
        self._allocated_gib[document["metadata"]["name"]] = gib
        self.peak_gib = max(self.peak_gib, sum(self._allocated_gib.values()))

    def _replica(self, bench: Bench) -> BudgetJudge:
        async def connect() -> World:
            return self

        api = KubeApi(connect)
        reservations = Reservations(api, "vgpu-manager", lambda: bench.time.now_s)
        amount_of = partial(claim_amount, gpus=KnownGpus(bench.view))
        return BudgetJudge(api, reservations, amount_of, bench.view.gone_claims, pauses_s=(0.0,), sees_allocations=lambda: True)

    async def _pass(self, most_s: float) -> None:
        await self._time.advance(self._dice.uniform(0, most_s))


@pytest.mark.parametrize("seed", range(15))
async def test_allocations_never_exceed_the_budget_and_every_pod_runs(bench: Bench, seed: int) -> None:
    bench.server.put("namespaces", budget_namespace(100))
    await bench.start_view()
    world = World(bench, seed)

    async with asyncio.TaskGroup() as pods:
        for number in range(_PODS):
            pods.create_task(world.live(f"pod-{number}"))

    assert world.peak_gib <= 100
