"""Decides which hints to write and to withdraw, in short steps. Pure.

A hint counts against its node from the moment it is planned. Whenever that node changes, its hints are validated again.
"""

from __future__ import annotations

import heapq
import json
from collections import defaultdict
from collections.abc import Callable
from dataclasses import dataclass
from itertools import count
from typing import NamedTuple

from vgpu_kube.scheduling.claims import Claim, read_allocations
from vgpu_state.errors import MalformedInput
from vgpu_webhook.admission import Document
from vgpu_webhook.packing.hints.policy.inventory import Inventory, Key
from vgpu_webhook.packing.hints.policy.pods import Pod, Waiting
from vgpu_webhook.packing.hints.policy.rooms import Demand, Room

_MAX_DEMANDS, _DEMANDS_S = 32, 60.0  # a demand grows with each node that it searches
# One miss is normal: the scheduler was already working on the pod. More suggest a rule that we do not see.
_MAX_MISSES, _SUSPENSION_S = 2, 60.0


class Write(NamedTuple):
    """Sets the nominated node of this version of a pod. An empty `node` withdraws the hint."""

    pod: Key
    version: str
    node: str


@dataclass(slots=True, kw_only=True)
class _Hint:
    node: str
    demand: Demand
    is_stored: bool = False


class Planner:
    """Report changes to the `note_` methods here, and those of nodes and slices to `inventory`. Then `step` while it `has_work`.

    `read_claim` parses the spec of a claim. `on_result` learns whether the scheduler has followed a hint.
    """

    def __init__(
        self, read_claim: Callable[[Document], Claim], *, on_result: Callable[[bool], None], clock: Callable[[], float]
    ) -> None:
        self.inventory = Inventory()
        self._read_claim, self._on_result, self._clock = read_claim, on_result, clock
        self._claims: dict[Key, Document] = {}
        self._waiting: dict[Key, tuple[Pod, Waiting]] = {}
        self._users: defaultdict[Key, set[Key]] = defaultdict(set)  # the waiting pods of each claim
        self._hints: dict[Key, _Hint] = {}
        self._rooms: dict[str, Room] = {}
        self._demands: dict[str, Demand] = {}
        self._demands_end_s = 0.0
        self._misses: dict[str, list[float]] = {}  # when a node's hints were missed, since the last that was followed
        self._queue: list[tuple[bool, int, int, Key]] = []
        self._queued: set[tuple[bool, Key]] = set()
        self._arrivals = count()

    @property
    def has_work(self) -> bool:
        return bool(self.inventory.changed or self._queue)

    def note_pod(self, key: Key, before: Pod | None, now: Pod | None) -> None:
        self.inventory.note_pod(key, before, now)
        if self._waiting.pop(key, None) and before and before.waiting:
            self._forget_user(key, before.waiting)
        if now and now.waiting:
            self._waiting[key] = now, now.waiting
            for claim in now.waiting.claims:
                self._users[key[0], claim].add(key)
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
        for pod in self._users.get(key, ()):
            self.reconsider(pod)

    def reconsider(self, key: Key) -> None:
        """Queues a pod. Withdrawals come first, and then the order is the scheduler's."""
        if key in self._waiting:
            pod, waiting = self._waiting[key]
            is_new = not (waiting.is_hinted and not waiting.claims)
            if (is_new, key) not in self._queued:
                self._queued.add((is_new, key))
                heapq.heappush(self._queue, (is_new, -pod.priority, next(self._arrivals), key))

    def step(self) -> Write | None:
        """Updates one node, or else decides on one pod. After a conflict, the pod's next change has it decided again."""
        if self.inventory.changed:
            self._refresh(self.inventory.changed.pop())
            return None
        is_new, _, _, key = heapq.heappop(self._queue)
        self._queued.remove((is_new, key))
        if key not in self._waiting or self._is_the_schedulers(key):
            return None
        waiting, node = self._waiting[key][1], self._plan(key)
        return Write(key, waiting.version, node) if node != waiting.nominated else None

    def _forget_user(self, key: Key, waiting: Waiting) -> None:
        for claim in ((key[0], name) for name in waiting.claims):
            self._users[claim].discard(key)
            if not self._users[claim]:
                del self._users[claim]

    def _follow(self, key: Key, pod: Pod | None) -> None:
        """Ends the hint when the scheduler has decided."""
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
        hinted = [key for key, hint in self._hints.items() if hint.node == name]
        for key in sorted(hinted, key=lambda one: (not self._is_binding(one), -self._waiting[one][0].priority)):
            if room and (after := self._room_after(room, key)):
                room = after
            else:
                del self._hints[key]
                self.reconsider(key)
        if room and room.gpus:
            self._rooms[name] = room

    def _room_after(self, room: Room, key: Key) -> Room | None:
        """What the pod's hint leaves of the node. None if the hint is wrong."""
        pod, waiting = self._waiting[key]
        if self._is_binding(key):
            return room.after(pod.requests)
        is_valid = waiting.claims and not self._is_suspended(room.name) and room.admits(pod.requests, waiting.placement)
        uses = self._hints[key].demand.allocate(room) if is_valid else None
        return None if uses is None else room.after(pod.requests, uses)

    def _is_suspended(self, name: str) -> bool:
        return len(self._misses.get(name, ())) == _MAX_MISSES

    def _is_binding(self, key: Key) -> bool:
        pod, waiting = self._waiting[key]
        claims = (self._claims.get((key[0], name)) for name in waiting.claims)
        return any(user["uid"] == pod.uid for one in claims if one for user in one["status"]["reservedFor"])

    def _is_the_schedulers(self, key: Key) -> bool:
        """Whether the scheduler, or anybody else, has chosen the pod's node."""
        pod, waiting = self._waiting[key]
        if waiting.nominated and not waiting.is_hinted:
            return True
        has_victims = self.inventory.has_pods_below(waiting.nominated, pod.priority)
        return self._is_binding(key) or waiting.is_preempting(has_victims=has_victims)

    def _plan(self, key: Key) -> str:
        """The node for the pod's hint, or ""."""
        (pod, waiting), demand = self._waiting[key], self._demand(key)
        if key in self._hints and demand is None:
            self._drop(key)
        if key not in self._hints and demand is not None:
            self._misses = {name: times for name, times in self._misses.items() if self._clock() < times[-1] + _SUSPENSION_S}
            rooms = (one for one in self._rooms.values() if not self._is_suspended(one.name))
            if room := demand.choose(rooms, pod.requests, waiting.placement):
                self._hints[key] = _Hint(node=room.name, demand=demand, is_stored=room.name == waiting.nominated)
                self._rooms[room.name] = room.after(pod.requests, demand.allocate(room) or ())
        return self._hints[key].node if key in self._hints else ""

    def _demand(self, key: Key) -> Demand | None:
        """None if the pod gets no hint. Until all its claims exist, a hint would hold a node's CPU for an unknown time."""
        names = self._waiting[key][1].claims
        claims = [one for name in names if (one := self._claims.get((key[0], name))) and not any(read_allocations(one))]
        if not names or len(claims) < len(names):
            return None
        text = json.dumps([one["spec"] for one in claims])
        if len(self._demands) > _MAX_DEMANDS or self._clock() > self._demands_end_s:
            self._demands, self._demands_end_s = {}, self._clock() + _DEMANDS_S
        if text not in self._demands:
            try:
                self._demands[text] = Demand([self._read_claim(one["spec"]) for one in claims])
            except MalformedInput:
                return None
        return self._demands[text] if self._demands[text].is_supported else None
