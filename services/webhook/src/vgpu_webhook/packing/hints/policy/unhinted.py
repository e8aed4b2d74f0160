"""The waiting pods without a hint, and the room that hints must leave for them. Pure.

The scheduler counts a nominated pod against its node while it tries other pods of the same priority, and does not prefer the
older one. So a hint can block an older pod, or make it preempt. This does not predict where a pod will go: it assumes that it
needs each node that its selectors, its tolerations and the node's size permit.

Source: addGENominatedPods in kubernetes pkg/scheduler/framework/runtime/framework.go
"""

from bisect import bisect_left, insort
from collections.abc import Iterable
from dataclasses import dataclass, field
from enum import Enum, auto
from itertools import islice

from vgpu_kube.scheduling.capacity import ZERO, Amounts
from vgpu_kube.scheduling.nodes import obstacle
from vgpu_webhook.admission import Document
from vgpu_webhook.packing.hints.policy.inventory import Key
from vgpu_webhook.packing.hints.policy.pods import Waiting
from vgpu_webhook.packing.hints.policy.rooms import Arrival, NodeCapacity

_MAX_GROUPS = 128  # Each hint is checked against each group.


class State(Enum):
    """How a waiting pod competes with hints.

    The scheduler will try a `QUEUED` pod without any further event, but not a `HELD` one. A `RANKING` pod is queued and has
    alternatives. Any hint on its nodes can change which one it gets.
    """

    HELD = auto()
    QUEUED = auto()
    RANKING = auto()


@dataclass(slots=True, kw_only=True)
class _Group:
    """Pods with the same needs. `is_cramped`: they need protection from the hints of older pods too."""

    requests: Amounts
    waiting: Waiting
    state: State
    is_cramped: bool = False
    arrivals: list[Arrival] = field(default_factory=list)
    usable: dict[str, tuple[Document, bool]] = field(default_factory=dict)  # by node name, for that version of the node

    def could_use(self, room: NodeCapacity) -> bool:
        """Whether these pods could ever run on the node.

        Running pods are ignored, because they can exit or be preempted at any time. DRA may serve a resource that the node lacks.
        """
        known = self.usable.get(room.name)
        if known is None or known[0] is not room.node:
            fits = all(amount <= (room.allocatable.get(name) or amount) for name, amount in self.requests.items())
            known = self.usable[room.name] = room.node, fits and obstacle(self.waiting.placement, room.node) is None
        return known[1]


class Unhinted:
    """Protects each pod from the hints of younger pods, and from all hints if no empty node is left for it."""

    def __init__(self) -> None:
        self._groups: dict[str, _Group] = {}
        self._pods: dict[Key, tuple[str, Arrival]] = {}

    def add(self, key: Key, requests: Amounts, waiting: Waiting, arrival: Arrival, state: State) -> None:
        needs = repr((requests, waiting.placement["spec"], waiting.has_devices, waiting.counts_pods, state.name))
        if self._pods.get(key) != (needs, arrival):
            self.discard(key)
            group = self._groups.setdefault(needs, _Group(requests=requests, waiting=waiting, state=state))
            insort(group.arrivals, arrival)
            self._pods[key] = needs, arrival

    def discard(self, key: Key) -> None:
        if key in self._pods:
            needs, arrival = self._pods.pop(key)
            self._groups[needs].arrivals.remove(arrival)
            if not self._groups[needs].arrivals:
                del self._groups[needs]

    def allows(self, room: NodeCapacity) -> bool:
        """Whether the hints that `room` includes harm none of these pods."""
        if len(self._groups) > _MAX_GROUPS:
            return False
        left = dict(room.free)
        for group in self._groups.values():
            count = len(group.arrivals) if group.is_cramped else bisect_left(group.arrivals, room.last_hinted)
            if not (count and group.could_use(room)):
                continue
            # A nominated pod holds no device, so it competes for one only with a pod that is scheduled after it.
            if group.waiting.counts_pods or (group.is_cramped and group.waiting.has_devices):
                return False
            left = {name: amount - count * group.requests.get(name, ZERO) for name, amount in left.items()}
        return all(amount >= min(room.free[name], ZERO) for name, amount in left.items())

    def note_rooms(self, rooms: Iterable[NodeCapacity]) -> None:
        """Finds the queued pods for which too few empty nodes are left. Until `reset`, this only adds to them.

        Otherwise a hint could move back and forth between the last empty nodes of two pods.
        """
        queued = [group for group in self._groups.values() if group.state is not State.HELD]
        if not queued or len(self._groups) > _MAX_GROUPS:
            return
        empty, needed = [room for room in rooms if not room.uses], sum(len(group.arrivals) for group in queued)
        for group in (group for group in queued if not group.is_cramped):
            usable = (room for room in empty if group.could_use(room) and room.has_room(group.requests))
            group.is_cramped = group.state is State.RANKING or len(list(islice(usable, needed))) < needed

    def reset(self) -> None:
        for group in self._groups.values():
            group.is_cramped = False
