"""Holds the Prepare of a new share until the borrowers on its GPUs have returned its memory."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from vgpu_dra.borrowing.lender import Lender
from vgpu_dra.borrowing.policy import rule
from vgpu_dra.borrowing.policy.accounts import Account
from vgpu_dra.claims.consumers import PodSource
from vgpu_dra.tree.ledger import Ledger
from vgpu_kube import fields
from vgpu_state.claims import ClaimRecord, PodRef
from vgpu_state.errors import NotReady
from vgpu_state.ids import ClaimUid
from vgpu_state.objects.borrowing import PAGE

PATIENCE_S = 120.0  # how long a new share waits for terminating pods; kubelet retries a Prepare within 90 s


@dataclass(slots=True, kw_only=True)
class _Wait:
    """A claim whose memory is lent. It waits until `until_s` for the `terminating` pods on its GPUs to release theirs."""

    until_s: float
    terminating: Sequence[PodRef] = ()

    def suffices(self, short: Sequence[Account]) -> bool:
        return bool(self.terminating) and not any(rule.shortage_bytes(gpu.state_without(self.terminating)) for gpu in short)


class ShareAdmission:
    """Admits the claims that were just prepared. Call it on the event loop."""

    def __init__(self, *, ledger: Ledger, lender: Lender, pods: PodSource, clock: Callable[[], float]) -> None:
        self._ledger = ledger
        self._lender = lender
        self._pods = pods
        self._clock = clock
        self._waits: dict[ClaimUid, _Wait] = {}

    async def admit(self, record: ClaimRecord) -> None:
        """Lowers the limits on the claim's GPUs, and has borrowers stopped if that is not enough.

        Raises:
            NotReady: the memory of a share is not free yet. Call it again.
        """
        # A claim with bindings is running, and kubelet prepares it again after its restart.
        if not self._lender.is_enabled or self._ledger.bindings(record.claim.uid):
            return
        own = {share.gpu_uuid for share in record.vgpus}
        records = self._ledger.records_on(own)
        gpus = (gpu for gpu in self._lender.gpus_with_maximum(records) if gpu.uuid in own)  # a neighbor may have further GPUs
        arriving = [other.claim.uid for other in records]
        accounts = await asyncio.gather(*(self._lender.update(gpu, arriving=arriving) for gpu in gpus))
        short = [account for account in accounts if self._lacks_memory(account)]
        if short and await self._waits_for_exits(record, short):
            raise NotReady(f"claim {record.claim} waits for the GPU memory of a terminating pod; see {PAGE}")
        self._lender.admit(record, reclaims=[account.usage.gpu.uuid for account in short])
        if short:
            raise NotReady(f"claim {record.claim} waits for {_describe(short[0])}; see {PAGE}")
        self._waits.pop(record.claim.uid, None)

    def _lacks_memory(self, account: Account) -> bool:
        is_unfreed = self._lender.is_freeing(account.usage.gpu.uuid) and not rule.can_allocate_shares(account.state)
        return is_unfreed or rule.shortage_bytes(account.state) > 0

    async def _waits_for_exits(self, record: ClaimRecord, short: Sequence[Account]) -> bool:
        """Returns whether terminating pods will free enough. A controller creates the successor of a pod before that exits."""
        self._waits = {uid: wait for uid, wait in self._waits.items() if uid in self._ledger.records}
        wait = self._waits.setdefault(record.claim.uid, _Wait(until_s=self._clock() + PATIENCE_S))
        if record.extension is not None or self._clock() >= wait.until_s:
            return False
        if not wait.suffices(short):
            pods = dict.fromkeys(share.pod for account in short for share in account.usage.shares)
            wait.terminating = [pod for pod in pods if await self._is_terminating(pod)]
        if wait.suffices(short):
            return True
        wait.until_s = self._clock()
        return False

    async def _is_terminating(self, pod: PodRef) -> bool:
        """Returns whether the pod is about to release its shares. If that is unknown, the error makes the new share wait."""
        document = await self._pods.fetch_pod(pod)
        if document is None or (metadata := document.get("metadata") or {}).get("uid") != pod.uid:
            return True
        return "deletionTimestamp" in metadata or fields.has_terminated(document)


def _describe(account: Account) -> str:
    gpu_uuid = account.usage.gpu.uuid
    if any(borrower.used_bytes is None for borrower in account.state.borrowers):
        return f"the driver to report how much memory of GPU {gpu_uuid} is borrowed"
    return f"the return of borrowed memory on GPU {gpu_uuid}"
