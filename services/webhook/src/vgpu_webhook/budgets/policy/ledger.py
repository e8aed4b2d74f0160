"""Which claims of one namespace are charged, updated with each change of a claim or pod. Pure.

A decision reads only the charged claims and those of its own pod, so its cost does not depend on the length of the queue.
"""

from collections.abc import Callable

from vgpu_kube.budgets import ClaimOrigin, Deferrals, UnscheduledPod
from vgpu_webhook.budgets.policy.demands import Demands, ObservedClaim


class Ledger(Deferrals):
    """The charged and the deferred claims of a namespace. Its length is the number of claims."""

    def __init__(self) -> None:
        super().__init__((), ())
        self.charged: set[str] = set()
        self.deferred: set[str] = set()
        self._claims: dict[str, tuple[ClaimOrigin, bool]] = {}
        self._changed_claims: set[str] = set()
        self._changed_owners: set[str] = set()

    def __len__(self) -> int:
        return len(self._claims)

    def put_claim(self, origin: ClaimOrigin, *, is_allocated: bool) -> None:
        self._claims[origin.name] = origin, is_allocated
        self.add_claim(origin)
        self._changed_claims.add(origin.name)
        self._note_owner(origin.owner)

    def remove_claim(self, origin: ClaimOrigin) -> None:
        del self._claims[origin.name]
        for names in (self.charged, self.deferred, self._changed_claims):
            names.discard(origin.name)
        if origin.owner:
            _remove(self.owned, origin.owner, origin.name)
        self._note_owner(origin.owner)

    def put_pod(self, pod: UnscheduledPod) -> None:
        self.add_pod(pod)
        self._note_pod(pod)

    def remove_pod(self, pod: UnscheduledPod) -> None:
        del self.pods[pod.uid]
        for name in pod.claims:
            _remove(self.users, name, pod.uid)
        self._note_pod(pod)

    def settle(self) -> None:
        """Updates `charged` and `deferred`. Doing so at each change would be quadratic for a claim that many pods share."""
        for name in self._changed_claims.union(*(self.owned[uid] for uid in self._changed_owners)):
            origin, is_allocated = self._claims[name]
            is_deferred = not is_allocated and self.is_deferred(origin)
            (self.charged if is_deferred else self.deferred).discard(name)
            (self.deferred if is_deferred else self.charged).add(name)
        self._changed_claims, self._changed_owners = set(), set()

    def _note_pod(self, pod: UnscheduledPod) -> None:
        self._changed_claims.update(name for name in pod.claims if name in self._claims)
        self._note_owner(pod.uid)

    def _note_owner(self, uid: str) -> None:
        if uid in self.owned:
            self._changed_owners.add(uid)
        else:
            self._changed_owners.discard(uid)


class LedgerDemands(Demands):
    """A namespace's charged and deferred claims, taken from a `Ledger` after its `settle`. They are valid until it changes.

    `find` returns the claim of a name.
    """

    def __init__(self, ledger: Ledger, find: Callable[[str], ObservedClaim | None]) -> None:
        super().__init__((), ())
        self.find = find
        self.deferrals = ledger
        self.deferred = ledger.deferred
        self.charged_claims = [observed for observed in map(find, sorted(ledger.charged)) if observed is not None]


def _remove[T](groups: dict[str, dict[str, T]], group: str, key: str) -> None:
    del groups[group][key]
    if not groups[group]:
        del groups[group]
