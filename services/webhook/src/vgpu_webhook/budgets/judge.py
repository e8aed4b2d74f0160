"""Admits the creation or allocation of a claim if it fits into the budget, whatever other replicas admit at the same time.

Each decision reads the reservations first and the claims after them, both from the API server itself. Then it adds its own
reservations, which works only if nobody has changed them since. So whoever decides next sees either the write or its reservation.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Container, Sequence
from contextlib import aclosing
from urllib.parse import quote

from vgpu_kube.budgets import (
    UNSCHEDULED_PODS,
    Amount,
    UnscheduledPod,
    is_allocated,
    owning_pod,
    parse_budget,
    read_origin,
    read_unscheduled_pod,
)
from vgpu_kube.connection import Document, KubeApi
from vgpu_kube.errors import ApiAway, ApiNotFound, ApiRefused
from vgpu_state.errors import MalformedInput, NotReady
from vgpu_webhook.admission import Answer, Review
from vgpu_webhook.budgets.policy.demands import Demands, ObservedClaim, Write, judge_writes
from vgpu_webhook.budgets.policy.room import Claim, Verdict, open_reservations
from vgpu_webhook.budgets.policy.sentences import explain_failure, explain_refusal
from vgpu_webhook.budgets.reservations import Reservations
from vgpu_webhook.cluster.batches import Batches

ALLOCATION_SUBJECTS = ("memory-budget.allocations", "cores-budget.allocations")
"""How the names of the webhook entries for allocations begin."""

# A claim that was let through is stored within milliseconds. Before somebody is refused because of it, it should be.
_PAUSES_S = (0.0, 0.05, 0.1, 0.2, 0.4)


class BudgetJudge:
    """`amount_of` says what a ResourceClaim takes. `gone` has the uids of claims that were deleted in the last minutes.

    `sees_allocations` says whether the API server sends allocations here. Otherwise a deferred claim would never be charged.
    """

    def __init__(  # noqa: PLR0913 - the last two are optional keywords
        self,
        api: KubeApi,
        reservations: Reservations,
        amount_of: Callable[[Document], Amount],
        gone: Container[str],
        *,
        pauses_s: Sequence[float] = _PAUSES_S,
        sees_allocations: Callable[[], bool] = lambda: False,
    ) -> None:
        self._api = api
        self._reservations = reservations
        self._amount_of = amount_of
        self._gone = gone
        self._pauses_s = pauses_s
        self._sees_allocations = sees_allocations
        self._batches = Batches(self._decide)

    async def __call__(self, review: Review) -> Answer:
        """Refuses what exceeds the budget of its namespace."""
        try:
            if review.resource == "resourceclaimtemplates":
                return Answer(refusals=await self._judge_template(review))
            return Answer(refusals=await self._judge_claim(review))
        except (ApiAway, ApiRefused, MalformedInput, NotReady) as exc:
            return Answer(refusals=(explain_failure(review.namespace, exc),))

    async def _judge_template(self, review: Review) -> tuple[str, ...]:
        """Sentences if no claim of the template can ever fit."""
        try:
            amount = self._amount_of(review.object["spec"])
        except NotReady:
            return ()  # its claims may fit, and are judged when they are created
        if amount == Amount():
            return ()
        budget = parse_budget(await self._api.request("GET", f"/api/v1/namespaces/{review.namespace}"))
        return explain_refusal(amount, budget, {}) if budget else ()

    async def _judge_claim(self, review: Review) -> tuple[str, ...]:
        observed, verdict = self._observe(review.object), Verdict()
        if await self._is_exempt(review, observed):
            return ()
        consumers = tuple(one["uid"] for one in (review.object.get("status") or {}).get("reservedFor") or ())
        write = Write(observed=observed, consumers=consumers, is_dry_run=review.is_dry_run)
        # The scheduler retries a rejected allocation within seconds.
        for pause_s in self._pauses_s[:1] if observed.claim.is_allocated else self._pauses_s:
            await asyncio.sleep(pause_s)
            verdict = await self._batches.verdict(review.namespace, write)
            if verdict.is_final:
                break
        return verdict.refusals

    async def _is_exempt(self, review: Review, observed: ObservedClaim) -> bool:
        """Whether the claim is admitted without a list. A queue of any length so costs one request per claim."""
        pod = await self._unscheduled_owner(review)
        if pod is None:
            return observed.takes_nothing
        # The last claim of a pod ends the deferral of the others, even if it takes nothing itself.
        has_siblings = len(pod["spec"].get("resourceClaims") or ()) > 1
        return read_unscheduled_pod(pod).was_gated or (observed.takes_nothing and not has_siblings)

    async def _unscheduled_owner(self, review: Review) -> Document | None:
        """The pod that controls a new claim, if it has no node and claims can be deferred."""
        owner = owning_pod(review.object)
        if owner is None or is_allocated(review.object) or not self._sees_allocations():
            return None
        try:
            pod = await self._api.request("GET", f"/api/v1/namespaces/{review.namespace}/pods/{quote(owner['name'], safe='')}")
        except ApiNotFound:
            return None
        return pod if pod["metadata"]["uid"] == owner["uid"] and not pod["spec"].get("nodeName") else None

    async def _decide(self, namespace: str, writes: Sequence[Write]) -> Sequence[Verdict]:
        """The verdicts. What is admitted has its reservation by then."""
        while True:
            place = await self._api.request("GET", f"/api/v1/namespaces/{namespace}")
            budget = parse_budget(place)
            if budget is None:
                return [Verdict()] * len(writes)
            record = await self._reservations.read(place)
            stored = await self._stored(namespace)
            # After the claims: a generated claim whose pod is missing from the list would be deferred.
            pods = await self._unscheduled_pods(namespace) if self._sees_allocations() else None
            reserved = open_reservations(record.reservations, stored=(one.claim for one in stored), gone=self._gone)
            verdicts, new = judge_writes(writes, budget, Demands(stored, pods), reserved)
            if not new or await self._reservations.replace(record, reserved, new):
                return verdicts

    async def _stored(self, namespace: str) -> Sequence[ObservedClaim]:
        """All claims of the namespace as they are now: the API server does not answer this from a cache that may be late."""
        path = f"/apis/resource.k8s.io/v1/namespaces/{namespace}/resourceclaims"
        async with aclosing(self._api.pages(path)) as pages:
            return [self._observe(one) async for page in pages for one in page["items"]]

    async def _unscheduled_pods(self, namespace: str) -> Sequence[UnscheduledPod]:
        path = f"/api/v1/namespaces/{namespace}/pods"
        async with aclosing(self._api.pages(path, query={"fieldSelector": UNSCHEDULED_PODS})) as pages:
            return [read_unscheduled_pod(one) async for page in pages for one in page["items"]]

    def _observe(self, document: Document) -> ObservedClaim:
        try:
            amount, unknown = self._amount_of(document), ""
        except NotReady as exc:
            amount, unknown = Amount(), str(exc)
        metadata = document["metadata"]
        claim = Claim(uid=metadata["uid"], name=metadata["name"], amount=amount, is_allocated=is_allocated(document))
        return ObservedClaim(claim=claim, origin=read_origin(document), unknown=unknown)
