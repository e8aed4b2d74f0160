"""A namespace with a GPU budget, and the webhook's replicas that decide for it."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from functools import partial

from vgpu_kube.budgets import claim_amount
from vgpu_kube.connection import KubeApi
from vgpu_testkit.webhook.bench import Bench
from vgpu_testkit.webhook.objects import creation, update
from vgpu_testkit.webhook.queues import allocated_to, gated, generated, pending_pod, released
from vgpu_testkit.webhook.slices import Object
from vgpu_webhook.budgets.gpus import KnownGpus
from vgpu_webhook.budgets.reservations import Reservations
from vgpu_webhook.budgets.retries import Retries
from vgpu_webhook.budgets.usage import UsageCache
from vgpu_webhook.budgets.validator import BudgetValidator
from vgpu_webhook.cluster.view import ClusterView
from vgpu_webhook.recovery.service import Recovery

CLAIM_CONTROLLER = "system:serviceaccount:kube-system:resource-claim-controller"


async def start_replica(
    bench: Bench, api: KubeApi, *, has_cache: bool = True, sees_allocations: Callable[[], bool] = lambda: True
) -> BudgetValidator:
    """A replica with its own watches. Without a cache it treats the Lease's floor as release 4d309e48 does."""
    view = ClusterView(api)
    amount_of = partial(claim_amount, gpus=KnownGpus(view))
    cache = UsageCache(api, view, amount_of)
    await bench.start({**view.background(), "budgets": cache.serve()})
    await view.wait_known()
    await cache.wait_known()
    reservations = Reservations(api, "vgpu-manager", lambda: bench.time.now_s)
    return BudgetValidator(
        api, reservations, amount_of, view.gone_claims, sees_allocations=sees_allocations, cache=cache if has_cache else None
    )


async def start_retrying_replica(bench: Bench) -> BudgetValidator:
    """A replica that also retries waiting pods in their order, and what was rejected before it started."""
    view = ClusterView(bench.api)
    amount_of = partial(claim_amount, gpus=KnownGpus(view))
    cache = UsageCache(bench.api, view, amount_of)
    retries = Retries(bench.api, view, cache, amount_of)
    recovery = Recovery(bench.api, is_ready=lambda: view.fault is None, retry_claims=retries.adopt)
    await bench.start({**view.background(), "budgets": cache.serve(), "retries": retries.serve(), "recovery": recovery.recover()})
    return BudgetValidator(
        bench.api,
        Reservations(bench.api, "vgpu-manager", lambda: bench.time.now_s),
        amount_of,
        view.gone_claims,
        sees_allocations=lambda: True,
        cache=cache,
        find_overtaken=retries.find_overtaken,
    )


class Lab:
    """The namespace `lab`. Writes return the rejections, and are stored if there are none. `validator` decides them."""

    validator: BudgetValidator

    def __init__(self, bench: Bench) -> None:
        self.server = bench.server
        self.has_allocation_entries = True

    async def review_creation(self, document: Object, user: str = CLAIM_CONTROLLER) -> tuple[str, ...]:
        return (await self.validator(replace(creation("resourceclaims", document), user=user))).refusals

    async def create(self, document: Object) -> tuple[str, ...]:
        rejections = await self.review_creation(document)
        if not rejections:
            self.server.put("resourceclaims", document)
        return rejections

    async def review_allocation(self, document: Object, pod: str) -> tuple[str, ...]:
        return (await self.validator(update("resourceclaims/status", document, allocated_to(document, pod)))).refusals

    async def allocate(self, name: str, pod: str) -> tuple[str, ...]:
        document = self.server.get("resourceclaims", name, "lab")
        rejections = await self.review_allocation(document, pod)
        if not rejections:
            self.server.put("resourceclaims", allocated_to(document, pod))
        return rejections

    async def queue(self, pod: str, **gib: int) -> None:
        """Creates a gated pod and its claims."""
        self.server.put("pods", gated(pending_pod(pod, *gib)))
        for entry, size in gib.items():
            assert await self.create(generated(pod, entry, size)) == ()

    def open_gates(self, *pods: str) -> None:
        for pod in pods:
            self.server.put("pods", released(self.server.get("pods", pod, "lab")))
