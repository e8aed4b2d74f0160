"""Asks kubelet which devices it gave a container, before the container gets its partition. No claim is locked meanwhile."""

from __future__ import annotations

import structlog

from vgpu_dra.metrics import Metrics
from vgpu_dra.partitions.pod_resources_client import PodResourcesClient
from vgpu_dra.partitions.policy import create_check, holding, kubelet_listing
from vgpu_dra.partitions.policy.create_check import ContainerFacts
from vgpu_dra.partitions.policy.kubelet_listing import Silence, Word
from vgpu_dra.tree.ledger import Ledger
from vgpu_state.errors import PermissionRefused
from vgpu_state.ids import ClaimUid

_log = structlog.get_logger()


class Confirmation:
    """Asks kubelet once for each container, at the container's first EnsurePartition call.

    The answer stays true without a lock, because a grant's nonce belongs to the same share for ever.
    """

    def __init__(self, kubelet: PodResourcesClient, ledger: Ledger, metrics: Metrics) -> None:
        self._kubelet = kubelet
        self._ledger = ledger
        self._metrics = metrics

    async def confirm(self, facts: ContainerFacts) -> Word:
        """Whether kubelet confirmed the container's grants, or why it did not.

        Raises:
            PermissionRefused: kubelet contradicts a grant, or Prepare did not make it.
        """
        uids = create_check.claims_of(facts)
        if any(uid in self._ledger.quarantined for uid in uids) or self._is_bound(facts, uids[0]):
            return Word.NOT_ASKED
        # Before kubelet is asked, so that made-up grants cause no calls to kubelet.
        granted = [create_check.granted_of(facts, uid, self._ledger.records.get(uid)) for uid in uids]
        told = await self._kubelet.get(facts.pod, facts.name)
        if isinstance(told, Silence):
            about = {"claim_uid": uids[0], "container_id": facts.runtime_id}
            _log.info("grant not confirmed by kubelet", **about, status=told.word, reason=told.detail)
            return self._counted(told.word)
        try:
            words = {kubelet_listing.judge_listing(facts, g.results, claim=g.record.claim, listing=told) for g in granted}
        except PermissionRefused:
            self._metrics.confirmations.labels("refused").inc()
            raise
        return self._counted(Word.UNLISTED if Word.UNLISTED in words else Word.CONFIRMED)

    def _is_bound(self, facts: ContainerFacts, uid: ClaimUid) -> bool:
        held = self._ledger.find(facts.runtime_id)
        return held is not None and held.uid == uid and holding.is_held_by(held.binding, facts)

    def _counted(self, word: Word) -> Word:
        self._metrics.confirmations.labels(word).inc()
        return word
