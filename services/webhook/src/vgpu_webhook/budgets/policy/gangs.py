"""Keeps two workloads from each holding a part of a budget that the other one needs. Pure.

Nothing says whether a workload is a *gang*, whose pods finish only if all of them run. So each one that fits into the budget
counts as a gang, unless its kind or its Job shows otherwise. A started gang is *split* if the room that is free now cannot
complete it. The rule is: **no pod starts if that splits a second gang.**

So all started gangs but one can be completed although nothing ends. That one may be a sweep, which needs only a part of its pods.
Admitting only whole workloads would starve it.

A gang of stated size also keeps the room of a pod that it has just lost, even against a pod that would split no other gang.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import NamedTuple

from vgpu_kube.budgets import Amount, GpuBudget
from vgpu_kube.pods.workloads import Workload

_NOTHING = Amount()


class Pod(NamedTuple):
    """A pod's part in its workload, and what its claims take."""

    part: str
    amount: Amount


@dataclass(frozen=True, slots=True, kw_only=True)
class Gang:
    """What is known of a gang's size. `stated` has the number of pods by part, and `lost` is the room that it has just lost."""

    started: Iterable[Pod]
    waiting: Iterable[Pod]
    stated: Mapping[str, int]
    lost: Amount


class Gangs:
    """The gangs of a namespace. `taken` is what all claims take, and `started` has the workloads of the pods with claims, by UID.

    `read_gang` returns None for a workload that is no gang. The `growing` ones may be about to create more pods.
    """

    def __init__(
        self,
        budget: GpuBudget,
        taken: Amount,
        started: Mapping[str, Workload | None],
        *,
        read_gang: Callable[[Workload], Gang | None],
        growing: frozenset[Workload],
    ) -> None:
        self._budget = budget
        self._taken = taken
        self._started = set(started)
        self._read_gang = read_gang
        self._growing = growing
        self._lacking: dict[Workload, Amount] = {}
        self._kept: dict[Workload, Amount] = {}
        self._rivals: dict[tuple[Workload | None, Amount], Workload | None] = {}
        for workload in filter(None, set(started.values())):
            if (gang := read_gang(workload)) and (lack := _find_lack(gang, budget, _NOTHING)) is not None:
                self._lacking[workload] = lack
                if gang.stated and (kept := gang.lost - gang.lost.beyond(lack)) != _NOTHING:
                    self._kept[workload] = kept

    def find_rival(self, workload: Workload | None, uid: str, amount: Amount) -> Workload | None:
        """Returns the gang for which this pod of the workload must wait, or None if it may start."""
        if uid in self._started or amount == _NOTHING:
            return None
        if (workload, amount) not in self._rivals:
            self._rivals[workload, amount] = self._find_owner(workload, amount) or self._find_first_split(workload, amount)
        return self._rivals[workload, amount]

    def start(self, workload: Workload | None, uid: str, amount: Amount) -> None:
        """Counts a pod as started."""
        if uid in self._started or amount == _NOTHING:
            return
        self._started.add(uid)
        self._taken += amount
        self._lacking = self._lacking_after(workload, amount)
        if workload in self._kept:
            self._kept[workload] = self._kept[workload].beyond(amount)
        self._rivals.clear()

    def _find_owner(self, workload: Workload | None, amount: Amount) -> Workload | None:
        """Returns a gang whose lost room the pod would take."""
        kept = {gang: room for gang, room in self._kept.items() if gang != workload and room != _NOTHING}
        return None if self._budget.allows(sum(kept.values(), self._taken + amount)) else min(kept, default=None)

    def _find_first_split(self, workload: Workload | None, amount: Amount) -> Workload | None:
        """Returns another split gang if the pod would split a second one, whether or not the growing ones are complete.

        Several can be split already, as after a lowered budget. Their own pods then go on, because they may be no gangs.
        """
        lacking = self._lacking_after(workload, amount)
        for growing in (frozenset[Workload](), self._growing):
            before = self._find_split(self._taken, self._lacking, growing)
            after = self._find_split(self._taken + amount, lacking, growing)
            if len(after) > max(len(before), 1):
                return min(before - {workload} or after - {workload})
        return None

    def _find_split(self, taken: Amount, lacking: Mapping[Workload, Amount], growing: frozenset[Workload]) -> set[Workload]:
        """Gives the free room to the gangs that lack least, and returns the others. A growing one may lack any amount."""
        split = lacking.keys() & growing
        incomplete = (gang for gang, lack in lacking.items() if lack != _NOTHING and gang not in growing)
        for gang in sorted(incomplete, key=lambda gang: (lacking[gang].memory_bytes, lacking[gang].cores_percent, gang)):
            if self._budget.allows(taken + lacking[gang]):
                taken += lacking[gang]
            else:
                split.add(gang)
        return split

    def _lacking_after(self, workload: Workload | None, amount: Amount) -> dict[Workload, Amount]:
        if workload is None:
            return self._lacking
        lack = self._lacking.get(workload)
        if lack is None and (gang := self._read_gang(workload)):
            lack = _find_lack(gang, self._budget, amount)
        return self._lacking if lack is None else self._lacking | {workload: lack.beyond(amount)}


def _find_lack(gang: Gang, budget: GpuBudget, usual: Amount) -> Amount | None:
    """Returns what the gang needs to be complete, or None if it is larger than the budget.

    A pod that does not exist is as large as another of its part, or else of the gang, or else `usual`. One that waits beyond the
    stated number replaces a terminating pod.
    """
    counts, amounts, held, lack = Counter[str](), dict[str, Amount](), _NOTHING, _NOTHING
    for pod in gang.started:
        counts[pod.part] += 1
        usual = amounts[pod.part] = pod.amount
        held += pod.amount
    for pod in gang.waiting:
        counts[pod.part] += 1
        usual = amounts[pod.part] = pod.amount
        if counts[pod.part] <= gang.stated.get(pod.part, counts[pod.part]):
            lack += pod.amount
            if not budget.allows(held + lack):  # The cost must not depend on the length of the queue.
                return None
    for part, count in gang.stated.items():
        lack += amounts.get(part, usual).times(max(count - counts[part], 0))
    if not gang.stated and held != _NOTHING:
        lack = lack.or_more(gang.lost)
    return lack if budget.allows(held + lack) else None
