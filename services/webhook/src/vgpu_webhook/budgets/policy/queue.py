"""Decides which pods get the free room of a budget, and when Kubernetes must be made to retry their claims. Pure.

Pods get their *turn* by priority, then by age. One that does not fit is passed over, and so is one that `gangs` holds back.
A turn holds room against later pods, but admits nothing: the claims are still validated. Pods with the same templates form a
*line*. Only the front of each line is read, so the cost of a turn does not depend on the number of waiting pods.

Neither a claim that a user creates nor a deferred one queues.
"""

import heapq
from bisect import bisect_left, insort
from collections.abc import Callable, Collection, Container, Iterator, Sequence
from dataclasses import dataclass, field, replace
from itertools import chain, islice, takewhile
from operator import attrgetter
from typing import Any, NamedTuple

from vgpu_kube.budgets import Amount, GpuBudget, UnscheduledPod, read_unscheduled_pod
from vgpu_kube.cluster.kept import version_of
from vgpu_kube.documents import Document
from vgpu_kube.pods.gangs import Gangs
from vgpu_kube.pods.workloads import Job, Member, Workload, read_member
from vgpu_kube.scheduling.groups import group_name

_MOST_TURNS = 32  # for each line at a time
# Something else can reject a claim, such as a ResourceQuota. A line with a turn unused for this long stalls, and holds no room.
_HOLD_S = 15.0
_RETRY_S, _STALLED_RETRY_S = 2.0, 10.0

_RANK = attrgetter("rank")


class Need(NamedTuple):
    """What the pods of one line have in common. Gated pods take no room. A missing PodGroup must stall only its pods."""

    templates: tuple[str, ...]
    is_gated: bool
    group: str


@dataclass(frozen=True, slots=True, kw_only=True)
class PendingPod(UnscheduledPod):
    """An unscheduled pod that is not being deleted. `templates` are those of all its generated claims."""

    member: Member | None
    templates: tuple[str, ...]

    @property
    def workload(self) -> Workload | None:
        return self.member.workload if self.member else None


@dataclass(frozen=True, slots=True, kw_only=True)
class WaitingPod(PendingPod):
    """An unscheduled pod for which Kubernetes has yet to generate a claim. The lowest `rank` goes first."""

    name: str
    version: int
    rank: tuple[int, str, str]
    need: Need

    def is_ahead_of(self, other: WaitingPod) -> bool:
        """Whether it has a higher priority, or the same and is no younger. Ages are in seconds, so a burst has equal ones."""
        return self.rank[:2] <= other.rank[:2]

    def as_member_of(self, job: Job | None) -> WaitingPod:
        """Returns the pod with its rank in the queue. A Job's first pods, before any has succeeded, are as old as the Job."""
        return self if job is None or job.has_succeeded_pods else replace(self, rank=(self.rank[0], job.created, self.name))


@dataclass(frozen=True, slots=True, kw_only=True)
class Room:
    """The state of a namespace's budget. `amount_of` returns None if the size is unknown.

    `holders` are the workloads that have claims. Unless it `is_settled`, a gang's size can change without an event.
    """

    budget: GpuBudget
    now_s: float
    used: Amount
    holders: Container[Workload | None]
    amount_of: Callable[[Need], Amount | None]
    has_claims: Callable[[WaitingPod], bool]
    job_of: Callable[[Workload | None], Job | None]
    read_gangs: Callable[[], Gangs]
    is_settled: bool

    def fits(self, amount: Amount, held: Amount = Amount()) -> bool:  # noqa: B008 - it is frozen
        """Whether the amount fits beside what is used or `held`. One of zero fits even if the budget is exceeded."""
        return amount == Amount() or self.budget.allows(self.used + held + amount)


class Queue:
    """The waiting pods of one namespace. It is false if there are none."""

    def __init__(self) -> None:
        self._pods: dict[str, WaitingPod] = {}
        self._lines: dict[Need, _Line] = {}
        self._workloads: dict[Workload | None, dict[str, WaitingPod]] = {}

    def __bool__(self) -> bool:
        return bool(self._lines)

    @property
    def workloads(self) -> Iterator[Workload]:
        return filter(None, self._workloads)

    def depends_on_time(self, room: Room) -> bool:
        """Whether `advance` can return pods although nothing changes: a pod had a turn at its last call, or a size can change."""
        return not room.is_settled or any(line.turns for line in self._lines.values())

    def get(self, uid: str) -> WaitingPod | None:
        return self._pods.get(uid)

    def pods_of(self, workload: Workload | None) -> Collection[WaitingPod]:
        return self._workloads.get(workload, {}).values()

    def has_only(self, workload: Workload | None) -> bool:
        """Whether no pod of anything else waits."""
        return len(self.pods_of(workload)) == len(self._pods)

    def put(self, pod: WaitingPod) -> None:
        """Adds a pod, or replaces its earlier state. A pod never loses its place."""
        before = self._pods.get(pod.uid)
        if before is not None:
            self._take_out(before)
            pod = replace(pod, rank=min(pod.rank, before.rank))
        self._pods[pod.uid] = pod
        self._workloads.setdefault(pod.workload, {})[pod.uid] = pod
        insort(self._lines.setdefault(pod.need, _Line()).pods, pod, key=_RANK)
        if before is not None and not self._lines[before.need].pods:
            del self._lines[before.need]

    def remove(self, uid: str) -> None:
        pod = self._pods.pop(uid)
        self._take_out(pod)
        self._lines[pod.need].note_progress()
        if not self._lines[pod.need].pods:
            del self._lines[pod.need]

    def find_ahead(self, pod: WaitingPod) -> Iterator[WaitingPod]:
        """Returns the pods that are ahead, in no order. A stalled line holds no room, so it precedes only its own pods."""
        lines = (line.pods for need, line in self._lines.items() if need == pod.need or not line.is_stalled)
        return chain.from_iterable(takewhile(lambda other: other.is_ahead_of(pod), pods) for pods in lines)

    def is_blocked(self, room: Room) -> bool:
        """Whether pods wait, and none of them has a turn."""
        return bool(self) and not any(self._plan_turns(room, room.read_gangs()))

    def leaves_room_idle(self, room: Room) -> bool:
        """Whether a waiting pod fits, and yet none has a turn."""
        amounts = (room.amount_of(need) for need in self._lines if not need.is_gated)
        return any(amount is not None and room.fits(amount) for amount in amounts) and self.is_blocked(room)

    def find_obstacle(self, pod: WaitingPod, room: Room) -> WaitingPod | Workload | None:
        """Returns an earlier pod whose room this one would take, or a gang for which it must wait. None if it may start."""
        if (amount := room.amount_of(pod.need)) is None:
            return None
        gangs = room.read_gangs()
        # The turns ahead may not come true, so the pod must be safe both without and with them.
        rival = gangs.find_rival(pod.workload, pod.uid, amount)
        turns = takewhile(lambda turn: turn.pod.rank < pod.rank, self._plan_turns(room, gangs))
        ahead = [turn for turn in turns if turn.held != Amount()]
        if ahead and not room.fits(amount, sum((turn.held for turn in ahead), Amount())):
            return ahead[0].pod
        return rival or gangs.find_rival(pod.workload, pod.uid, amount)

    def advance(self, room: Room) -> list[WaitingPod]:
        """Records whose turn it is, and returns the pods to retry now, in their order. Call it often if it `depends_on_time`."""
        fitting: dict[Need, list[WaitingPod]] = {need: [] for need in self._lines}
        for turn in self._plan_turns(room, room.read_gangs()):
            fitting[turn.pod.need].append(turn.pod)
        return sorted((pod for need, line in self._lines.items() for pod in line.advance(fitting[need], room)), key=_RANK)

    def _take_out(self, pod: WaitingPod) -> None:
        pods = self._lines[pod.need].pods
        del pods[pods.index(pod, bisect_left(pods, pod.rank, key=_RANK))]
        del self._workloads[pod.workload][pod.uid]
        if not self._workloads[pod.workload]:
            del self._workloads[pod.workload]

    def _plan_turns(self, room: Room, gangs: Gangs) -> Iterator[_Turn]:
        """Yields the pods that can start together, in their order. Each is started in `gangs` when the next one is requested."""
        held = Amount()
        for pod in heapq.merge(*(line.front(room, gangs) for line in self._lines.values()), key=_RANK):
            amount = room.amount_of(pod.need)
            if amount is None or not room.fits(amount, held) or gangs.find_rival(pod.workload, pod.uid, amount):
                continue
            is_stalled = self._lines[pod.need].is_stalled
            yield _Turn(pod, Amount() if is_stalled else amount)
            if not is_stalled:
                held += amount
                gangs.start(pod.workload, pod.uid, amount)


def read_pod(pod: Document) -> UnscheduledPod:
    """Reads an unscheduled pod. It is a `WaitingPod` if Kubernetes still tries to generate a claim for it."""
    unscheduled, metadata, spec = read_unscheduled_pod(pod), pod["metadata"], pod["spec"]
    if metadata.get("deletionTimestamp"):
        return unscheduled
    templates = {
        entry["name"]: name for entry in spec.get("resourceClaims") or () if (name := entry.get("resourceClaimTemplateName"))
    }
    common: dict[str, Any] = {
        "uid": unscheduled.uid,
        "was_gated": unscheduled.was_gated,
        "claims": unscheduled.claims,
        "unresolved": unscheduled.unresolved,
        "member": read_member(pod),
        "templates": tuple(sorted(templates.values())),
    }
    if not unscheduled.unresolved:
        return PendingPod(**common)
    lacking = tuple(sorted(templates.get(entry, "") for entry in unscheduled.unresolved))
    return WaitingPod(
        **common,
        name=metadata["name"],
        version=version_of(pod),
        rank=(-spec.get("priority", 0), metadata.get("creationTimestamp", ""), metadata["name"]),
        need=Need(lacking, unscheduled.was_gated, group_name(pod)),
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

    def front(self, room: Room, gangs: Gangs) -> Iterator[WaitingPod]:
        """Returns the pods that can get a turn. A pod's claims are stored a moment before its status names them."""
        amount = room.amount_of(self.pods[0].need)
        if amount is None or not room.fits(amount):
            return iter(())
        ready = (pod for pod in self.pods if not (gangs.find_rival(pod.workload, pod.uid, amount) or room.has_claims(pod)))
        return islice(ready, self.width)

    def note_progress(self) -> None:
        self.is_stalled = False
        self.width = min(2 * self.width, _MOST_TURNS)

    def advance(self, fitting: Sequence[WaitingPod], room: Room) -> list[WaitingPod]:
        now_s = room.now_s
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
