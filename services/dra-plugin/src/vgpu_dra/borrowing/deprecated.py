"""Deprecated: released functions that count a share from its admission at Prepare. The lender counts it while it is in use."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import replace

from vgpu_dra.borrowing.lender import Lender
from vgpu_dra.borrowing.loans import GpuLoans
from vgpu_dra.borrowing.policy import accounts
from vgpu_dra.borrowing.policy.accounts import Account
from vgpu_dra.borrowing.policy.rule import Borrower, GpuState
from vgpu_dra.overruns.policy.shares import GpuUsage, NodeClaims
from vgpu_gpus.inventory import Gpu
from vgpu_state.claims import ClaimRecord, PodRef
from vgpu_state.ids import ClaimUid, GpuUuid


def records_in_force(records: Iterable[ClaimRecord], admitted: Collection[ClaimUid]) -> list[ClaimRecord]:
    """Deprecated: use `accounts.is_in_force`."""
    return [record for record in records if accounts.is_in_force(record) and record.claim.uid in admitted]


def gpu_state(
    usage: GpuUsage, claims: NodeClaims, borrowers: Collection[Borrower], *, admitted: Collection[ClaimUid], peak_bytes: int
) -> GpuState:
    """Deprecated: use `accounts.memory_state`."""
    state = accounts.memory_state(usage, claims, borrowers, active=(), peak_bytes=peak_bytes)
    admitted_bytes = accounts.reserved_bytes(records_in_force(claims.records, admitted))[usage.gpu.uuid]
    return replace(
        state, reserved_bytes=admitted_bytes, expected_bytes=state.reserved_bytes + state.expected_bytes - admitted_bytes
    )


def state_without(self: Account, pods: Collection[PodRef]) -> GpuState:
    """Deprecated: returns the state after these pods have released their shares."""
    leaving = [share for share in self.usage.shares if share.pod in pods]
    state = self.state.without({share.binding.runtime_id for share in leaving if share.binding is not None})
    return replace(state, reserved_bytes=max(state.reserved_bytes - sum(share.share_bytes for share in leaving), 0))


def update_loans(self: GpuLoans, gpu: Gpu, *, admitted: Collection[ClaimUid], peak_bytes: int) -> Account:
    """Deprecated: use `GpuLoans.refresh`."""
    del admitted
    return self.refresh(gpu, peak_bytes=peak_bytes)


async def update(self: Lender, gpu: Gpu, *, arriving: Collection[ClaimUid] = ()) -> Account:
    """Deprecated: updates the limits on one GPU. Use `Lender.poll`."""
    del arriving
    return await self._update(gpu)


def admit(self: Lender, record: ClaimRecord, *, reclaims: Collection[GpuUuid]) -> None:
    """Deprecated: use `Lender.update_for_claim`."""
    del record, reclaims
    self._is_due.set()
