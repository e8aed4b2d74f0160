"""Keeps two workloads from each holding a part of a budget that the other one needs. Pure.

Nothing says whether a workload is a *gang*, whose pods finish only if all of them run. So each one that fits into the budget
counts as a gang, unless its kind or its controller shows otherwise. A started gang is *split* if the room that is free now cannot
complete it. The rule is: **no pod starts if that splits a second gang.**

So all started gangs but one can be completed although nothing ends. That one may be a sweep, which needs only a part of its pods.
Admitting only whole workloads would starve it.

A gang is *stuck* if it cannot be completed beside the services, which never end. It does not count as split, because no wait
would help it. Its own pods leave the other gangs the room that they need, because it may keep what it gets forever.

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


class Taken(NamedTuple):
    """What all claims of a namespace take, and the part of it that the pods of services take."""

    total: Amount
    by_services: Amount


class Gangs:
    """The gangs of a namespace. `started` has the workloads of the pods with claims, by UID.

    `read_gang` returns None for a workload that is no gang. The `growing` ones may be about to create more pods.
    """

    def __init__(
        self,
        budget: GpuBudget,
        taken: Taken,
        started: Mapping[str, Workload | None],
        *,
        read_gang: Callable[[Workload], Gang | None],
        growing: frozenset[Workload],
    ) -> None:
        self._budget = budget
        self._taken, self._by_services = taken
        self._started = set(started)
        self._read_gang = read_gang
        self._growing = growing
        self._lacking: dict[Workload, Amount] = {}
        self._stuck: dict[Workload, Amount] = {}  # with the amount of the next pod
        self._kept: dict[Workload, Amount] = {}
        self._rivals: dict[tuple[Workload | None, Amount], Workload | None] = {}
        for workload in filter(None, set(started.values())):
            if (gang := read_gang(workload)) and (size := _find_size(gang, budget, _NOTHING)):
                if self._is_stuck(workload, size):
                    self._stuck[workload] = size.next_pod
                else:
                    self._lacking[workload] = size.lack
                if gang.stated and (kept := gang.lost - gang.lost.beyond(size.lack)) != _NOTHING:
                    self._kept[workload] = kept

    def find_rival(self, workload: Workload | None, uid: str, amount: Amount) -> Workload | None:
        """Returns the gang for which this pod of the workload must wait, or None if it may start."""
        if uid in self._started or amount == _NOTHING:
            return None
        if (workload, amount) not in self._rivals:
            self._rivals[workload, amount] = self._find_owner(workload, amount) or self._find_endangered(workload, amount)
        return self._rivals[workload, amount]

    def start(self, workload: Workload | None, uid: str, amount: Amount) -> None:
        """Counts a pod as started."""
        if uid in self._started or amount == _NOTHING:
            return
        self._started.add(uid)
        self._taken += amount
        if (lacking := self._lacking_after(workload, amount)) is not None:
            self._lacking = lacking
        elif workload:
            self._stuck.setdefault(workload, amount)
        if workload in self._kept:
            self._kept[workload] = self._kept[workload].beyond(amount)
        self._rivals.clear()

    def _find_owner(self, workload: Workload | None, amount: Amount) -> Workload | None:
        """Returns a gang whose lost room the pod would take."""
        kept = {gang: room for gang, room in self._kept.items() if gang != workload and room != _NOTHING}
        return None if self._budget.allows(sum(kept.values(), self._taken + amount)) else min(kept, default=None)

    def _find_endangered(self, workload: Workload | None, amount: Amount) -> Workload | None:
        """Returns a gang that the pod could keep from being completed."""
        if (lacking := self._lacking_after(workload, amount)) is not None:
            return self._find_first_split(workload, amount, lacking)
        if split := self._find_split(self._taken + amount, self._lacking, self._growing):
            return min(split)
        # A service can be scaled down. Two stuck gangs that had divided the free room would then be in a deadlock.
        earlier = () if workload in self._stuck else self._stuck.items()
        return min((gang for gang, next_pod in earlier if self._budget.allows(self._taken + next_pod)), default=None)

    def _find_first_split(self, workload: Workload | None, amount: Amount, lacking: Mapping[Workload, Amount]) -> Workload | None:
        """Returns another split gang if the pod would split a second one, whether or not the growing ones are complete.

        Several can be split already, as after a lowered budget. Their own pods then go on, because they may be no gangs.
        """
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

    def _lacking_after(self, workload: Workload | None, amount: Amount) -> dict[Workload, Amount] | None:
        """Returns what each gang that is not stuck lacks once the pod has started. None if the pod's own gang is stuck."""
        if workload is None:
            return self._lacking
        if workload in self._stuck:
            return None
        lack = self._lacking.get(workload)
        if lack is None and (gang := self._read_gang(workload)) and (size := _find_size(gang, self._budget, amount)):
            if self._is_stuck(workload, size):
                return None
            lack = size.lack
        return self._lacking if lack is None else self._lacking | {workload: lack.beyond(amount)}

    def _is_stuck(self, workload: Workload, size: _Size) -> bool:
        held = _NOTHING if workload.is_service else size.held  # A StatefulSet's own pods are among those of the services.
        return size.lack != _NOTHING and not self._budget.allows(self._by_services + held + size.lack)


class _Size(NamedTuple):
    """What a gang's started pods take, what it needs to be complete, and how much of that its next pod needs."""

    held: Amount
    lack: Amount
    next_pod: Amount


def _find_size(gang: Gang, budget: GpuBudget, usual: Amount) -> _Size | None:
    """Returns None if the gang is larger than the budget.

    A pod that does not exist is as large as another of its part, or else of the gang, or else `usual`. One that waits beyond the
    stated number replaces a terminating pod.
    """
    counts, amounts, held, lack = Counter[str](), dict[str, Amount](), _NOTHING, _NOTHING
    missing = list[Amount]()
    for pod in gang.started:
        counts[pod.part] += 1
        usual = amounts[pod.part] = pod.amount
        held += pod.amount
    for pod in gang.waiting:
        counts[pod.part] += 1
        usual = amounts[pod.part] = pod.amount
        if counts[pod.part] <= gang.stated.get(pod.part, counts[pod.part]):
            missing.append(pod.amount)
            lack += pod.amount
            if not budget.allows(held + lack):  # The cost must not depend on the length of the queue.
                return None
    for part, count in (Counter(gang.stated) - counts).items():
        missing.append(amounts.get(part, usual))
        lack += missing[-1].times(count)
    if not gang.stated and held != _NOTHING:
        lack = lack.or_more(gang.lost)
    next_pod = next((amount for amount in missing if amount != _NOTHING), lack)
    return _Size(held, lack, next_pod) if budget.allows(held + lack) else None
