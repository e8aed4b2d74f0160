"""What the creation or the allocation of a claim demands of a budget, given the other claims and the pods. Pure.

The claims of a pod are created and allocated one by one, and nothing undoes the first if the second is rejected. So each is
validated together with the pod's remaining ones.
"""

from collections.abc import Callable, Container, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace

from vgpu_kube.budgets import Amount, ClaimOrigin, Deferrals, UnscheduledPod
from vgpu_state.errors import NotReady
from vgpu_webhook.budgets.policy.room import Balance, ChargedClaim, Demand, Reservation, Verdict
from vgpu_webhook.budgets.policy.sentences import explain_failure


@dataclass(frozen=True, slots=True, kw_only=True)
class ObservedClaim:
    """A claim in a review or a list. If its size is not known, `unknown` says why, and the amount is zero.

    `consumers` are the UIDs of the pods for which it is reserved.
    """

    claim: ChargedClaim
    origin: ClaimOrigin
    consumers: tuple[str, ...] = ()
    unknown: str = ""

    @property
    def takes_nothing(self) -> bool:
        """Whether the amount is known to be zero, as for a claim of another driver."""
        return self.claim.amount == Amount() and not self.unknown

    def sized(self) -> ChargedClaim:
        """Returns the claim. Raises NotReady if its size is not known."""
        if self.unknown:
            raise NotReady(f"claim {self.claim.name}: {self.unknown}")
        return self.claim


@dataclass(frozen=True, slots=True, kw_only=True)
class Write:
    """The creation or the allocation of a claim.

    `waiting_pod` is the UID of the pod for which Kubernetes generates the claim. It is empty for any other write.
    """

    observed: ObservedClaim
    waiting_pod: str = ""
    is_dry_run: bool = False


class Demands:
    """The claims of a namespace and its unscheduled pods. With None for the pods, no claim is deferred."""

    def __init__(self, stored: Sequence[ObservedClaim], pods: Iterable[UnscheduledPod] | None) -> None:
        self.find: Callable[[str], ObservedClaim | None] = {observed.claim.name: observed for observed in stored}.get
        self._can_defer = pods is not None
        self.deferrals = Deferrals((observed.origin for observed in stored), pods or ())
        pending = () if pods is None else (observed for observed in stored if not observed.claim.is_allocated)
        self.deferred = {observed.claim.name for observed in pending if self.deferrals.is_deferred(observed.origin)}
        self.charged_claims = [observed for observed in stored if observed.claim.name not in self.deferred]

    def charged(self) -> list[ChargedClaim]:
        """The stored claims that are not deferred. `plan_demand` raises if one of unknown size matters."""
        return [observed.claim for observed in self.charged_claims]

    def sum_by_pod(self, reserved: Iterable[Reservation] = ()) -> dict[str, Amount]:
        """Returns what the claims that were generated from templates take, by the UID of their pod."""
        claims = {observed.claim.name: (observed.origin, observed.claim.amount) for observed in self.charged_claims}
        for claim in (reservation.claim for reservation in reserved):
            # An allocation has no slot, but then the claim is stored, or its creation is still reserved.
            if stored := self.find(claim.name):
                claims[claim.name] = stored.origin, claim.amount
            elif claim.slot:
                owner, _, entry = claim.slot.partition("/")
                claims[claim.name] = ClaimOrigin(name=claim.name, owner=owner, entry=entry), claim.amount
        totals: dict[str, Amount] = {}
        for origin, amount in claims.values():
            if origin.owner and origin.entry:
                totals[origin.owner] = totals.get(origin.owner, Amount()) + amount
        return totals

    def list_ungenerated(self) -> list[tuple[Amount, tuple[str, ...]]]:
        """Returns the amounts of the claims that `sum_by_pod` omits, each with the UIDs of its pods.

        Those are the claims that pods name, and those of a resize or of `nvidia.com/gpu`.
        """
        return [
            (observed.claim.amount, (observed.origin.owner,) if observed.origin.owner else observed.consumers)
            for observed in self.charged_claims
            if not (observed.origin.owner and observed.origin.entry) and observed.claim.amount != Amount()
        ]

    def find_starting_pod(self, write: Write) -> str:
        """Returns the UID of the pod that is charged with this write, or "". After a scheduling gate, that is an allocation."""
        claim, origin = write.observed.claim, write.observed.origin
        return origin.owner if claim.is_allocated and origin.entry and claim.name in self.deferred else write.waiting_pod

    def plan_demand(self, write: Write) -> Demand:
        """Returns the claims that must fit for this write. Raises NotReady if that depends on a claim of unknown size."""
        demand = self._plan_allocation(write) if write.observed.claim.is_allocated else self._plan_creation(write)
        if not demand.claims:
            return demand
        for charged in self.charged_claims:
            if charged.unknown and (charged.claim.is_allocated or not demand.is_charged):
                charged.sized()
        return demand

    def _plan_allocation(self, write: Write) -> Demand:
        own = write.observed.sized()
        names = {name for uid in write.observed.consumers for name in self.deferrals.claims_of(uid)} - {own.name}
        claims = (own, *(replace(sibling, is_allocated=True) for sibling in self._pending(names)))
        return Demand(claims=claims, is_charged=self.deferred.isdisjoint(claim.name for claim in claims))

    def _plan_creation(self, write: Write) -> Demand:
        origin = write.observed.origin
        is_unused = self._can_defer and not origin.owner and self.deferrals.is_deferred(origin)
        if is_unused or self.deferrals.is_gated(origin):
            return Demand(claims=())
        siblings = self._pending((self.deferrals.claims_of(origin.owner) & self.deferred) - {origin.name})
        if write.observed.takes_nothing and not siblings:
            return Demand(claims=())
        return Demand(claims=(write.observed.sized(), *siblings))

    def _pending(self, names: Iterable[str]) -> list[ChargedClaim]:
        claims = (observed.sized() for observed in map(self.find, sorted(names)) if observed is not None)
        return [claim for claim in claims if not claim.is_allocated and claim.amount != Amount()]


def validate_writes(
    writes: Sequence[Write],
    namespace: Demands,
    balance: Balance,
    *,
    retried: Container[str],
    explain_out_of_turn: Callable[[str, Amount, Mapping[str, Amount]], tuple[str, ...]],
) -> list[Verdict]:
    """Returns a verdict for each write. They hold only if the claims that `balance` then has admitted get a reservation.

    The writes whose slot is `retried` come first, so that no other write takes the room that their earlier attempts have held.
    `explain_out_of_turn` takes a starting pod's UID and amount, and the amounts of the pods that have claims.
    """
    verdicts = [Verdict()] * len(writes)
    for index, write in sorted(enumerate(writes), key=lambda entry: entry[1].observed.claim.slot not in retried):
        try:
            demand = namespace.plan_demand(write)
        except NotReady as exc:
            verdicts[index] = Verdict(errors=(explain_failure(balance.budget.namespace, exc),))
            continue
        verdict = balance.validate(demand)
        pod, amount = namespace.find_starting_pod(write), sum((claim.amount for claim in demand.claims), Amount())
        needs_turn = pod and not (verdict.errors and verdict.is_final)
        if needs_turn and (out_of_turn := explain_out_of_turn(pod, amount, balance.started)):
            verdict = Verdict(errors=verdict.errors or out_of_turn)
        verdicts[index] = verdict
        if not (verdict.errors or write.is_dry_run):
            balance.admit(demand)
            if pod:
                balance.started.setdefault(pod, amount)
    return verdicts
