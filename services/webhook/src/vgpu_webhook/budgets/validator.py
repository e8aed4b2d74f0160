"""Admits the creation or allocation of a claim if it fits into the budget, whatever other replicas admit at the same time.

Each decision reads the reservations from the API server, and takes claims that are no older. Then it adds its own reservations,
which succeeds only if they have not changed since. The next decision therefore sees either the write or its reservation.

With the watches, a decision has two requests in a row: the concurrent reads, and the write.
"""

import asyncio
from collections.abc import Callable, Container, Sequence
from dataclasses import dataclass, replace
from functools import partial, reduce
from operator import or_
from urllib.parse import quote

from vgpu_daemon import waiting
from vgpu_kube import fields
from vgpu_kube.budgets import Amount, is_allocated, owning_pod, parse_budget, read_unscheduled_pod
from vgpu_kube.cluster.kept import has_extension, version_of
from vgpu_kube.connection import Document, KubeApi
from vgpu_kube.errors import ApiNotFound, ApiRejected, ApiUnavailable
from vgpu_state.errors import MalformedInput, NotReady
from vgpu_webhook.admission import AdmissionResponse, Review, is_from_control_plane, is_generated_template
from vgpu_webhook.budgets.policy.demands import ObservedClaim, Write, validate_writes
from vgpu_webhook.budgets.policy.room import Balance, Verdict, open_reservations
from vgpu_webhook.budgets.policy.sentences import explain_failure, explain_over_budget, for_extension
from vgpu_webhook.budgets.queues import Queues
from vgpu_webhook.budgets.reservations import ReservationLease, Reservations, VersionFloor
from vgpu_webhook.budgets.usage import ClaimCount, Usage, UsageCache, list_usage, observe
from vgpu_webhook.cluster.batches import Batches
from vgpu_webhook.cluster.leases import read_with_namespace

ALLOCATION_SUBJECTS = ("memory-budget.allocations", "cores-budget.allocations")
"""The name prefixes of the webhook entries for allocations."""

# An admitted claim is stored within milliseconds. These pauses wait for that before its reservation causes a rejection.
_PAUSES_S = (0.0, 0.05, 0.1, 0.2, 0.4)
# The decision stops this long before the review's deadline, so that it can report its own reason.
_MARGIN_S = 0.05
_LONGEST_S = 30.0  # the API server waits no longer for any webhook
_SLOW_API = "the API server responds too slowly"
_STALLED = "the webhook's watch of ResourceClaims or pods is behind the API server"


@dataclass(frozen=True, slots=True, kw_only=True)
class _Write(Write):
    """A write with the `floor` that has the resource versions of its claim and pod."""

    floor: VersionFloor


class BudgetValidator:
    """Validates claims, templates and allocations against the budget of their namespace.

    `sees_allocations` returns whether the API server sends allocations here. Otherwise a deferred claim would never be charged,
    so none is deferred, and each decision lists the namespace.
    """

    def __init__(
        self, api: KubeApi, reservations: Reservations, cache: UsageCache, queues: Queues, *, sees_allocations: Callable[[], bool]
    ) -> None:
        self._api = api
        self._reservations = reservations
        self._cache = cache
        self._queues = queues
        self._amount_of = cache.amount_of
        self._sees_allocations = sees_allocations
        self._batches = Batches(self._decide)
        self._stalled: set[str] = set()  # the namespaces whose unfinished decision waits for a watch

    async def __call__(self, review: Review) -> AdmissionResponse:
        """Rejects what exceeds the budget of its namespace.

        Raises:
            TimeoutError: there is no verdict before the caller's deadline. The message says why.
        """
        try:
            if review.resource == "resourceclaimtemplates":
                return AdmissionResponse(errors=await self._validate_template(review))
            errors = await self._validate_claim(review)
            return AdmissionResponse(errors=for_extension(errors) if errors and has_extension(review.object["spec"]) else errors)
        except (ApiUnavailable, ApiRejected, MalformedInput, NotReady) as exc:
            return AdmissionResponse(errors=(explain_failure(review.namespace, exc),))

    async def _validate_template(self, review: Review) -> tuple[str, ...]:
        """Returns errors if no claim of the template can ever fit."""
        try:
            amount = self._amount_of({"spec": self._cache.cluster.claim_spec(review.object["spec"]["spec"])})
        except NotReady:
            return ()  # its claims may fit, and are validated when they are created
        if amount == Amount():
            return ()
        budget = parse_budget(await self._api.request("GET", f"/api/v1/namespaces/{review.namespace}"))
        subject = "it" if is_generated_template(review) else "this claim"
        return explain_over_budget(amount, budget, {}, subject=subject) if budget else ()

    async def _validate_claim(self, review: Review) -> tuple[str, ...]:
        verdict = Verdict()
        try:
            async with waiting.deadline(min(waiting.time_left_s() - _MARGIN_S, _LONGEST_S)):
                if (write := await self._write_of(review)) is None:
                    return ()
                # The scheduler retries a rejected allocation within seconds.
                pauses_s = _PAUSES_S[:1] if write.observed.claim.is_allocated else _PAUSES_S
                for pause_s in pauses_s:
                    await asyncio.sleep(pause_s)
                    verdict = await self._batches.verdict(review.namespace, write)
                    if verdict.is_final:
                        break
        except TimeoutError as exc:
            if not verdict.errors:  # otherwise the last rejection stands
                cause = TimeoutError(f"{_STALLED if review.namespace in self._stalled else _SLOW_API}; retry")
                raise TimeoutError(explain_failure(review.namespace, cause)) from exc
        return verdict.errors

    async def _write_of(self, review: Review) -> _Write | None:
        """Returns the write that the review is about, or None if the claim is admitted without a decision."""
        observed = observe(review.object, self._amount_of)
        consumers = fields.reserved_for(review.object)
        reference: Document | None
        if is_allocated(review.object):
            reference = next((consumer for consumer in consumers if consumer["resource"] == "pods"), None)
        else:
            reference, observed = owning_pod(review.object), self._with_slot(review, observed)
        found = await self._read_pod(review.namespace, reference)
        # Kubernetes deletes the claim of a finished pod, and often generates it once more. That claim is deferred, and deleted
        # at once. Denied, it would be retried with the requests of a waiting pod.
        if found and observed.claim.slot and fields.has_terminated(found):
            return None
        pod = found if found and not found["spec"].get("nodeName") and found["status"].get("phase") == "Pending" else None
        if _is_exempt(observed, None if is_allocated(review.object) else pod):
            return None
        if pod and (observed.claim.slot or read_unscheduled_pod(pod).was_gated):
            await self._queues.wait_queued(review.namespace, pod)
        return _Write(
            observed=observed,
            is_dry_run=review.is_dry_run,
            floor=VersionFloor(claims=version_of(review.old_object), pods=version_of(pod or {})),
            waiting_pod=pod["metadata"]["uid"] if pod and observed.claim.slot else "",
        )

    def _with_slot(self, review: Review, observed: ObservedClaim) -> ObservedClaim:
        """Returns the claim with its slot, if Kubernetes generates it for a pod.

        Kubernetes handles a pod in one worker at a time, so an attempt proves that the previous request has returned.

        Source: kubernetes, pkg/controller/resourceclaim/controller.go
        """
        origin = observed.origin
        if not (origin.owner and is_from_control_plane(review) and self._sees_allocations()):
            return observed
        return replace(observed, claim=replace(observed.claim, slot=f"{origin.owner}/{origin.entry}"))

    async def _read_pod(self, namespace: str, reference: Document | None) -> Document | None:
        """Returns the referenced pod if it exists and claims can be deferred, otherwise None."""
        if reference is None or not self._sees_allocations():
            return None
        try:
            pod = await self._api.request("GET", f"/api/v1/namespaces/{namespace}/pods/{quote(reference['name'], safe='')}")
        except ApiNotFound:
            return None
        return pod if pod["metadata"]["uid"] == reference["uid"] else None

    async def _decide(self, namespace: str, writes: Sequence[_Write]) -> Sequence[Verdict] | None:
        """Returns the verdicts, after storing the reservations of the admitted writes. None if the Lease has changed."""
        self._stalled.discard(namespace)
        cached = self._cache.cluster.namespaces.get("", namespace)
        (namespace_object, record), census = await asyncio.gather(
            read_with_namespace(self._api, namespace, cached, self._reservations.read), self._census(namespace)
        )
        if (budget := parse_budget(namespace_object)) is None:
            return [Verdict()] * len(writes)
        writes = self._batches.abandoned_as_dry_runs(namespace, writes)
        retried = _retried_slots(record, writes)
        record = _without_earlier_attempts(record, retried)
        if (usage := await self._usage(namespace, census, record, writes)) is None:
            return None
        reserved = open_reservations(record.reservations, stored=usage.stored, gone=self._cache.cluster.gone_claims)
        starting = set(map(usage.demands.find_starting_pod, writes)) - {""}
        started = usage.demands.sum_by_pod(reserved) if starting else {}
        if starting and await self._queues.look_up_workloads(namespace, started, starting):
            return None  # the usage is outdated now
        explain = partial(self._queues.explain_out_of_turn, budget)
        balance = Balance(budget, stored=usage.demands.charged(), reserved=reserved, started=started)
        verdicts = validate_writes(writes, usage.demands, balance, retried=retried, explain_out_of_turn=explain)
        new = balance.admitted
        # Each expired reservation that stays in the Lease can cost every decision a request.
        must_write = new or (record.expired and not all(write.is_dry_run for write in writes))
        if must_write and not await self._reservations.replace(replace(record, floor=usage.floor), reserved, new):
            return None
        return verdicts

    async def _census(self, namespace: str) -> ClaimCount | None:
        """Counts the namespace's claims. None if the decision cannot use the watches."""
        return await self._cache.census(namespace) if self._sees_allocations() else None

    async def _usage(
        self, namespace: str, census: ClaimCount | None, record: ReservationLease, writes: Sequence[_Write]
    ) -> Usage | None:
        """Returns the usage, no older than the record. None if this call has updated the Lease, which must be read again."""
        if census is None:
            usage = await list_usage(self._api, namespace, self._amount_of, can_defer=self._sees_allocations())
            return replace(usage, floor=None)
        if record.floor is None or record.floor.claims > census.version:
            census = await self._cache.census(namespace)  # the first one can be older than the record
        if record.floor is not None and record.floor.claims <= census.version:  # it can be ahead after a restore of etcd
            floor = reduce(or_, (write.floor for write in writes), record.floor)
            self._stalled.add(namespace)
            cached = await self._cache.usage(census, record, floor)
            self._stalled.discard(namespace)
            if cached is not None:
                return cached
        elif not census.is_short:
            # A replica without watches dropped reservations at unknown versions, all before the census.
            await self._reservations.replace(replace(record, floor=VersionFloor(claims=census.version)), record.reservations, ())
            return None
        return await list_usage(self._api, namespace, self._amount_of, can_defer=True)


def _is_exempt(observed: ObservedClaim, owner: Document | None) -> bool:
    """Whether the claim needs no decision. `owner` is the unscheduled pod that controls a new claim."""
    if owner is None:
        return observed.takes_nothing
    # The last claim of a pod ends the deferral of the others, even if it takes nothing itself.
    has_siblings = len(owner["spec"].get("resourceClaims") or ()) > 1
    return read_unscheduled_pod(owner).was_gated or (observed.takes_nothing and not has_siblings)


def _retried_slots(record: ReservationLease, writes: Sequence[Write]) -> set[str]:
    """Returns the slots of the writes for which an earlier attempt has a reservation."""
    slots = {write.observed.claim.slot for write in writes if not write.is_dry_run} - {""}
    return slots & {reservation.claim.slot for reservation in record.reservations}


def _without_earlier_attempts(record: ReservationLease, slots: Container[str]) -> ReservationLease:
    """Expires the reservations of these slots. A claim that was stored after all counts as stored."""
    earlier = tuple(reservation for reservation in record.reservations if reservation.claim.slot in slots)
    kept = tuple(reservation for reservation in record.reservations if reservation.claim.slot not in slots)
    return replace(record, reservations=kept, expired=record.expired + earlier)
