"""Decides which claims still fit into the budget of their namespace. Pure.

An admitted claim or allocation is stored a moment later, or never. Until that is known, its reservation counts instead of it.
"""

from collections.abc import Container, Iterable, Sequence
from dataclasses import dataclass

from vgpu_kube.budgets import Amount, GpuBudget
from vgpu_webhook.budgets.policy.sentences import explain_over_budget


@dataclass(frozen=True, slots=True, kw_only=True)
class ChargedClaim:
    """A claim and what it takes of the budget.

    All attempts of Kubernetes to generate one claim of a pod have the same `slot`. It is empty for any other claim.
    """

    uid: str
    name: str
    amount: Amount
    is_allocated: bool = False
    slot: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Demand:
    """Claims that are admitted together or not at all, in the state in which they will be stored.

    Claims that are charged already compete only with allocations. Pending claims can exceed a budget, for example a lowered
    one, and would otherwise block each other forever.
    """

    claims: tuple[ChargedClaim, ...]
    is_charged: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Reservation:
    """The part of a budget that is held for an admitted claim until `end_s`, a Unix time."""

    claim: ChargedClaim
    end_s: float


@dataclass(frozen=True, slots=True, kw_only=True)
class Verdict:
    """Whether a claim fits its budget. It is rejected if there are `errors`.

    `is_final` is False if it would fit without the reservations of admitted writes, which the API server may not have stored.
    """

    errors: tuple[str, ...] = ()
    is_final: bool = True


def open_reservations(
    reserved: Iterable[Reservation], *, stored: Iterable[ChargedClaim], gone: Container[str]
) -> tuple[Reservation, ...]:
    """The reservations whose write may still be in flight. `gone` has the uids of claims that were stored and deleted."""
    done = {(claim.uid, is_allocation) for claim in stored for is_allocation in (False, claim.is_allocated)}
    return tuple(
        pending
        for pending in reserved
        if (pending.claim.uid, pending.claim.is_allocated) not in done and pending.claim.uid not in gone
    )


class Balance:
    """What is left of a budget while demands are validated one after another.

    `stored` has no deferred claims. `started` has the amounts of the pods that have claims, by UID.
    """

    def __init__(
        self, budget: GpuBudget, *, stored: Sequence[ChargedClaim], reserved: Iterable[Reservation], started: dict[str, Amount]
    ) -> None:
        self.budget = budget
        self.started = started
        self.admitted: list[ChargedClaim] = []
        self._stored_only = _Account(budget, stored)
        self._account = _Account(budget, [*stored, *(reservation.claim for reservation in reserved)])

    def validate(self, demand: Demand) -> Verdict:
        if demand.claims and (errors := self._account.explain_excess(demand)):
            return Verdict(errors=errors, is_final=bool(self._stored_only.explain_excess(demand)))
        return Verdict()

    def admit(self, demand: Demand) -> None:
        self._account.add(demand.claims)
        self.admitted += demand.claims


class _Account:
    """The usage of a budget, by claim name.

    Only one claim of a name can be stored at a time, so the larger of two counts. If the API server has rejected a claim for
    another reason, the retry is therefore not rejected because of the first attempt.
    """

    def __init__(self, budget: GpuBudget, claims: Iterable[ChargedClaim]) -> None:
        self._budget = budget
        self._charged: dict[str, Amount] = {}
        self._allocated: dict[str, Amount] = {}
        self.add(claims)

    def add(self, claims: Iterable[ChargedClaim]) -> None:
        for claim in claims:
            totals = (self._charged, self._allocated) if claim.is_allocated else (self._charged,)
            for taken in totals:
                taken[claim.name] = claim.amount.or_more(taken.get(claim.name, Amount()))

    def explain_excess(self, demand: Demand) -> tuple[str, ...]:
        """Returns the errors for a demand that exceeds the budget. Empty if it fits."""
        others = dict(self._allocated if demand.is_charged else self._charged)
        requested = sum((claim.amount.or_more(others.pop(claim.name, Amount())) for claim in demand.claims), Amount())
        return explain_over_budget(requested, self._budget, others, claims=len(demand.claims))
