"""Rejects a converted pod that exceeds a ResourceQuota, whatever other replicas admit at the same time.

A decision reads the reservations before the pods, and adds its own only if they have not changed since. The next decision
therefore sees either the pod or its reservation.
"""

import asyncio
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from functools import partial

from vgpu_kube.connection import KubeApi
from vgpu_kube.errors import ApiRejected, ApiUnavailable
from vgpu_webhook.admission import AdmissionResponse, Document, Review, is_from_control_plane
from vgpu_webhook.cluster.batches import Batches
from vgpu_webhook.cluster.leases import Leases, read_with_namespace
from vgpu_webhook.conversion.quota.policy.account import Account
from vgpu_webhook.conversion.quota.policy.retries import controller_of, plan_attempt
from vgpu_webhook.conversion.quota.status import QuotaStatus
from vgpu_webhook.conversion.quota.usage import CountedPod, QuotaUsage

# The API server abandons a create request after 34 s (requestTimeoutUpperBound). The rest allows for clock skew.
_RESERVED_S = 45.0


class QuotaValidator:
    """Validates converted pods against ResourceQuotas.

    `namespace` is the webhook's own. The default `clock` is the API server's, which all replicas share.
    """

    def __init__(
        self, api: KubeApi, usage: QuotaUsage, status: QuotaStatus, namespace: str, clock: Callable[[], float] | None = None
    ) -> None:
        self._api = api
        self._usage = usage
        self._status = status
        self._clock = clock or (lambda: api.now().timestamp())
        is_short_form = usage.accounting.settings.is_short_form
        prefix = "short-form-quota" if is_short_form else "legacy-quota"
        self._leases = Leases(api, namespace, prefix=prefix, new_end_s=lambda: self._clock() + _RESERVED_S)
        self._batches = Batches(self._decide)

    async def __call__(self, review: Review) -> AdmissionResponse:
        # A pod from a backup can have the label in a cluster without the component, where the webhook may not read quotas.
        if not self._status.is_installed():
            return AdmissionResponse()
        try:
            return await self._batches.verdict(review.namespace, review)
        except (ApiUnavailable, ApiRejected) as exc:
            return AdmissionResponse(errors=(f"the ResourceQuotas of namespace {review.namespace} cannot be evaluated: {exc}",))

    async def _decide(self, namespace: str, batch: Sequence[Review]) -> Sequence[AdmissionResponse] | None:
        """Returns the responses, after storing the reservations of the admitted pods. None if the Lease has changed."""
        cached = self._usage.namespaces.get("", namespace)
        read_lease = partial(read_with_namespace, self._api, namespace, cached, self._leases.read)
        if self._status.has_quota(namespace):
            quotas, (_, (lease, reserved)) = await asyncio.gather(self._usage.quotas(namespace), read_lease())
        elif quotas := await self._usage.quotas(namespace):  # the watch is late
            _, (lease, reserved) = await read_lease()
        else:
            return [AdmissionResponse()] * len(batch)
        now_s = self._clock()
        stored = {pod.uid: pod for pod in await self._usage.pods(namespace, quotas, now_s)}
        pending = {
            uid: reservation
            for uid, reservation in reserved.items()
            if reservation["end"] > now_s and uid not in stored and uid not in self._status.gone_pods
        }
        batch = self._batches.abandoned_as_dry_runs(namespace, batch)
        answers, wanted = self._admit(batch, quotas, stored.values(), pending)
        return answers if wanted == pending or await self._leases.replace(lease, wanted) else None

    def _admit(
        self, batch: Iterable[Review], quotas: Sequence[Document], stored: Collection[CountedPod], pending: Mapping[str, Document]
    ) -> tuple[list[AdmissionResponse], dict[str, Document]]:
        """The responses, and all reservations that they depend on."""
        answers, reservations = [], dict(pending)
        account = self._account(quotas, stored, reservations)
        for review in batch:
            pod = self._usage.counted(review.object, quotas)
            attempt, void = self._plan_attempt(review, stored, reservations)
            if void:
                reservations = {uid: reservation for uid, reservation in reservations.items() if uid not in void}
                account = self._account(quotas, stored, reservations)
            errors = tuple(account.explain_excess(pod.name, pod.charges))
            answers.append(AdmissionResponse(errors=errors))
            if pod.charges and not errors and not review.is_dry_run:
                account.reserve(pod.name, pod.charges)
                charges = [[*limit, amount] for limit, amount in pod.charges.items()]
                reservations[pod.uid] = {"name": pod.name, "charges": charges, "end": self._clock() + _RESERVED_S, **attempt}
        return answers, reservations

    def _account(self, quotas: Sequence[Document], stored: Iterable[CountedPod], reserved: Mapping[str, Document]) -> Account:
        account = Account(self._usage.accounting.hard(quotas), {pod.name: pod.charges for pod in stored})
        for reservation in reserved.values():
            account.reserve(reservation["name"], Counter({(quota, key): amount for quota, key, amount in reservation["charges"]}))
        return account

    def _plan_attempt(
        self, review: Review, stored: Iterable[CountedPod], reserved: Mapping[str, Document]
    ) -> tuple[Document, set[str]]:
        controller = controller_of(review.object)
        if not controller or review.is_dry_run or not is_from_control_plane(review):
            return {}, set()
        return plan_attempt(controller, self._status.new_pods(review.namespace, controller, stored), reserved)
