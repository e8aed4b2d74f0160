"""Computes the state of a GPU, which the rule decides on, from the claims' records and a sample of its usage. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable
from dataclasses import dataclass, replace

from vgpu_dra.borrowing.policy.rule import Borrower, GpuState
from vgpu_dra.overruns.policy.shares import GpuUsage, NodeClaims, ShareUsage
from vgpu_state.claims import ClaimRecord, ClaimState, PodRef
from vgpu_state.ids import ClaimUid, GpuUuid, RuntimeId
from vgpu_state.objects.extensions import ExtensionState


@dataclass(frozen=True, slots=True, kw_only=True)
class Account:
    """One measurement of a GPU. `limited` has the containers that have a maximum and cannot borrow, each with the cause."""

    usage: GpuUsage
    state: GpuState
    limited: tuple[tuple[ShareUsage, str], ...] = ()

    def share_of(self, runtime_id: RuntimeId) -> ShareUsage:
        return next(share for share in self.usage.shares if share.identity == runtime_id)

    def state_without(self, pods: Collection[PodRef]) -> GpuState:
        """Returns the state after these pods have released their shares."""
        leaving = [share for share in self.usage.shares if share.pod in pods]
        state = self.state.without({share.binding.runtime_id for share in leaving if share.binding is not None})
        return replace(state, reserved_bytes=max(state.reserved_bytes - sum(share.share_bytes for share in leaving), 0))


def reserved_bytes(records: Iterable[ClaimRecord]) -> Counter[GpuUuid]:
    """Returns the sum of these claims' shares on each GPU."""
    by_gpu: Counter[GpuUuid] = Counter()
    for record in records:
        for share in record.vgpus:
            by_gpu[share.gpu_uuid] += share.consumed.memory_bytes
    return +by_gpu


def records_in_force(records: Iterable[ClaimRecord], admitted: Collection[ClaimUid]) -> list[ClaimRecord]:
    """Returns the claims whose shares containers may use now. A new claim has none until Prepare has `admitted` it."""
    return [
        record
        for record in records
        if record.state is ClaimState.PREPARED
        and not record.is_stale
        and record.claim.uid in admitted
        and (record.extension is None or record.extension.state is not ExtensionState.ORPHANED)
    ]


def gpu_state(
    usage: GpuUsage, claims: NodeClaims, borrowers: Collection[Borrower], *, admitted: Collection[ClaimUid], peak_bytes: int
) -> GpuState:
    """Returns the state of the GPU. Usage above a share is a loan for the `borrowers`, and an overrun for other containers."""
    gpu = usage.gpu
    borrowing = {borrower.runtime_id for borrower in borrowers}
    others = (share for share in usage.shares if share.identity not in borrowing)
    published_bytes = claims.ratios.published_bytes(gpu)
    in_force_bytes = reserved_bytes(records_in_force(claims.records, admitted))[gpu.uuid]
    return GpuState(
        published_bytes=published_bytes,
        held_back_bytes=max(gpu.allocatable_bytes - published_bytes, 0),
        reserved_bytes=in_force_bytes,
        expected_bytes=max(reserved_bytes(claims.records)[gpu.uuid], peak_bytes) - in_force_bytes,
        borrowers=tuple(borrowers),
        overrun_bytes=sum(max((share.used_bytes or 0) - share.share_bytes, 0) for share in others),
        outside_bytes=usage.outside_bytes,
        unattributed_bytes=max(usage.unattributed_bytes, 0),
        counted_twice_bytes=max(-usage.unattributed_bytes, 0),
        is_certain=usage.is_certain,
    )
