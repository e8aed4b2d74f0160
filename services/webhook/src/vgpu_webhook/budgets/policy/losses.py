"""Tells which workloads have just lost a pod, so that its replacement may be about to come. Pure."""

from itertools import takewhile
from typing import NamedTuple

from vgpu_kube.budgets import Amount
from vgpu_kube.pods.workloads import Workload

# A Job replaces its first failed pod after 10 s, and its second after 20 s. Source: kubernetes, pkg/controller/job
_REPLACEMENT_S = 30.0


class _Loss(NamedTuple):
    amount: Amount
    end_s: float


class Losses:
    """The room that one namespace's workloads have released, and not taken again. A pod that has finished looks the same."""

    def __init__(self) -> None:
        self._losses: dict[Workload, _Loss] = {}  # in the order of their ends

    def note_release(self, workload: Workload, amount: Amount, now_s: float) -> None:
        for ended in list(takewhile(lambda other: self._losses[other].end_s <= now_s, self._losses)):
            del self._losses[ended]
        earlier = self._losses.pop(workload).amount if workload in self._losses else Amount()
        self._losses[workload] = _Loss(earlier + amount, now_s + _REPLACEMENT_S)

    def note_allocation(self, workload: Workload, amount: Amount) -> None:
        if loss := self._losses.get(workload):
            self._losses[workload] = loss._replace(amount=loss.amount.beyond(amount))

    def find_lost(self, now_s: float) -> dict[Workload, Amount]:
        return {
            workload: loss.amount for workload, loss in self._losses.items() if now_s < loss.end_s and loss.amount != Amount()
        }
