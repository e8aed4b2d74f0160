"""Confirms a container's grants with kubelet's PodResources API before the container gets its partition."""

import structlog

from vgpu_dra.metrics import Metrics
from vgpu_dra.partitions.pod_resources_client import PodResourcesClient
from vgpu_dra.partitions.policy import create_check, holding, kubelet_listing
from vgpu_dra.partitions.policy.create_check import ContainerFacts
from vgpu_dra.partitions.policy.kubelet_listing import KubeletConfirmation, ListingUnavailable
from vgpu_dra.tree.ledger import Ledger
from vgpu_state.errors import PermissionRefused
from vgpu_state.ids import ClaimUid

_log = structlog.get_logger()


class GrantConfirmer:
    """Queries kubelet once per container, at the container's first EnsurePartition call.

    No claim is locked meanwhile. The result stays valid, because a grant's nonce always belongs to the same share.
    """

    def __init__(self, kubelet: PodResourcesClient, ledger: Ledger, metrics: Metrics) -> None:
        self._kubelet = kubelet
        self._ledger = ledger
        self._metrics = metrics

    async def confirm(self, facts: ContainerFacts) -> KubeletConfirmation:
        """Whether kubelet confirmed the container's grants, or why it did not.

        Raises:
            PermissionRefused: kubelet contradicts a grant, or Prepare did not make it.
        """
        uids = create_check.claims_of(facts)
        if any(uid in self._ledger.quarantined for uid in uids) or self._is_bound(facts, uids[0]):
            return KubeletConfirmation.NOT_ASKED
        # The grants are validated first, so that forged ones cause no calls to kubelet.
        granted = [create_check.granted_of(facts, uid, self._ledger.records.get(uid)) for uid in uids]
        response = await self._kubelet.get(facts.pod, facts.name)
        if isinstance(response, ListingUnavailable):
            log_fields = {"claim_uid": uids[0], "container_id": facts.runtime_id}
            _log.info("grant not confirmed by kubelet", **log_fields, status=response.word, reason=response.detail)
            return self._counted(response.word)
        try:
            outcomes = {
                kubelet_listing.validate_listing(facts, claim.results, claim=claim.record.claim, listing=response)
                for claim in granted
            }
        except PermissionRefused:
            self._metrics.confirmations.labels("refused").inc()
            raise
        return self._counted(
            KubeletConfirmation.UNLISTED if KubeletConfirmation.UNLISTED in outcomes else KubeletConfirmation.CONFIRMED
        )

    def _is_bound(self, facts: ContainerFacts, uid: ClaimUid) -> bool:
        held = self._ledger.find(facts.runtime_id)
        return held is not None and held.uid == uid and holding.is_held_by(held.binding, facts)

    def _counted(self, word: KubeletConfirmation) -> KubeletConfirmation:
        self._metrics.confirmations.labels(word).inc()
        return word
