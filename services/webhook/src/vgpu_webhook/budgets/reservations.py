"""Stores the reservations of admitted claims that have not been observed yet, in one Lease per namespace with a budget.

A claim that the budget admits and a later check rejects holds its room until its reservation expires.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import asdict, dataclass, replace
from typing import Any

from vgpu_kube.budgets import Amount
from vgpu_kube.connection import Document, KubeApi
from vgpu_webhook.budgets.policy.room import ChargedClaim, Reservation
from vgpu_webhook.cluster.leases import Lease, Leases

# A request to the API server times out after a minute. The rest allows for clock skew.
_LIFETIME_S = 90.0
# The key of a reservation is its claim's UID, with this suffix for an allocation.
_ALLOCATION = "/allocation"
# The floor is stored in the form of an expired reservation.
_FLOOR = "floor"
_EXPIRED = {"name": "", "memory": 0, "cores": 0, "end": 0}


@dataclass(frozen=True, slots=True, kw_only=True)
class VersionFloor:
    """The resource versions that a replica's watches must reach to see every admitted write that has no reservation."""

    claims: int = 0
    pods: int = 0

    def __or__(self, other: VersionFloor) -> VersionFloor:
        return VersionFloor(claims=max(self.claims, other.claims), pods=max(self.pods, other.pods))


@dataclass(frozen=True, slots=True, kw_only=True)
class ReservationLease(Lease):
    """A Lease with its current and expired reservations. `floor` is None if the last writer did not use its watches."""

    reservations: tuple[Reservation, ...]
    expired: tuple[Reservation, ...] = ()
    floor: VersionFloor | None = None


class Reservations:
    """Reads and writes the Leases in the webhook's `namespace`. The default `clock` is the API server's, which replicas share."""

    def __init__(self, api: KubeApi, namespace: str, clock: Callable[[], float] | None = None) -> None:
        self._clock = clock or (lambda: api.now().timestamp())
        self._leases = Leases(api, namespace, prefix="gpu-budget", new_end_s=lambda: self._clock() + _LIFETIME_S)

    async def read(self, place: Document) -> ReservationLease:
        """Returns the reservations of the Namespace object `place`."""
        lease, stored = await self._leases.read(place)
        reservations, now_s = [_decode(key, fields) for key, fields in stored.items() if key != _FLOOR], self._clock()
        floor = VersionFloor(claims=stored[_FLOOR]["claims"], pods=stored[_FLOOR]["pods"]) if _FLOOR in stored else None
        return ReservationLease(
            name=lease.name,
            owner=lease.owner,
            version=lease.version,
            reservations=tuple(reservation for reservation in reservations if reservation.end_s > now_s),
            expired=tuple(reservation for reservation in reservations if reservation.end_s <= now_s),
            floor=VersionFloor() if lease.version is None else floor,
        )

    async def replace(self, record: ReservationLease, kept: Sequence[Reservation], new: Iterable[ChargedClaim]) -> bool:
        """Stores the kept and the new reservations. Returns False, and changes nothing, if another replica wrote first."""
        end_s = self._clock() + _LIFETIME_S
        reservations = {_key(reservation.claim): reservation for reservation in kept}
        for claim in new:
            # Two allocations of one claim can be in flight, and either can be the one that is stored.
            earlier = reservations.get(_key(claim))
            amount = claim.amount.or_more(earlier.claim.amount) if earlier else claim.amount
            reservations[_key(claim)] = Reservation(claim=replace(claim, amount=amount), end_s=end_s)
        floor = {} if record.floor is None else {_FLOOR: _EXPIRED | asdict(record.floor)}
        return await self._leases.replace(
            record, {key: _encode(reservation) for key, reservation in reservations.items()} | floor
        )


def _key(claim: ChargedClaim) -> str:
    return claim.uid + _ALLOCATION if claim.is_allocated else claim.uid


def _encode(reservation: Reservation) -> dict[str, Any]:
    amount, slot = reservation.claim.amount, {"slot": reservation.claim.slot} if reservation.claim.slot else {}
    return {
        "name": reservation.claim.name,
        "memory": amount.memory_bytes,
        "cores": amount.cores_percent,
        "end": reservation.end_s,
        "shares": amount.shares,
        **slot,
    }


def _decode(key: str, fields: Document) -> Reservation:
    amount = Amount(memory_bytes=fields["memory"], cores_percent=fields["cores"], shares=fields.get("shares", 0))
    uid = key.removesuffix(_ALLOCATION)
    claim = ChargedClaim(uid=uid, name=fields["name"], amount=amount, is_allocated=uid != key, slot=fields.get("slot", ""))
    return Reservation(claim=claim, end_s=fields["end"])
