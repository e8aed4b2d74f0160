"""Decides which pods get the free room of a budget, and when Kubernetes must be made to retry their claims. Pure.

Pods get their *turn* by priority, then by age. One that does not fit is passed over. A turn holds room against later pods, but
admits nothing: the claims are still validated. Pods with the same templates form a *line*. Only the front of each line is read,
so the cost of a turn does not depend on the number of waiting pods.

Neither a claim that a user creates nor a deferred one queues.
"""

from __future__ import annotations

import heapq
from bisect import bisect_left, insort
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import filterfalse, islice
from operator import attrgetter
from typing import NamedTuple

from vgpu_kube import fields
from vgpu_kube.budgets import Amount, GpuBudget, UnscheduledPod, read_unscheduled_pod
from vgpu_kube.cluster.kept import version_of
from vgpu_kube.documents import Document
from vgpu_kube.scheduling.groups import group_name

_MOST_TURNS = 32  # for each line at a time
# Something else can reject a claim, such as a ResourceQuota. A line with a turn unused for this long stalls, and holds no room.
_HOLD_S = 15.0
_RETRY_S, _STALLED_RETRY_S = 2.0, 10.0
# How many pods may lack room before a controller's further pods are denied, and before its first one is. The difference keeps
# places for other workloads behind a large one.
_MOST_WAITING, _MOST_WAITING_FOR_FIRST = _MOST_TURNS, 2 * _MOST_TURNS

_RANK = attrgetter("rank")


class Need(NamedTuple):
    """What the pods of one line have in common. Gated pods take no room. A missing PodGroup must stall only its pods."""

    templates: tuple[str, ...]
    is_gated: bool
    group: str


@dataclass(frozen=True, slots=True, kw_only=True)
class WaitingPod(UnscheduledPod):
    """An unscheduled pod for which Kubernetes has yet to generate a claim. The lowest `rank` goes first.

    `controller` is the UID of the object that controls it, or "".
    """

    name: str
    version: int
    rank: tuple[int, str, str]
    need: Need
    controller: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Room:
    """The state of a namespace's budget. `amount_of` returns None if the size is unknown."""

    budget: GpuBudget
    used: Amount
    amount_of: Callable[[Need], Amount | None]
    has_claims: Callable[[WaitingPod], bool]


class Queue:
    """The waiting pods of one namespace. It is false if there are none."""

    def __init__(self) -> None:
        self._lines: dict[Need, _Line] = {}
        self._controllers = Counter[str]()

    def __bool__(self) -> bool:
        return bool(self._lines)

    @property
    def has_turns(self) -> bool:
        """Whether any pod had a turn at the last `advance`."""
        return any(line.turns for line in self._lines.values())

    def replace(self, before: WaitingPod | None, now: WaitingPod | None) -> None:
        """Records a change of a pod. None stands for a pod that does not wait."""
        if before is not None:
            line = self._lines[before.need]
            del line.pods[bisect_left(line.pods, before.rank, key=_RANK)]
            self._controllers[before.controller] -= 1
            if not self._controllers[before.controller]:
                del self._controllers[before.controller]
            if now is None:
                line.note_progress()
        if now is not None:
            insort(self._lines.setdefault(now.need, _Line()).pods, now, key=_RANK)
            self._controllers[now.controller] += 1
        if before is not None and not self._lines[before.need].pods:
            del self._lines[before.need]

    def find_overtaken(self, pod: WaitingPod, room: Room) -> WaitingPod | None:
        """Returns an earlier pod whose room this one would take, or None if it may go ahead."""
        ahead = [turn for turn in self._plan_turns(room) if turn.pod.rank < pod.rank and turn.held != Amount()]
        amount = room.amount_of(pod.need)
        if not ahead or amount is None or _fits(amount, sum((turn.held for turn in ahead), room.used), room.budget):
            return None
        return ahead[0].pod

    def has_sibling(self, pod: WaitingPod) -> bool:
        """Whether a pod of the same controller waits."""
        return pod.controller in self._controllers

    def select_admitted(self, new_pods: Sequence[WaitingPod], room: Room) -> list[WaitingPod]:
        """Returns those of the pods that may be created now, by priority and then in the given order.

        A pod is left out if the pods ahead leave it no room, and enough of them lack room themselves. That never applies to a
        member of a PodGroup: two incomplete groups could each hold what the other needs.
        """
        admitted, new = [], set(new_pods)
        used, lacking, too_large = room.used, 0, set[Need]()
        # Of two pods with one priority, the merge takes the waiting one first.
        for pod in heapq.merge(self._competing(new_pods, room), sorted(new_pods, key=_urgency), key=_urgency):
            amount = room.amount_of(pod.need) or Amount()
            if pod.need not in too_large and _fits(amount, used, room.budget):
                used += amount
            else:
                too_large.add(pod.need)
                most = _MOST_WAITING if self.has_sibling(pod) else _MOST_WAITING_FOR_FIRST
                if pod in new and lacking >= most and not pod.need.group:
                    continue
                lacking += 1
            if pod in new:
                admitted.append(pod)
        return admitted

    def advance(self, room: Room, now_s: float) -> list[WaitingPod]:
        """Records whose turn it is, and returns the pods to retry now, in their order. Call it often while it `has_turns`."""
        fitting: dict[Need, list[WaitingPod]] = {need: [] for need in self._lines}
        for turn in self._plan_turns(room):
            fitting[turn.pod.need].append(turn.pod)
        return sorted((pod for need, line in self._lines.items() for pod in line.advance(fitting[need], room, now_s)), key=_RANK)

    def _competing(self, new_pods: Sequence[WaitingPod], room: Room) -> Iterator[WaitingPod]:
        """Returns the pods that need room, in their order. A stalled line holds none, but its own new pods stand behind it."""
        needs = {pod.need for pod in new_pods}
        lines = (line.pods for need, line in self._lines.items() if not need.is_gated and (need in needs or not line.is_stalled))
        return filterfalse(room.has_claims, heapq.merge(*lines, key=_RANK))

    def _plan_turns(self, room: Room) -> Iterator[_Turn]:
        """Yields the pods that fit together, in their order."""
        used = room.used
        fronts = (line.front(room) for line in self._lines.values())
        for pod in heapq.merge(*fronts, key=_RANK):
            amount = room.amount_of(pod.need)
            if amount is not None and _fits(amount, used, room.budget):
                held = Amount() if self._lines[pod.need].is_stalled else amount
                used += held
                yield _Turn(pod, held)


def read_pod(pod: Document) -> UnscheduledPod:
    """Reads an unscheduled pod. It is a `WaitingPod` if Kubernetes still tries to generate a claim for it."""
    unscheduled, metadata, spec = read_unscheduled_pod(pod), pod["metadata"], pod["spec"]
    if not unscheduled.unresolved or metadata.get("deletionTimestamp"):
        return unscheduled
    entries = (entry for entry in spec["resourceClaims"] if entry["name"] in unscheduled.unresolved)
    templates = tuple(sorted(entry.get("resourceClaimTemplateName", "") for entry in entries))
    return WaitingPod(
        uid=unscheduled.uid,
        was_gated=unscheduled.was_gated,
        claims=unscheduled.claims,
        unresolved=unscheduled.unresolved,
        name=metadata["name"],
        version=version_of(pod),
        rank=(-spec.get("priority", 0), metadata.get("creationTimestamp", ""), metadata["name"]),
        need=Need(templates, unscheduled.was_gated, group_name(pod)),
        controller=(fields.controller(pod) or {}).get("uid", ""),
    )


class _Turn(NamedTuple):
    """A pod whose claims fit now, and the room that is held for it."""

    pod: WaitingPod
    held: Amount


@dataclass(slots=True)
class _Line:
    """The pods with one need, by rank.

    Kubernetes tries a new pod by itself. So no pod is retried until the line has lacked room, or has left a turn unused. After a
    stall, its `width` starts at one turn, and doubles with each pod that leaves.
    """

    pods: list[WaitingPod] = field(default_factory=list)
    is_stalled: bool = False
    is_backed_off: bool = False
    retried: frozenset[str] = frozenset()
    width: int = _MOST_TURNS
    turns: dict[str, float] = field(default_factory=dict)  # since when, by pod UID
    next_retry_s: float = 0.0

    def front(self, room: Room) -> Iterator[WaitingPod]:
        """Returns the pods that can get a turn. A pod's claims are stored a moment before its status names them."""
        amount = room.amount_of(self.pods[0].need)
        if amount is None or not _fits(amount, room.used, room.budget):
            return iter(())
        return islice(filterfalse(room.has_claims, self.pods), self.width)

    def note_progress(self) -> None:
        self.is_stalled = False
        self.width = min(2 * self.width, _MOST_TURNS)

    def advance(self, fitting: Sequence[WaitingPod], room: Room, now_s: float) -> list[WaitingPod]:
        self.turns = {pod.uid: self.turns.get(pod.uid, now_s) for pod in fitting}
        since_s = min(self.turns.values(), default=now_s)
        if not fitting:
            self.is_backed_off = self.is_backed_off or not all(map(room.has_claims, self.pods))
        elif now_s - since_s < _RETRY_S:
            self.next_retry_s = since_s + _RETRY_S
        elif now_s >= self.next_retry_s:
            self.is_backed_off = True
            self.retried = frozenset()
            if now_s - since_s >= _HOLD_S:
                self.is_stalled = True
                self.width = 1
            self.next_retry_s = now_s + (_STALLED_RETRY_S if self.is_stalled else _RETRY_S)
        if not self.is_backed_off:
            return []
        due = [pod for pod in fitting if pod.uid not in self.retried]
        self.retried = frozenset(pod.uid for pod in fitting)
        return due


def _urgency(pod: WaitingPod) -> int:
    return pod.rank[0]


def _fits(amount: Amount, used: Amount, budget: GpuBudget) -> bool:
    """A claim that takes nothing is admitted even if the budget is exceeded."""
    return amount == Amount() or budget.allows(used + amount)
