"""Reads the claims and unscheduled pods of a namespace for a budget decision: from watches, or by listing them.

A watch can be late. A replica that drops a reservation raises the floor in the Lease to the version of the stored claim, and no
replica uses its watches before they have reached the floor. Each admitted write is therefore reserved or visible. Deletions and
claims that bypassed the webhook leave no trace in the Lease, so each decision also compares the number of claims with the API
server's.
"""

import asyncio
from collections.abc import Callable, Sequence
from contextlib import aclosing
from dataclasses import dataclass, replace
from functools import partial
from urllib.parse import quote

from vgpu_kube import fields
from vgpu_kube.budgets import (
    CORES_LABEL,
    MEMORY_LABEL,
    UNSCHEDULED_PODS,
    Amount,
    UnscheduledPod,
    is_allocated,
    read_origin,
    read_unscheduled_pod,
)
from vgpu_kube.cluster.kept import BudgetFacts, version_of
from vgpu_kube.cluster.watched import Key, VersionedWatchCache
from vgpu_kube.connection import Document, KubeApi
from vgpu_kube.errors import ApiNotFound
from vgpu_kube.pods.resource_claims import claims_path
from vgpu_state.errors import NotReady
from vgpu_webhook.budgets.policy.demands import Demands, ObservedClaim
from vgpu_webhook.budgets.policy.ledger import Ledger, LedgerDemands
from vgpu_webhook.budgets.policy.queue import read_pod
from vgpu_webhook.budgets.policy.room import ChargedClaim
from vgpu_webhook.budgets.reservations import ReservationLease, VersionFloor
from vgpu_webhook.cluster.view import ClusterView

_MOST_LISTED = 200


AmountOf = Callable[[Document], Amount]


@dataclass(frozen=True, slots=True, kw_only=True)
class Usage:
    """The claims of a namespace. `stored` has at least the stored claims with a reservation. `floor` covers them, unless None."""

    demands: Demands
    stored: Sequence[ChargedClaim]
    floor: VersionFloor | None


@dataclass(frozen=True, slots=True, kw_only=True)
class ClaimCount:
    """The number of claims in a namespace at a resourceVersion. None if the API server does not report it."""

    namespace: str
    version: int
    count: int | None

    @property
    def is_short(self) -> bool:
        """Whether listing the claims is faster than waiting for a stalled watch."""
        return self.count is not None and self.count <= _MOST_LISTED


class UsageCache:
    """Watches the cluster's unscheduled pods once a budget or a caller needs them, and keeps a ledger for each budget."""

    def __init__(self, api: KubeApi, cluster: ClusterView, amount_of: AmountOf) -> None:
        self._api = api
        self.cluster = cluster
        self._claims = cluster.claims
        self.amount_of = amount_of
        self.pods = VersionedWatchCache(api, "/api/v1/pods", _keep_pod, fields=UNSCHEDULED_PODS)
        self._ledgers: dict[str, Ledger] = {}
        # Sizing every charged claim again would be most of a decision's CPU time.
        self._observed: dict[Key, ObservedClaim] = {}
        self._is_needed = asyncio.Event()
        cluster.device_listeners.append(self._observed.clear)
        self._claims.listeners.append(self._note_claim)
        self.pods.listeners.append(self._note_pod)
        cluster.namespaces.listeners.append(self._note_namespace)

    @property
    def fault(self) -> str | None:
        """Why the pods are needed but not up to date."""
        return self.pods.fault if self._is_needed.is_set() else None

    async def serve(self) -> None:
        """Runs until cancelled."""
        await self.wait_needed()
        await self.pods.serve()

    async def wait_needed(self) -> None:
        """Returns once a namespace has had a budget, or a caller has needed the pods."""
        await self._is_needed.wait()

    async def wait_known(self) -> None:
        """Returns when the pods have been listed, if they are needed."""
        if self._is_needed.is_set():
            await self.pods.wait_listed()

    async def ensure_pods(self) -> None:
        """Starts the watch of pods even if no namespace has a budget, and returns when they have been listed."""
        self._is_needed.set()
        await self.pods.wait_listed()

    async def census(self, namespace: str) -> ClaimCount:
        """Counts the namespace's claims, by a consistent read that transfers at most one of them."""
        page = await self._api.request("GET", claims_path(namespace), query={"limit": "1"})
        rest = page["metadata"].get("remainingItemCount") if page["metadata"].get("continue") else 0
        return ClaimCount(
            namespace=namespace, version=version_of(page), count=None if rest is None else len(page["items"]) + rest
        )

    async def usage(self, census: ClaimCount, record: ReservationLease, floor: VersionFloor) -> Usage | None:
        """The usage at `floor` or later. None if a watch has stalled or failed, and the namespace can be listed instead."""
        self._is_needed.set()
        namespace = census.namespace
        if not await self._reach(census, floor):
            return None
        # An expired reservation leaves the Lease, although its write may be stored and the watch late.
        unseen = {reservation.claim.name for reservation in record.expired if not self._has_seen(namespace, reservation.claim)}
        floor |= VersionFloor(
            claims=max(await asyncio.gather(*(self._version_now(namespace, name) for name in unseen)), default=0)
        )
        if not await self._reach(census, floor):
            return None
        names = {reservation.claim.name for reservation in (*record.reservations, *record.expired)}
        kept = [claim for name in names if (claim := self._claims.get(namespace, name)) is not None]
        return Usage(
            demands=self.demands(namespace),
            stored=[self.observe_kept(claim).claim for claim in kept],
            floor=floor | VersionFloor(claims=max((claim["budget"].version for claim in kept), default=0)),
        )

    def demands(self, namespace: str) -> Demands:
        """Returns the claims and pods as the watches have them now, which can be late. They are valid until the next `await`."""
        ledger = self._ledger(namespace)
        ledger.settle()
        return LedgerDemands(ledger, partial(self._find, namespace))

    def observe_kept(self, kept: Document) -> ObservedClaim:
        """Returns a claim of the watch with its amount."""
        facts: BudgetFacts = kept["budget"]
        # A kept claim always has an allocation, which may be empty.
        observed = observe(kept if facts.is_allocated else {**kept, "status": {}}, self.amount_of)
        return replace(observed, origin=facts.origin)

    async def _reach(self, census: ClaimCount, floor: VersionFloor) -> bool:
        def has_claims() -> bool:
            is_complete = self._claims.version >= census.version or len(self._ledger(census.namespace)) == census.count
            return is_complete and self._claims.version >= floor.claims

        def has_pods() -> bool:
            return self.pods.version >= max(floor.pods, 1)

        if census.is_short and (self._claims.fault or self.pods.fault):
            return False
        while not (await self._claims.catch_up(has_claims) and await self.pods.catch_up(has_pods)):
            if census.is_short:
                return False
        return True

    def _has_seen(self, namespace: str, reserved: ChargedClaim) -> bool:
        kept = self._claims.get(namespace, reserved.name)
        if kept is None or kept["metadata"]["uid"] != reserved.uid:
            return reserved.uid in self.cluster.gone_claims
        return bool(kept["budget"].is_allocated or not reserved.is_allocated)

    async def _version_now(self, namespace: str, name: str) -> int:
        try:
            return version_of(await self._api.request("GET", f"{claims_path(namespace)}/{quote(name, safe='')}"))
        except ApiNotFound:
            return 0

    def _find(self, namespace: str, name: str) -> ObservedClaim | None:
        key = namespace, name
        if key not in self._observed and (kept := self._claims.get(*key)) is not None:
            self._observed[key] = self.observe_kept(kept)
        return self._observed.get(key)

    def _ledger(self, namespace: str) -> Ledger:
        if namespace not in self._ledgers:
            self._ledgers[namespace] = Ledger()
            for key, claim in self._claims.items():
                if key[0] == namespace:
                    self._note_claim(key, None, claim)
            for key, pod in self.pods.items():
                if key[0] == namespace:
                    self._note_pod(key, None, pod)
        return self._ledgers[namespace]

    def _note_claim(self, key: Key, before: Document | None, now: Document | None) -> None:
        self._observed.pop(key, None)
        if (ledger := self._ledgers.get(key[0])) is None:
            return
        if before is not None:
            ledger.remove_claim(before["budget"].origin)
        if now is not None:
            ledger.put_claim(now["budget"].origin, is_allocated=now["budget"].is_allocated)

    def _note_pod(self, key: Key, before: UnscheduledPod | None, now: UnscheduledPod | None) -> None:
        if (ledger := self._ledgers.get(key[0])) is None:
            return
        if before is not None:
            ledger.remove_pod(before)
        if now is not None:
            ledger.put_pod(now)

    def _note_namespace(self, key: Key, _before: Document | None, now: Document | None) -> None:
        if now is not None and {MEMORY_LABEL, CORES_LABEL} & fields.labels(now).keys():
            self._is_needed.set()
        else:
            self._ledgers.pop(key[1], None)


async def list_usage(api: KubeApi, namespace: str, amount_of: AmountOf, *, can_defer: bool) -> Usage:
    """The usage as it is now. The cost grows with the number of claims and pods."""
    claims, claims_version = await _list(api, claims_path(namespace), {}, partial(observe, amount_of=amount_of))
    pods, pods_version = None, 0
    if can_defer:
        # After the claims: a generated claim whose pod is missing from the list would be deferred.
        path = f"/api/v1/namespaces/{namespace}/pods"
        pods, pods_version = await _list(api, path, {"fieldSelector": UNSCHEDULED_PODS}, read_unscheduled_pod)
    floor = VersionFloor(claims=claims_version, pods=pods_version)
    return Usage(demands=Demands(claims, pods), stored=[observed.claim for observed in claims], floor=floor)


def observe(document: Document, amount_of: AmountOf) -> ObservedClaim:
    try:
        amount, unknown = amount_of(document), ""
    except NotReady as exc:
        amount, unknown = Amount(), str(exc)
    metadata = document["metadata"]
    claim = ChargedClaim(uid=metadata["uid"], name=metadata["name"], amount=amount, is_allocated=is_allocated(document))
    consumers = tuple(consumer["uid"] for consumer in fields.reserved_for(document))
    return ObservedClaim(claim=claim, origin=read_origin(document), consumers=consumers, unknown=unknown)


async def _list[T](api: KubeApi, path: str, query: dict[str, str], read: Callable[[Document], T]) -> tuple[list[T], int]:
    """The objects, and the version of the newest. A watch reaches that at once, but the list's own only with a bookmark."""
    objects, version = list[T](), 0
    async with aclosing(api.pages(path, query=query)) as pages:
        async for page in pages:
            objects += map(read, page["items"])
            version = max([version, *map(version_of, page["items"])])
    return objects, version


def _keep_pod(pod: Document) -> UnscheduledPod | None:
    return read_pod(pod) if pod["spec"].get("resourceClaims") else None
