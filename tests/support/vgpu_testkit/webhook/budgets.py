"""A namespace with a GPU budget, and the webhook's replicas that decide for it."""

from __future__ import annotations

from functools import partial

from vgpu_kube.budgets import claim_amount
from vgpu_testkit.webhook.bench import Bench
from vgpu_testkit.webhook.objects import creation, update
from vgpu_testkit.webhook.queues import allocated_to, gated, generated, pending_pod, released
from vgpu_testkit.webhook.slices import Object
from vgpu_webhook.budgets.gpus import KnownGpus
from vgpu_webhook.budgets.judge import BudgetJudge
from vgpu_webhook.budgets.reservations import Reservations


class Lab:
    """A namespace with a budget of 100 GiB. Writes return the rejections, and are stored if there are none."""

    def __init__(self, bench: Bench) -> None:
        self.server = bench.server
        self.has_allocation_entries = True
        self._judge = BudgetJudge(
            bench.api,
            Reservations(bench.api, "vgpu-manager", lambda: bench.time.now_s),
            partial(claim_amount, gpus=KnownGpus(bench.view)),
            bench.view.gone_claims,
            sees_allocations=lambda: self.has_allocation_entries,
        )

    async def create(self, document: Object) -> tuple[str, ...]:
        refusals = (await self._judge(creation("resourceclaims", document))).refusals
        if not refusals:
            self.server.put("resourceclaims", document)
        return refusals

    async def review_allocation(self, document: Object, pod: str) -> tuple[str, ...]:
        return (await self._judge(update("resourceclaims/status", document, allocated_to(document, pod)))).refusals

    async def allocate(self, name: str, pod: str) -> tuple[str, ...]:
        document = self.server.get("resourceclaims", name, "lab")
        refusals = await self.review_allocation(document, pod)
        if not refusals:
            self.server.put("resourceclaims", allocated_to(document, pod))
        return refusals

    async def queue(self, pod: str, **gib: int) -> None:
        """Creates a gated pod and its claims."""
        self.server.put("pods", gated(pending_pod(pod, *gib)))
        for entry, size in gib.items():
            assert await self.create(generated(pod, entry, size)) == ()

    def open_gates(self, *pods: str) -> None:
        for pod in pods:
            self.server.put("pods", released(self.server.get("pods", pod, "lab")))
