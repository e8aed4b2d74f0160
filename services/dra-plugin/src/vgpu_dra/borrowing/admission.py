"""Deprecated: Prepare calls `Lender.update_for_claim`, and waits for no terminating pod."""

from __future__ import annotations

from collections.abc import Callable

from vgpu_dra.borrowing.lender import Lender
from vgpu_dra.claims.consumers import PodSource
from vgpu_dra.tree.ledger import Ledger
from vgpu_state.claims import ClaimRecord

PATIENCE_S = 120.0


class ShareAdmission:
    """Deprecated: use `Lender.update_for_claim`."""

    def __init__(self, *, ledger: Ledger, lender: Lender, pods: PodSource, clock: Callable[[], float]) -> None:
        del ledger, pods, clock
        self._lender = lender

    async def admit(self, record: ClaimRecord) -> None:
        await self._lender.update_for_claim(record)
