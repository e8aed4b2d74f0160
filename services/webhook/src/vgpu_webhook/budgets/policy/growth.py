"""Tells which workloads are still creating their pods, so that their size is not known yet. Pure."""

from itertools import takewhile
from typing import NamedTuple

from vgpu_kube.pods.workloads import Workload

# A controller creates a workload's pods within this time of each other.
_PAUSE_S = 2.0
# A workflow can create pods without an end, and would hold up every gang meanwhile.
_LONGEST_S = 30.0


class _Burst(NamedTuple):
    first_s: float
    last_s: float


class Growth:
    """The recent pods of one namespace's workloads."""

    def __init__(self) -> None:
        self._bursts: dict[Workload, _Burst] = {}  # in the order of their last pods

    def note_new_pod(self, workload: Workload, now_s: float) -> None:
        for ended in list(takewhile(lambda other: now_s - self._bursts[other].last_s >= _PAUSE_S, self._bursts)):
            del self._bursts[ended]
        first_s = self._bursts.pop(workload).first_s if workload in self._bursts else now_s
        self._bursts[workload] = _Burst(first_s, now_s)

    def find_growing(self, now_s: float) -> frozenset[Workload]:
        return frozenset(
            workload
            for workload, burst in self._bursts.items()
            if now_s - burst.last_s < _PAUSE_S and now_s - burst.first_s < _LONGEST_S
        )
