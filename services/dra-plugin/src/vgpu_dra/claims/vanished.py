"""Unprepares claims that were deleted from the API server without an Unprepare from kubelet, unless a container still runs.

This happens if kubelet has lost its own record of the claim. A claim is removed only if the API server confirms that this exact
claim does not exist. Nothing is removed while the API server is unavailable or does not serve ResourceClaims.

Claims that kubelet still lists are not queried, so an idle node does not send one request per claim.
"""

import asyncio
import random
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from functools import partial

import structlog

from vgpu_daemon import backoff
from vgpu_daemon.faults import Fault, Faults
from vgpu_daemon.workers import Workers
from vgpu_dra.claims.api import ApiClaims
from vgpu_dra.claims.policy.extending import ShrinkPending
from vgpu_dra.claims.policy.vanishing import unknown_to_kubelet
from vgpu_dra.claims.prepared import PreparedClaims, Removal
from vgpu_dra.events.documents import Reason, Severity
from vgpu_dra.events.recorder import Recorder
from vgpu_dra.metrics import Metrics
from vgpu_dra.tree.ledger import Ledger
from vgpu_kube.errors import ApiRejected, ApiUnavailable
from vgpu_kube.kubelet.device_lists import ContainerDevices
from vgpu_state.claims import ClaimRef
from vgpu_state.errors import VgpuError
from vgpu_state.ids import ClaimUid

_log = structlog.get_logger()


@dataclass(frozen=True, slots=True, kw_only=True)
class OrphanPollIntervals:
    """How often the API server is polled. A round over 500 claims takes about half a minute.

    `every_s` is the interval between rounds, and `gap_s` between requests. `settle_s` is how long a claim of whole GPUs or MIG
    devices must have been deleted before it is removed: this process may not know all its pods, but kubelet sends Unprepare
    within that time if it knows the claim. `chance` returns a number from 0 to 1, for jitter.
    """

    every_s: float = 600.0
    gap_s: float = 0.1
    settle_s: float = 300.0
    chance: Callable[[], float] = random.random


@dataclass(frozen=True, slots=True, kw_only=True)
class LocalUsers:
    """The node's own sources of information about which containers use its claims.

    `list_containers` calls kubelet, and raises VgpuError. `running_container` blocks, and names a running container of a claim.
    """

    list_containers: Callable[[], Awaitable[Sequence[ContainerDevices]]]
    running_container: Callable[[ClaimUid], str | None]


class VanishedClaims:
    """Removes deleted claims. It queries the API server for those that seem unused on this node."""

    def __init__(  # noqa: PLR0913 - the last three are keyword-only
        self,
        api: ApiClaims,
        claims: PreparedClaims,
        ledger: Ledger,
        workers: Workers,
        *,
        on_removed: Callable[[ClaimRef], None],
        recorder: Recorder,
        users: LocalUsers,
    ) -> None:
        self._users = users
        self._round = 0
        self._api = api
        self._claims = claims
        self._ledger = ledger
        self._workers = workers
        self._on_removed = on_removed
        self._recorder = recorder
        self._seen_vanished: dict[ClaimUid, float] = {}
        self._not_removed: Faults[ClaimUid] = Faults()
        self._fault = Fault()

    async def serve(self, pace: OrphanPollIntervals = OrphanPollIntervals()) -> None:
        """Does a round at once, and then one every `every_s` seconds, until cancelled."""
        while True:
            await self.poll(pace)
            await asyncio.sleep(backoff.jittered_s(pace.every_s, chance=pace.chance()))

    async def poll(self, pace: OrphanPollIntervals = OrphanPollIntervals()) -> None:
        """Runs one round, which queries each candidate once. It stops at the first failed request."""
        claims = self._ledger.claims()
        if claims:
            claims = await self._unlisted(claims)
        known = {claim.uid for claim in claims}
        self._seen_vanished = {uid: at_s for uid, at_s in self._seen_vanished.items() if uid in known}
        self._not_removed.keep(known)
        for claim in await self._candidates(claims):
            await asyncio.sleep(backoff.jittered_s(pace.gap_s, chance=pace.chance()))
            try:
                await self._check_claim(claim, pace)
            except (ApiUnavailable, ApiRejected) as exc:
                if self._fault.begins(str(exc)):
                    _log.warning("cannot check for orphaned claims", reason=str(exc))
                return
        self._fault.end()

    async def _unlisted(self, claims: list[ClaimRef]) -> list[ClaimRef]:
        try:
            return unknown_to_kubelet(claims, await self._users.list_containers())
        except VgpuError as exc:
            _log.info("cannot list the claims that kubelet knows", reason=str(exc))
            return claims

    async def _candidates(self, claims: list[ClaimRef]) -> list[ClaimRef]:
        """Returns the claims to query in this round: all without a running container, and one of the others in rotation.

        A claim with a running container cannot be removed, only reported.
        """
        running = [claim for claim in claims if await self._is_running(claim.uid)]
        self._round += 1
        skipped = {claim.uid for index, claim in enumerate(running) if index != self._round % len(running)}
        return [claim for claim in claims if claim.uid not in skipped]

    async def _is_running(self, uid: ClaimUid) -> bool:
        try:
            return await self._workers.run(partial(self._users.running_container, uid)) is not None
        except VgpuError:  # the removal checks again, and reports the error
            return False

    async def _check_claim(self, claim: ClaimRef, pace: OrphanPollIntervals) -> None:
        requested_at_s = self._claims.now_s()
        if not await self._api.has_vanished(claim):
            self._seen_vanished.pop(claim.uid, None)
            return
        if claim.uid in self._ledger.quarantined:
            # A container may still have the claim's directory mounted. The files that would name it cannot be read.
            self._log_once(claim, "the claim is quarantined, so its containers are unknown; kubelet's Unprepare removes it")
            return
        since = self._seen_vanished.setdefault(claim.uid, requested_at_s)
        if not self._has_known_containers(claim.uid) and requested_at_s - since < pace.settle_s:
            self._log_once(claim, "removal deferred: cannot determine whether one of its containers is still running")
            return
        try:
            removal = await self._workers.run(
                lambda: self._claims.unprepare_vanished(claim.uid, requested_at_s=requested_at_s), queues=(claim.uid,)
            )
        except VgpuError as exc:
            if isinstance(exc, ShrinkPending):
                self._recorder.pod(exc.target.pod, Reason.SHRINK_PENDING, str(exc))
            self._log_once(claim, str(exc))
            return
        if removal is Removal.STILL_RUNS:
            self._log_once(claim, "one of its containers is still running")
        if removal is Removal.REMOVED:
            _log.warning("orphaned claim unprepared", claim_uid=claim.uid, claim=f"{claim.namespace}/{claim.name}")
            self._on_removed(claim)

    def _has_known_containers(self, uid: ClaimUid) -> bool:
        """Whether this process knows all containers that use the claim. It does if the claim has shares only."""
        record = self._ledger.records.get(uid)
        return record is not None and len(record.vgpus) == len(record.results)

    def _log_once(self, claim: ClaimRef, why: str) -> None:
        if self._not_removed.begins(claim.uid, why):
            _log.warning("orphaned claim not removed", claim_uid=claim.uid, claim=f"{claim.namespace}/{claim.name}", reason=why)


def report_removed(claim: ClaimRef, recorder: Recorder, metrics: Metrics) -> None:
    """Counts the removed claim, and writes an Event about the node. The claim itself cannot have one any more."""
    metrics.events.labels("vanished_claim_removed").inc()
    note = f"claim {claim} no longer exists in the API server and was unprepared without a request from kubelet"
    recorder.node(Reason.VANISHED_CLAIM_REMOVED, note, Severity.NORMAL)
