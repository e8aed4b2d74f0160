"""Decides which hints to write and to withdraw, in short steps. Pure.

A hint counts against its node from the moment it is planned. Whenever that node changes, its hints are validated again.
A hint is written only when all waiting pods are planned, and it harms none of those without one.
"""

import heapq
import json
from collections import defaultdict, deque
from collections.abc import Callable
from dataclasses import dataclass
from itertools import count
from typing import NamedTuple

from vgpu_kube.scheduling.claims import Claim, read_allocations
from vgpu_state.errors import MalformedInput
from vgpu_webhook.admission import Document
from vgpu_webhook.packing.hints.policy.inventory import Inventory, Key
from vgpu_webhook.packing.hints.policy.pods import Pod, Waiting
from vgpu_webhook.packing.hints.policy.rooms import Arrival, DeviceDemand, NodeCapacity, has_alternatives
from vgpu_webhook.packing.hints.policy.unhinted import State, Unhinted

_MAX_DEMANDS, _DEMANDS_S = 32, 60.0  # a demand grows with each node that it searches
# One miss is normal: the scheduler was already working on the pod. More suggest a rule that we do not see.
_MAX_MISSES, _SUSPENSION_S = 2, 60.0
# Pods that found no node are planned again after a pause. It grows with their number, which bounds the CPU time.
_RETRY_S, _RETRY_PER_POD_S = 1.0, 0.05


class HintWrite(NamedTuple):
    """Sets the nominated node of this version of a pod. An empty `node` withdraws the hint."""

    pod: Key
    version: str
    node: str


@dataclass(slots=True, kw_only=True)
class _Hint:
    node: str
    demand: DeviceDemand
    is_stored: bool = False


class _Queue:
    """A priority queue of pods. Withdrawals come first, and the others follow in the scheduler's order."""

    def __init__(self) -> None:
        self._heap: list[tuple[bool, int, Arrival, Key]] = []
        self._queued: set[tuple[bool, Key]] = set()

    def __bool__(self) -> bool:
        return bool(self._heap)

    def push(self, key: Key, priority: int, arrival: Arrival, *, is_withdrawal: bool) -> None:
        if (not is_withdrawal, key) not in self._queued:
            self._queued.add((not is_withdrawal, key))
            heapq.heappush(self._heap, (not is_withdrawal, -priority, arrival, key))

    def pop(self) -> Key:
        is_new, _, _, key = heapq.heappop(self._heap)
        self._queued.remove((is_new, key))
        return key


class Planner:
    """Plans the hints of all waiting pods.

    Report changes to the `note_` methods here, of `inventory` and of its `references`. Then call `step` while `has_work`.
    `read_claim` parses the spec of a claim. `on_result` is called with whether the scheduler has followed a hint.
    """

    def __init__(
        self, read_claim: Callable[[Document], Claim], *, on_result: Callable[[bool], None], clock: Callable[[], float]
    ) -> None:
        self.inventory = Inventory()
        self._read_claim, self._on_result, self._clock = read_claim, on_result, clock
        self._claims: dict[Key, Document] = {}
        self._waiting: dict[Key, tuple[Pod, Waiting]] = {}
        self._users: defaultdict[Key, set[Key]] = defaultdict(set)  # the waiting pods that refer to each name
        self._hints: dict[Key, _Hint] = {}
        self._rooms: dict[str, NodeCapacity] = {}
        self._demands: dict[str, DeviceDemand] = {}
        self._demands_end_s = 0.0
        self._misses: dict[str, list[float]] = {}  # when a node's hints were missed, since the last that was followed
        self._undecided, self._unwritten = _Queue(), _Queue()
        self._withdrawals: deque[Key] = deque()  # of the pods that can have no hint; these wait for no planning
        self._arrivals: dict[Key, Arrival] = {}
        self._numbers = count()
        self._unhinted = Unhinted()
        self._declined: set[Key] = set()  # the unhinted pods that only lack a node
        self._retry_at_s = 0.0
        self._is_checked = True

    @property
    def has_work(self) -> bool:
        return bool(self._withdrawals or self.has_unplanned or self._unwritten or self._is_retry_due())

    @property
    def has_unplanned(self) -> bool:
        """Whether any hint can still change without further news."""
        return bool(self.inventory.references.changed or self.inventory.changed or self._undecided or not self._is_checked)

    def hint_of(self, key: Key) -> str:
        """Returns the node that is planned for a pod, or ""."""
        return self._hints[key].node if key in self._hints else ""

    def note_pod(self, key: Key, before: Pod | None, now: Pod | None) -> None:
        self.inventory.note_pod(key, before, now)
        if known := self._waiting.pop(key, None):
            self._forget_user(key, known[1])
        if not (now and now.waiting and before and now.uid == before.uid):
            self._arrivals.pop(key, None)
            self._forget_unhinted(key)
        if now and now.waiting:
            self._arrivals.setdefault(key, Arrival(now.waiting.created, next(self._numbers)))
            self._waiting[key] = now, now.waiting
            for name in _referred(now.waiting):
                self._users[key[0], name].add(key)
            self.reconsider(key)
        if key in self._hints:
            self._follow(key, now if now and before and now.uid == before.uid else None)

    def note_claim(self, key: Key, before: Document | None, now: Document | None) -> None:
        self._claims.pop(key, None)
        if now:
            self._claims[key] = now
        if before and now and (before["spec"], before["status"]) == (now["spec"], now["status"]):
            return  # a usage update
        self.inventory.note_claim(key, before, now)
        self._reconsider_users(key)

    def reconsider(self, key: Key) -> None:
        """Queues a pod for a new decision."""
        if key in self._waiting:
            pod, waiting = self._waiting[key]
            self._undecided.push(key, pod.priority, self._arrivals[key], is_withdrawal=waiting.is_hinted and not waiting.claims)

    def step(self) -> HintWrite | None:
        """Does the most urgent piece of work, and returns a write if one is due.

        If the write conflicts, the pod's next change triggers a new decision.
        """
        if self._withdrawals:
            return self._write(self._withdrawals.popleft())
        if self.has_unplanned:
            self.plan()
        elif self._unwritten:
            return self._write(self._unwritten.pop())
        else:
            self._retry_declined()
        return None

    def plan(self) -> None:
        """Does the most urgent piece of planning. It leaves the writes to `step`."""
        if changed := self.inventory.references.changed:
            while changed:
                self._reconsider_users(changed.pop())
        elif self.inventory.changed:
            self._refresh(self.inventory.changed.pop())
        elif self._undecided:
            self._decide(self._undecided.pop())
        else:
            self._check_hints()

    def _reconsider_users(self, key: Key) -> None:
        for pod in self._users.get(key, ()):
            self.reconsider(pod)

    def _decide(self, key: Key) -> None:
        """Plans a pod's hint, and queues its write."""
        if key not in self._waiting:
            return
        pod, waiting = self._waiting[key]
        self._is_checked = False
        if not self._is_the_schedulers(key):
            self._plan(key)
        elif waiting.failure is None:
            self._forget_unhinted(key)
        else:
            self._note_unhinted(key, is_declined=False)
        if waiting.claims:
            self._unwritten.push(key, pod.priority, self._arrivals[key], is_withdrawal=waiting.is_hinted)
        elif waiting.nominated:
            self._withdrawals.append(key)

    def _write(self, key: Key) -> HintWrite | None:
        if key not in self._waiting or self._is_the_schedulers(key):
            return None
        waiting, node = self._waiting[key][1], self.hint_of(key)
        # A write beside the proposed update could nominate the pod before it names its claims, which breaks Cluster Autoscaler.
        return HintWrite(key, waiting.version, node) if node != waiting.nominated and not waiting.is_proposed else None

    def _check_hints(self) -> None:
        """Marks the nodes whose hints now harm a pod without one, so that `_refresh` withdraws them."""
        self._is_checked = True
        if hinted := {hint.node for hint in self._hints.values() if hint.node in self._rooms}:
            self._unhinted.note_rooms(self._rooms.values())
            self.inventory.changed.update(name for name in hinted if not self._unhinted.allows(self._rooms[name]))

    def _is_retry_due(self) -> bool:
        return bool(self._declined) and self._clock() >= self._retry_at_s + _RETRY_PER_POD_S * len(self._declined)

    def _retry_declined(self) -> None:
        """Queues all pods that found no node at once, because each would otherwise have to leave room for all the others."""
        self._unhinted.reset()
        for key in list(self._declined):
            self._forget_unhinted(key)
            self.reconsider(key)

    def _note_unhinted(self, key: Key, *, is_declined: bool) -> None:
        pod, waiting = self._waiting[key]
        claims = {name: self._claims.get((key[0], name)) for name in waiting.all_claims}
        awaited = waiting.claims if self.inventory.references.node_filter(key[0], waiting) else ()
        if not (waiting.is_queued and all(claims[name] for name in awaited)):
            state = State.HELD
        elif any(claim is None or has_alternatives(claim["spec"]) for claim in claims.values()):
            state = State.RANKING
        else:
            state = State.QUEUED
        self._unhinted.add(key, pod.requests, waiting, self._arrivals[key], state)
        if not self._declined:
            self._retry_at_s = self._clock() + _RETRY_S
        (self._declined.add if is_declined else self._declined.discard)(key)

    def _forget_unhinted(self, key: Key) -> None:
        self._unhinted.discard(key)
        self._declined.discard(key)

    def _forget_user(self, key: Key, waiting: Waiting) -> None:
        for referred in ((key[0], name) for name in _referred(waiting)):
            self._users[referred].discard(key)
            if not self._users[referred]:
                del self._users[referred]

    def _follow(self, key: Key, pod: Pod | None) -> None:
        """Drops the hint when the scheduler has decided, and records whether it was followed."""
        hint = self._hints[key]
        if pod and pod.waiting and not (pod.occupied_node or pod.waiting.failure):
            hint.is_stored |= pod.waiting.nominated == hint.node
            return
        self._drop(key)
        if pod and hint.is_stored:
            is_followed = pod.occupied_node == hint.node
            self._on_result(is_followed)
            earlier = self._misses.pop(hint.node, [])
            if not is_followed:
                self._misses[hint.node] = [*earlier, self._clock()][-_MAX_MISSES:]

    def _drop(self, key: Key) -> None:
        self.inventory.changed.add(self._hints.pop(key).node)

    def _refresh(self, name: str) -> None:
        room = self.inventory.room(name)
        self.inventory.release(name)
        self._rooms.pop(name, None)
        self._is_checked = False
        hinted = [key for key, hint in self._hints.items() if hint.node == name]
        hinted.sort(key=lambda key: (not self._is_binding(key), -self._waiting[key][0].priority, self._arrivals[key]))
        for key in hinted:
            if room and (after := self._room_after(room, key)):
                room = after
            else:
                del self._hints[key]
                self.reconsider(key)
        if room and room.gpus:
            self._rooms[name] = room

    def _room_after(self, room: NodeCapacity, key: Key) -> NodeCapacity | None:
        """Returns what the pod's hint leaves free on the node. None if the hint is no longer valid."""
        pod, waiting = self._waiting[key]
        if self._is_binding(key):
            return room.after(pod.requests)
        is_valid = waiting.claims and not self._is_suspended(room.name) and room.admits(pod.requests, waiting.placement)
        has_volumes = self.inventory.references.node_filter(key[0], waiting)
        uses = self._hints[key].demand.allocate(room) if is_valid and has_volumes and has_volumes(room.node) else None
        after = None if uses is None else room.with_hint(pod.requests, uses, self._arrivals[key])
        return after if after and self._unhinted.allows(after) else None

    def _is_suspended(self, name: str) -> bool:
        return len(self._misses.get(name, ())) == _MAX_MISSES

    def _is_binding(self, key: Key) -> bool:
        pod, waiting = self._waiting[key]
        claims = (self._claims.get((key[0], name)) for name in waiting.claims)
        return any(user["uid"] == pod.uid for claim in claims if claim for user in claim["status"]["reservedFor"])

    def _is_the_schedulers(self, key: Key) -> bool:
        """Whether the scheduler, or any other client, has chosen the pod's node."""
        pod, waiting = self._waiting[key]
        if waiting.nominated and not waiting.is_hinted:
            return True
        has_victims = self.inventory.has_pods_below(waiting.nominated, pod.priority)
        return self._is_binding(key) or waiting.is_preempting(has_victims=has_victims)

    def _plan(self, key: Key) -> None:
        """Gives the pod a hint, or else counts it among the unhinted."""
        (pod, waiting), arrival = self._waiting[key], self._arrivals[key]
        has_volumes = self.inventory.references.node_filter(key[0], waiting)
        demand = self._demand(key) if has_volumes else None
        if key in self._hints and demand is None:
            self._drop(key)
        if key not in self._hints and demand and has_volumes:
            self._misses = {name: times for name, times in self._misses.items() if self._clock() < times[-1] + _SUSPENSION_S}
            self._unhinted.discard(key)

            def is_allowed(room: NodeCapacity) -> bool:
                is_usable = not self._is_suspended(room.name) and has_volumes(room.node)
                return is_usable and self._unhinted.allows(room.with_hint(pod.requests, (), arrival))

            if room := demand.choose(self._rooms.values(), pod.requests, waiting.placement, is_allowed):
                self._hints[key] = _Hint(node=room.name, demand=demand, is_stored=room.name == waiting.nominated)
                self._rooms[room.name] = room.with_hint(pod.requests, demand.allocate(room) or (), arrival)
        if key in self._hints:
            self._forget_unhinted(key)
        else:
            self._note_unhinted(key, is_declined=demand is not None)

    def _demand(self, key: Key) -> DeviceDemand | None:
        """Returns what the pod's claims request, or None if it gets no hint.

        Until all its claims exist, a hint would hold a node's CPU for an unknown time.
        """
        names = self._waiting[key][1].claims
        claims = [claim for name in names if (claim := self._claims.get((key[0], name))) and not any(read_allocations(claim))]
        if not names or len(claims) < len(names):
            return None
        text = json.dumps([claim["spec"] for claim in claims])
        if len(self._demands) > _MAX_DEMANDS or self._clock() > self._demands_end_s:
            self._demands, self._demands_end_s = {}, self._clock() + _DEMANDS_S
        if text not in self._demands:
            try:
                self._demands[text] = DeviceDemand([self._read_claim(claim["spec"]) for claim in claims])
            except MalformedInput:
                return None
        return self._demands[text] if self._demands[text].is_supported else None


def _referred(waiting: Waiting) -> set[str]:
    """Returns the names of the objects on which a pod's hint depends. A name of two kinds only costs a further decision."""
    return {*waiting.claims, *waiting.volume_claims, waiting.group} - {""} if waiting.claims else set()
