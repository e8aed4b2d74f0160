"""The states of one pod's attempt to get its room, with all their transitions and timers. It knows no cluster objects.

    SETTLING -> DRAINING -> CLOSING -> BINDING -> (the pod is bound, and the planner forgets it)
                   ^                      |
                   +------ PAUSING <------+

Only SETTLING deletes pods, and no state leads back to it. So an attempt deletes victims once, and their replacements cannot
cause a loop of deletions. docs/dev/preemption.md has the timeline.
"""

import math
from dataclasses import dataclass
from enum import Enum, auto

from vgpu_controller.preemption.policy.victims import Plan
from vgpu_kube.scheduling.devices import DeviceId

SETTLE_S = 0.3
"""The scheduler reads a hold from a cache. Until then, it can still place a pod in the room, so the plan may still change."""
_LOST_S = 2.0  # The watches of pods and claims are not in step, so a room can seem taken for a moment.
_BIND_S = 25.0  # The scheduler's backoff is up to 10 s, and a pod can need two tries.
# The scheduler tries a pod before those of lower priority only if its backoff has expired. A busy scheduler begins that backoff
# late, so the wait doubles after each failed attempt.
_FIRST_QUIET_S, _LAST_QUIET_S = 15.0, 60.0
_RECONNECT_S = 35.0  # After an outage of the API server, the scheduler's watches retry at intervals of up to a minute.
_FIRST_PAUSE_S = 5.0  # The pause doubles after each failed hand-over, so that other pods can use the node.
_MAX_HANDOVERS = 3  # A pod that the scheduler rejects for an unknown reason must not keep idle GPUs.


class State(Enum):
    SETTLING = auto()
    """The hold is being written. The victims are deleted once the scheduler has seen it."""
    DRAINING = auto()
    """The victims exit, or the room is free and waits for its hand-over."""
    CLOSING = auto()
    """The node is tainted for the hand-over. The rules stay until the scheduler has seen that."""
    BINDING = auto()
    """The rules are deleted, and the scheduler can bind the pod."""
    PAUSING = auto()
    """The scheduler has not bound the pod. The rules are back, and the node is open."""
    LOST = auto()
    """Final: another pod has taken the room, or a victim does not exit."""
    UNBOUND = auto()
    """Final: the scheduler has left the pod unbound in each hand-over."""
    ABANDONED = auto()
    """Final: the hold cannot be kept, or is no longer needed. That is no failure of the pod."""


class Room(Enum):
    """What the latest plan says of the room that is held."""

    OCCUPIED = auto()
    """Victims must be deleted."""
    EMPTYING = auto()
    """Pods that must go are terminating."""
    FREE = auto()
    DELAYED = auto()
    """It is unavailable, but may soon return: a claim is still allocated, or a process has outlived its pod."""
    ALLOCATED = auto()
    """The scheduler has given the pod its GPUs, and is binding it."""
    GONE = auto()


@dataclass(frozen=True, slots=True, kw_only=True)
class Facts:
    """What the transitions depend on.

    `has_rules`: the cluster has DeviceTaintRules. `is_admitted`: the node is tainted, and the pod has the toleration.
    `may_taint`: a taint may keep its room while its victims exit. `may_hand_over`: the node may be tainted for its hand-over.
    """

    room: Room
    has_rules: bool
    is_admitted: bool
    may_taint: bool
    may_hand_over: bool


@dataclass(slots=True, kw_only=True)
class Attempt:
    """A pod's hold on one node. Only its methods change it.

    `neighbors` are the UIDs of the pods that ran or had a hold there when it began.

    `plan` is the latest plan, and `deleted` the one whose victims were deleted. `has_rival`: a pod of lower priority tolerates
    the node's taint, so only the order of the scheduler's queue can decide the hand-over.
    """

    uid: str
    priority: int
    node: str
    neighbors: frozenset[str]
    joined_s: float
    failures: int = 0  # of the pod's earlier attempts
    state: State = State.SETTLING
    devices: frozenset[DeviceId] = frozenset()
    plan: Plan | None = None
    deleted: Plan | None = None
    needs_node: bool = False
    has_rival: bool = False
    handovers: int = 0
    entered_s: float = -math.inf  # when it entered its state
    written_s: float = -math.inf  # when its hold last changed
    admitted_s: float = math.inf  # when it first had the toleration for the node's taint
    room_s: float = -math.inf  # when it last had its room
    blocked_s: float = -math.inf  # when the scheduler last could not have allocated its GPUs
    outage_s: float = -math.inf  # when the API server was last unavailable

    def __post_init__(self) -> None:
        self.entered_s = self.room_s = self.joined_s

    @property
    def is_over(self) -> bool:
        return self.state in (State.LOST, State.UNBOUND, State.ABANDONED)

    @property
    def is_handing_over(self) -> bool:
        return self.state in (State.CLOSING, State.BINDING)

    def is_settled(self, now_s: float) -> bool:
        """Returns whether the scheduler has had the time to see the hold."""
        return now_s >= self.written_s + SETTLE_S

    def advance(self, facts: Facts, now_s: float) -> None:
        """Makes the transition that the facts call for, if any."""
        if facts.room in (Room.EMPTYING, Room.FREE) or (facts.room is Room.OCCUPIED and self.state is State.SETTLING):
            self.room_s = now_s
            self._enter(self._state_with_room(facts, now_s), now_s)
        else:
            self._enter(self._state_without_room(facts.room, now_s), now_s)

    def note_adopted(self, devices: frozenset[DeviceId], now_s: float) -> None:
        """Records the devices that the last planner held. An outage of the API server may have caused the restart."""
        self.devices = devices
        self.written_s = self.outage_s = now_s

    def note_plan(self, plan: Plan) -> None:
        """Records the latest plan. Once a plan has needed the whole node, the attempt keeps needing it."""
        self.plan = plan
        self.devices = frozenset(plan.gpu_devices)
        self.needs_node |= plan.needs_node or plan.lacks_resources

    def note_written(self, now_s: float) -> None:
        """Records that a write has changed its hold."""
        self.written_s = now_s

    def note_admitted(self, now_s: float) -> None:
        """Records that the pod has the toleration for the node's taint. Only the first time counts."""
        self.admitted_s = min(self.admitted_s, now_s)

    def note_blocked(self, now_s: float) -> None:
        """Records that the scheduler could not allocate its GPUs now."""
        self.blocked_s = now_s

    def note_outage(self, now_s: float) -> None:
        """Records that the API server is unavailable."""
        self.outage_s = now_s

    def note_rival(self, *, has_rival: bool) -> None:
        """Records whether a pod of lower priority could take the GPUs in the hand-over."""
        self.has_rival = has_rival

    def note_deleted(self, now_s: float) -> None:
        """Records that the victims of the latest plan were deleted."""
        self.deleted = self.plan
        self._enter(State.DRAINING, now_s)

    def _enter(self, state: State, now_s: float) -> None:
        if state is self.state:
            return
        if state is State.PAUSING:
            self.handovers += 1
        self.state = state
        self.entered_s = now_s

    def _state_without_room(self, room: Room, now_s: float) -> State:
        patience_s = _BIND_S if room in (Room.DELAYED, Room.ALLOCATED) else _LOST_S
        if now_s <= max(self.room_s, self.outage_s) + patience_s:
            return self.state
        return State.ABANDONED if room is Room.ALLOCATED else State.LOST

    def _state_with_room(self, facts: Facts, now_s: float) -> State:
        if facts.room is Room.FREE and facts.may_hand_over and self.state is not State.PAUSING:
            return self._state_of_handover(facts, now_s)
        if not (facts.has_rules or facts.is_admitted or facts.may_taint):
            return State.ABANDONED
        if self.state is State.SETTLING and (facts.room is Room.OCCUPIED or not self.is_settled(now_s)):
            return State.ABANDONED if now_s > self.entered_s + _BIND_S else State.SETTLING
        if self.state is State.PAUSING and now_s < self.entered_s + _FIRST_PAUSE_S * 2 ** (self.handovers - 1):
            return State.PAUSING
        return State.DRAINING

    def _state_of_handover(self, facts: Facts, now_s: float) -> State:
        if not self.is_handing_over:
            return State.CLOSING
        if self.state is State.CLOSING:
            wait_s = min(_FIRST_QUIET_S * 2**self.failures, _LAST_QUIET_S) if self.has_rival else SETTLE_S
            return State.BINDING if facts.is_admitted and now_s >= self.written_s + wait_s else State.CLOSING
        if now_s <= max(self.entered_s, self.outage_s + _RECONNECT_S) + _BIND_S:
            return State.BINDING
        return State.PAUSING if facts.has_rules and self.handovers + 1 < _MAX_HANDOVERS else State.UNBOUND
