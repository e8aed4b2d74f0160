"""Random pods and two replicas with late watches: the allocations never exceed the budget, and every pod runs."""

import asyncio
import random
from collections.abc import Callable
from dataclasses import replace
from functools import partial

import pytest

from vgpu_kube.connection import KubeApi
from vgpu_testkit.webhook.bench import Bench, Link
from vgpu_testkit.webhook.budgets import CLAIM_CONTROLLER, start_replica
from vgpu_testkit.webhook.objects import creation, update
from vgpu_testkit.webhook.queues import allocated_to, budget_namespace, gated, generated, pending_pod, released, share
from vgpu_testkit.webhook.slices import Object
from vgpu_webhook.admission import AdmissionResponse, Review
from vgpu_webhook.budgets.validator import BudgetValidator

_PODS = 10
_MOST_ATTEMPTS = 200


class World:
    """Tenants, kube-controller-manager and the scheduler. Some writes are lost."""

    def __init__(self, bench: Bench, dice: random.Random, validators: list[BudgetValidator]) -> None:
        self.peak_gib = 0
        self._server = bench.server
        self._time = bench.time
        self._dice = dice
        self._allocated_gib: dict[str, int] = {}
        self._validators = validators

    async def live(self, name: str) -> None:
        """One pod, from its creation to its deletion."""
        sizes = self._dice.choice([{"x": 20}, {"x": 50}, {"x": 100}, {"x": 40, "y": 40}, {"x": 10, "y": 30, "z": 50}])
        await self._pass(2)
        claims = await self._dice.choice([self._queued, self._queued, self._direct, self._borrowing])(name, sizes)
        for document, gib in zip(claims, sizes.values(), strict=False):
            stored = partial(self._store_allocation, allocated_to(document, name), gib)
            old = self._server.get("resourceclaims", document["metadata"]["name"], "lab")
            await self._retry(update("resourceclaims/status", old, allocated_to(document, name)), stored)
        self._server.put("pods", {**pending_pod(name), "spec": {"nodeName": "node-a"}})
        await self._pass(30)
        self._server.delete("pods", name, "lab")
        for document in claims:
            self._server.delete("resourceclaims", document["metadata"]["name"], "lab")
            del self._allocated_gib[document["metadata"]["name"]]

    async def try_allocation(self, name: str) -> None:
        """One attempt of the scheduler for a queued pod's claim of 10 GiB."""
        await self._pass(30)
        old = self._server.get("resourceclaims", f"{name}-x", "lab")
        if not (await self._ask(update("resourceclaims/status", old, allocated_to(old, name)))).errors:
            await self._pass(1)
            self._store_allocation(allocated_to(old, name), 10)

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
            review = replace(creation("resourceclaims", document), user=CLAIM_CONTROLLER)
            await self._retry(review, partial(self._server.put, "resourceclaims", document))
        return claims

    async def _retry(self, review: Review, store: Callable[[], object]) -> None:
        for _ in range(_MOST_ATTEMPTS):
            answer = await self._ask(review)
            await self._pass(self._dice.choice([0.01, 3]))
            if not answer.errors and self._dice.random() < 0.9:
                store()
                return
            await self._pass(20)
        raise AssertionError(f"{review.object['metadata']['name']} waits forever: {answer.errors}")

    def _store_allocation(self, document: Object, gib: int) -> None:
        self._server.put("resourceclaims", document)
        self._allocated_gib[document["metadata"]["name"]] = gib
        self.peak_gib = max(self.peak_gib, sum(self._allocated_gib.values()))

    async def _ask(self, review: Review) -> AdmissionResponse:
        try:
            return await self._dice.choice(self._validators)(review)
        except TimeoutError as exc:
            return AdmissionResponse(errors=(str(exc),))

    async def _pass(self, most_s: float) -> None:
        await self._time.advance(self._dice.uniform(0, most_s))


@pytest.fixture(
    params=[(seed, pair, queue) for seed in range(3) for pair in ("new", "mixed") for queue in ("long", "short")], ids=str
)
async def world(bench: Bench, monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest) -> World:
    """A budget of 100 GiB. In a mixed pair, one replica removes the Lease's floor. A long queue is never listed."""
    seed, pair, queue = request.param
    monkeypatch.setattr("vgpu_webhook.budgets.usage._MOST_LISTED", 0 if queue == "long" else 200)
    bench.server.put("namespaces", budget_namespace(100))
    dice = random.Random(seed)
    late = await start_replica(bench, KubeApi(Link(bench, dice, 20).connect))
    prompt = await start_replica(bench, KubeApi(Link(bench, dice, 0.1).connect), keeps_floor=pair == "new")
    return World(bench, dice, [late, prompt])


async def test_allocations_never_exceed_the_budget_and_every_pod_runs(world: World) -> None:
    async with asyncio.TaskGroup() as pods:
        for number in range(_PODS):
            pods.create_task(world.live(f"pod-{number}"))

    assert world.peak_gib <= 100


async def test_draining_queue_fills_the_budget_exactly(bench: Bench, world: World) -> None:
    """The number of claims stays the same, so only the Lease tells a replica that its watch is late."""
    names = [f"pod-{number}" for number in range(20)]
    for name in names:
        bench.server.put("pods", released(pending_pod(name, "x")))
        bench.server.put("resourceclaims", generated(name, "x", 10))
    await bench.time.advance(200)

    await asyncio.gather(*map(world.try_allocation, names))

    assert world.peak_gib == 100
