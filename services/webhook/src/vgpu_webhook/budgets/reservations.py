"""The room that claims were promised and are not seen to have yet: one Lease for each namespace with a budget."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import Any

from vgpu_kube.budgets import Amount
from vgpu_kube.connection import Document, KubeApi
from vgpu_webhook.budgets.policy.room import Claim, Reservation
from vgpu_webhook.cluster.leases import Lease, Leases

# A request to the API server ends after a minute. The rest is for clocks that differ.
_LASTS_S = 90.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Record(Lease):
    """The reservations of a namespace that have not ended."""

    reservations: tuple[Reservation, ...]


class Reservations:
    """The Leases. `namespace` is the webhook's own."""

    def __init__(self, api: KubeApi, namespace: str, clock: Callable[[], float] = time.time) -> None:
        self._clock = clock
        self._leases = Leases(api, namespace, prefix="gpu-budget")

    async def read(self, place: Document) -> Record:
        """The reservations of a namespace, which is given as its document."""
        lease, stored = await self._leases.read(place)
        reservations, now_s = [_decode(uid, fields) for uid, fields in stored.items()], self._clock()
        lasting = tuple(one for one in reservations if one.end_s > now_s)
        return Record(name=lease.name, owner=lease.owner, version=lease.version, reservations=lasting)

    async def replace(self, record: Record, kept: Sequence[Reservation], new: Iterable[Claim]) -> bool:
        """Keeps some of those that were read, and adds new ones. False, and no change, if another webhook was faster."""
        end_s = self._clock() + _LASTS_S
        reservations = [*kept, *(Reservation(claim=claim, end_s=end_s) for claim in new)]
        return await self._leases.replace(record, {one.claim.uid: _encode(one) for one in reservations})


def _encode(one: Reservation) -> dict[str, Any]:
    amount = one.claim.amount
    return {"name": one.claim.name, "memory": amount.memory_bytes, "cores": amount.cores_percent, "end": one.end_s}


def _decode(uid: str, fields: Document) -> Reservation:
    amount = Amount(memory_bytes=fields["memory"], cores_percent=fields["cores"])
    return Reservation(claim=Claim(uid=uid, name=fields["name"], amount=amount), end_s=fields["end"])
