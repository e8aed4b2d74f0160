"""Rejects a converted pod that exceeds a ResourceQuota, whatever other replicas admit at the same time.

A decision reads the reservations before the pods, and adds its own only if they have not changed since. The next decision
therefore sees either the pod or its reservation.
"""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Callable, Sequence

from vgpu_kube.connection import KubeApi
from vgpu_kube.errors import ApiAway, ApiRefused
from vgpu_webhook.admission import Answer, Document, Review
from vgpu_webhook.cluster.batches import Batches
from vgpu_webhook.cluster.leases import Leases
from vgpu_webhook.old_names.quota.policy.account import Account
from vgpu_webhook.old_names.quota.status import QuotaStatus
from vgpu_webhook.old_names.quota.usage import QuotaUsage

# The API server abandons a create request after 34 s (requestTimeoutUpperBound). The rest allows for clock skew.
_RESERVED_S = 45.0


class QuotaJudge:
    """`namespace` is the webhook's own."""

    def __init__(
        self, api: KubeApi, usage: QuotaUsage, status: QuotaStatus, namespace: str, clock: Callable[[], float] = time.time
    ) -> None:
        self._api = api
        self._usage = usage
        self._status = status
        self._clock = clock
        self._leases = Leases(api, namespace, prefix="legacy-quota")
        self._batches = Batches(self._decide)

    async def __call__(self, review: Review) -> Answer:
        # A pod from a backup can have the label in a cluster without the component, where the webhook may not read quotas.
        if not self._status.is_installed():
            return Answer()
        try:
            return await self._batches.verdict(review.namespace, review)
        except (ApiAway, ApiRefused) as exc:
            return Answer(refusals=(f"the ResourceQuotas of namespace {review.namespace} cannot be evaluated: {exc}",))

    async def _decide(self, namespace: str, batch: Sequence[Review]) -> Sequence[Answer]:
        if not (quotas := await self._usage.quotas(namespace)):
            return [Answer()] * len(batch)
        place = await self._api.request("GET", f"/api/v1/namespaces/{namespace}")
        while True:
            lease, reserved = await self._leases.read(place)
            now_s = self._clock()
            stored = {pod.uid: pod for pod in await self._usage.pods(namespace, quotas, now_s)}
            account = Account(self._usage.accounting.hard(quotas), {pod.name: pod.charges for pod in stored.values()})
            pending = {
                uid: one
                for uid, one in reserved.items()
                if one["end"] > now_s and uid not in stored and uid not in self._status.gone_pods
            }
            for one in pending.values():
                account.reserve(one["name"], Counter({(quota, key): amount for quota, key, amount in one["charges"]}))
            answers, new = self._admit(batch, quotas, account)
            if not new or await self._leases.replace(lease, {**pending, **new}):
                return answers

    def _admit(
        self, batch: Sequence[Review], quotas: Sequence[Document], account: Account
    ) -> tuple[list[Answer], dict[str, Document]]:
        """The responses, and the reservations that they depend on."""
        answers, reservations = [], dict[str, Document]()
        for review in batch:
            pod = self._usage.counted(review.object, quotas)
            refusals = tuple(account.explain_excess(pod.name, pod.charges))
            answers.append(Answer(refusals=refusals))
            if pod.charges and not refusals and not review.is_dry_run:
                account.reserve(pod.name, pod.charges)
                charges = [[*limit, amount] for limit, amount in pod.charges.items()]
                reservations[pod.uid] = {"name": pod.name, "charges": charges, "end": self._clock() + _RESERVED_S}
        return answers, reservations
