"""Lets a claim through if it fits into the budget of its namespace, whatever another webhook lets through at the same time.

Each decision reads the reservations first and the claims after them, both from the API server itself. Then it adds its own
reservations, which works only if nobody has changed them since. So whoever decides next sees either the claim or its reservation.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Container, Sequence
from contextlib import aclosing

from vgpu_kube.budgets import Amount, parse_budget
from vgpu_kube.connection import Document, KubeApi
from vgpu_kube.errors import ApiAway, ApiRefused
from vgpu_state.errors import MalformedInput, NotReady
from vgpu_webhook.admission import Answer, Review
from vgpu_webhook.budgets.policy.room import Claim, Verdict, judge_claims, open_reservations
from vgpu_webhook.budgets.policy.sentences import explain_refusal
from vgpu_webhook.budgets.reservations import Reservations
from vgpu_webhook.cluster.batches import Batches

# A claim that was let through is stored within milliseconds. Before somebody is refused because of it, it should be.
_PAUSES_S = (0.0, 0.05, 0.1, 0.2, 0.4)


class BudgetJudge:
    """`amount_of` says what a ResourceClaim takes. `gone` has the uids of claims that were deleted in the last minutes."""

    def __init__(
        self,
        api: KubeApi,
        reservations: Reservations,
        amount_of: Callable[[Document], Amount],
        gone: Container[str],
        *,
        pauses_s: Sequence[float] = _PAUSES_S,
    ) -> None:
        self._api = api
        self._reservations = reservations
        self._amount_of = amount_of
        self._gone = gone
        self._pauses_s = pauses_s
        self._batches = Batches(self._decide)

    async def __call__(self, review: Review) -> Answer:
        """Refuses what exceeds the budget of its namespace."""
        try:
            if review.resource == "resourceclaimtemplates":
                return Answer(refusals=await self._judge_template(review))
            return Answer(refusals=await self._judge_claim(review))
        except (ApiAway, ApiRefused, MalformedInput, NotReady) as exc:
            return Answer(refusals=(f"the GPU budget of namespace {review.namespace} cannot be evaluated: {exc}",))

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
        claim, verdict = self._claim(review.object), Verdict()
        if claim.amount == Amount():
            return ()
        for pause_s in self._pauses_s:
            await asyncio.sleep(pause_s)
            verdict = await self._batches.verdict(review.namespace, (claim, not review.is_dry_run))
            if verdict.is_final:
                break
        return verdict.refusals

    async def _decide(self, namespace: str, asked: Sequence[tuple[Claim, bool]]) -> Sequence[Verdict]:
        """The verdicts. What is let through has its reservation by then. A claim with False is a dry run."""
        while True:
            place = await self._api.request("GET", f"/api/v1/namespaces/{namespace}")
            budget = parse_budget(place)
            if budget is None:
                return [Verdict()] * len(asked)
            record = await self._reservations.read(place)
            stored = await self._stored(namespace)
            reserved = open_reservations(record.reservations, stored=stored, gone=self._gone)
            verdicts = tuple(judge_claims(asked, budget, stored=stored, reserved=reserved))
            new = [claim for (claim, is_real), verdict in zip(asked, verdicts, strict=True) if is_real and not verdict.refusals]
            if not new or await self._reservations.replace(record, reserved, new):
                return verdicts

    async def _stored(self, namespace: str) -> Sequence[Claim]:
        """All claims of the namespace as they are now: the API server does not answer this from a cache that may be late."""
        path = f"/apis/resource.k8s.io/v1/namespaces/{namespace}/resourceclaims"
        async with aclosing(self._api.pages(path)) as pages:
            return [self._claim(one) async for page in pages for one in page["items"]]

    def _claim(self, document: Document) -> Claim:
        metadata = document["metadata"]
        try:
            return Claim(uid=metadata["uid"], name=metadata["name"], amount=self._amount_of(document))
        except NotReady as exc:
            raise NotReady(f"claim {metadata['name']}: {exc}") from exc
