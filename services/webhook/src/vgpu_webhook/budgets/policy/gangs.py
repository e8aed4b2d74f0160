"""Keeps workloads from each holding a part of a budget that another one needs, by the banker's algorithm. Pure.

Nothing says whether a workload is a *gang*, whose pods finish only if all of them run. So each one that fits into the budget
counts as a gang, unless its kind or its Job shows otherwise. A gang is *split* while only some of its pods have claims. A pod may
start if the split gangs can then still be completed one after another, once all other pods have finished.

A Job states its size. Any other workload is as large as the pods that it has created so far. While it is *growing*, it may lack
any amount, so it and another gang are never split at the same time.
"""

from collections.abc import Callable, Iterable, Mapping
from itertools import chain, islice, repeat

from vgpu_kube.budgets import Amount, GpuBudget
from vgpu_kube.pods.workloads import Job, Workload

Holders = Mapping[Workload, Mapping[str, Amount]]
"""The amounts of the pods that have claims, by workload and pod UID."""


class Gangs:
    """The gangs of a namespace.

    `waiting_of` returns the UIDs and amounts of a workload's waiting pods. The `growing` ones have just created a pod.
    """

    def __init__(
        self,
        budget: GpuBudget,
        holders: Holders,
        *,
        waiting_of: Callable[[Workload], Iterable[tuple[str, Amount]]],
        job_of: Callable[[Workload], Job | None],
        growing: Iterable[Workload],
    ) -> None:
        self._growing = {workload for workload in growing if not job_of(workload)}
        self._budget = budget
        self._holders = holders
        self._waiting_of = waiting_of
        self._job_of = job_of
        self._started = {uid for pods in holders.values() for uid in pods}
        self._held = {workload: sum(pods.values(), Amount()) for workload, pods in holders.items()}
        self._totals: dict[Workload, Amount | None] = {}
        self._rivals: dict[tuple[Workload, Amount], Workload | None] = {}

    def find_rival(self, workload: Workload | None, uid: str, amount: Amount) -> Workload | None:
        """Returns a gang with which the workload could deadlock if this pod of it started, or None if the pod may start."""
        if workload is None or uid in self._started:
            return None
        if (workload, amount) not in self._rivals:
            self._rivals[workload, amount] = self._find_rival(workload, amount)
        return self._rivals[workload, amount]

    def start(self, workload: Workload | None, uid: str, amount: Amount) -> None:
        """Counts a pod as started."""
        if workload is not None and uid not in self._started:
            self._started.add(uid)
            self._held[workload] = self._held.get(workload, Amount()) + amount
            self._rivals.clear()

    def _find_rival(self, workload: Workload, amount: Amount) -> Workload | None:
        """Rejects only a pod that puts a further gang in danger, because those that are in danger may turn out to be none.

        A workload whose size changes later can create a danger unchecked. Jobs are then still kept safe from each other.
        """
        if self._find_total(workload) is None:
            return None
        growing = {gang for gang in (self._growing & self._held.keys()) - {workload} if self._find_total(gang)}
        if workload in self._growing and (rivals := growing | (self._find_split(self._held).keys() - {workload})):
            return min(rivals)
        after = self._held | {workload: self._held.get(workload, Amount()) + amount}
        if not self._find_split({workload: after[workload]}):
            return None
        if growing:
            return min(growing)
        for scope in (after.keys(), {gang for gang in after if gang.is_job}):
            stuck = self._find_stuck({gang: held for gang, held in after.items() if gang in scope})
            if stuck and stuck - self._find_stuck({gang: held for gang, held in self._held.items() if gang in scope}):
                return min(stuck - {workload}, default=None)
        return None

    def _find_stuck(self, held: Mapping[Workload, Amount]) -> set[Workload]:
        """Returns the split gangs that no order can complete."""
        lacking = self._find_split(held)
        while True:
            taken = sum((held[gang] for gang in lacking), Amount())
            rest = {gang: amount for gang, amount in lacking.items() if not self._budget.allows(taken + amount)}
            if len(rest) == len(lacking):
                return set(rest)
            lacking = rest

    def _find_split(self, held: Mapping[Workload, Amount]) -> dict[Workload, Amount]:
        """Returns what each split gang lacks."""
        lacking = {gang: total.or_more(part) - part for gang, part in held.items() if (total := self._find_total(gang))}
        return {gang: amount for gang, amount in lacking.items() if amount != Amount()}

    def _find_total(self, workload: Workload) -> Amount | None:
        if workload not in self._totals:
            self._totals[workload] = self._sum_pods(workload)
        return self._totals[workload]

    def _sum_pods(self, workload: Workload) -> Amount | None:
        """Returns what all pods of a gang take together. None if the workload is no gang, or can never run as one."""
        job, holders = self._job_of(workload), self._holders.get(workload, {})
        if not workload.can_be_gang or (job and not job.can_be_gang):
            return None
        amounts = chain(holders.values(), (amount for uid, amount in self._waiting_of(workload) if uid not in holders))
        total = first = next(amounts, Amount())
        others = islice(chain(amounts, repeat(first)), max(job.pods - 1, 0)) if job else amounts
        for amount in others:
            total += amount
            if not self._budget.allows(total):
                return None
        return total
