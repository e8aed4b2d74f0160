"""Decides which rules and which taint a node needs for the attempts on it, and when it may be tainted. It chooses no victims."""

from collections.abc import Callable, Collection, Iterator

from vgpu_controller.preemption.policy.holding.attempts import SETTLE_S, Attempt, State
from vgpu_controller.preemption.policy.holding.closed_time import ClosedTime
from vgpu_controller.preemption.policy.holding.steps import Hold, HoldDevices, Release, ReleaseDevices
from vgpu_controller.preemption.policy.inventory import Inventory
from vgpu_controller.preemption.policy.objects import Pod
from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.scheduling import holds, nodes
from vgpu_kube.scheduling.devices import DeviceId
from vgpu_kube.scheduling.holds import HoldRule

_ALL_DEVICES = ""
_MAX_DEBT_S = 120.0  # With more, a node is not tainted while victims exit.
_MAX_HANDOVER_DEBT_S = _MAX_DEBT_S + holds.MAX_HOLD_S + 60  # A hand-over must be possible after the longest taint.
_BRIEF_S = 2.0  # Pods of higher priority are not changed for a taint that is gone this soon.
_MAX_TOLERATIONS = 10  # A pod that fits nowhere must not get a toleration from every hold.


class HoldRules:
    """The controller's DeviceTaintRules, by node and name. `is_usable`: it can create them, and the scheduler obeys them."""

    def __init__(self, *, is_usable: bool = False) -> None:
        self.is_usable = is_usable
        self.by_node: dict[str, dict[str, HoldRule]] = {}

    def __iter__(self) -> Iterator[HoldRule]:
        return (rule for rules in self.by_node.values() for rule in rules.values())

    def on(self, node: str) -> Collection[HoldRule]:
        return self.by_node.get(node, {}).values()

    def note(self, before: HoldRule | None, now: HoldRule | None) -> None:
        if before:
            del self.by_node[before.node][before.name]
            if not self.by_node[before.node]:
                del self.by_node[before.node]
        if now:
            self.by_node.setdefault(now.node, {})[now.name] = now


class HeldNodes:
    """The attempts on each node. It compares what they need with the cluster, so a failed write is planned again."""

    def __init__(self, inventory: Inventory, rules: HoldRules, clock: Callable[[], float]) -> None:
        self._inventory = inventory
        self._rules = rules
        self._clock = clock
        self._attempts: dict[str, dict[str, Attempt]] = {}  # by node and pod UID
        self._closed = ClosedTime()

    def __iter__(self) -> Iterator[Attempt]:
        return (attempt for attempts in self._attempts.values() for attempt in attempts.values())

    def on(self, node: str) -> Collection[Attempt]:
        return self._attempts.get(node, {}).values()

    def add(self, attempt: Attempt) -> None:
        self._attempts.setdefault(attempt.node, {})[attempt.uid] = attempt

    def remove(self, attempt: Attempt) -> None:
        del self._attempts[attempt.node][attempt.uid]
        if not self._attempts[attempt.node]:
            del self._attempts[attempt.node]

    def count_closed_time(self) -> None:
        """Charges each tainted node's time to the highest priority that needs the taint."""
        self._closed.forget_rested(self._clock())
        for node, taint in self._inventory.holds.items():
            self.charge(node, holds.held_since_s(taint))

    def charge(self, node: str, since_s: float) -> None:
        """Counts the time of the node's taint until now."""
        now_s = self._clock()
        priority = max((attempt.priority for attempt in self.on(node) if self._wants_taint(attempt)), default=None)
        self._closed.charge(node, priority, since_s=max(since_s, now_s - holds.MAX_HOLD_S), now_s=now_s)

    def is_expired(self, node: str) -> bool:
        """Returns whether the node has a taint that is too old, or from the future."""
        taint = self._inventory.holds.get(node)
        return taint is not None and abs(self._clock() - holds.held_since_s(taint)) >= holds.MAX_HOLD_S

    def is_admitted(self, uid: str, node: str) -> bool:
        """Returns whether the node has a valid taint, and the pod's last toleration is for it, even if that is deferred."""
        taint, pod = self._inventory.holds.get(node), self._inventory.waiting.get(uid)
        if taint is None or pod is None or self.is_expired(node):
            return False
        return holds.attempts(pod.document or {})[-1:] == (taint.get("value"),)

    def may_taint(self, node: str, priority: int) -> bool:
        """Returns whether the node may be tainted for a pod while its victims exit."""
        return self._may_admit(node, priority) and self._closed.debt_s(node, priority, self._clock()) <= _MAX_DEBT_S

    def is_sheltered(self, attempt: Attempt) -> bool:
        """Returns whether the attempt's taint is still there, even if a higher pod has replaced it with its own."""
        is_tainted = attempt.node in self._inventory.holds and not self.is_expired(attempt.node)
        return is_tainted and 0 <= self._clock() - attempt.admitted_s < holds.MAX_HOLD_S

    def has_used_up_taint(self, attempt: Attempt) -> bool:
        """Returns whether the attempt has had a taint for as long as one may last, and may get no other now."""
        is_over = self.is_expired(attempt.node) or self._clock() >= attempt.admitted_s + holds.MAX_HOLD_S
        return is_over and not self.may_taint(attempt.node, attempt.priority)

    def may_hand_over(self, attempt: Attempt) -> bool:
        """Returns whether the attempt may begin or continue its hand-over.

        Unequal pods take turns, because the scheduler could put the small one in the room of the large one.
        """
        if self.is_admitted(attempt.uid, attempt.node) and (attempt.is_handing_over or not self._rules.is_usable):
            return True
        peers = (other for other in self.on(attempt.node) if other.is_handing_over and other.priority == attempt.priority)
        if self._rules.is_usable and any(_requests(other) != _requests(attempt) for other in peers):
            return False
        debt_s = self._closed.debt_s(attempt.node, attempt.priority, self._clock())
        return self._may_admit(attempt.node, attempt.priority) and debt_s <= _MAX_HANDOVER_DEBT_S

    def blocking(self, node: str, devices: Collection[DeviceId]) -> list[Attempt]:
        """Returns the attempts whose holds keep other pods from these devices."""
        return [attempt for attempt in self.on(node) if self._has_taint(attempt) or not attempt.devices.isdisjoint(devices)]

    def is_held(self, attempt: Attempt) -> bool:
        """Returns whether a rule covers one of the attempt's devices."""
        names = {_ALL_DEVICES, *(device.device for device in attempt.devices)}
        return any(rule.device in names for rule in self._rules.on(attempt.node))

    def plan_hold(self, pod: Pod, attempt: Attempt, *, may_taint: bool) -> Iterator[Hold | HoldDevices]:
        """Yields what is missing of the attempt's hold. Unless it `may_taint` the node, it does so only for a hand-over."""
        yield from self._plan_taint(pod, attempt, may_taint=may_taint)
        if attempt.state is State.CLOSING and self.is_admitted(pod.uid, attempt.node) and self.is_held(attempt):
            attempt.note_rival(has_rival=self._has_rival(attempt))
        yield from self._plan_rules(pod, attempt)

    def plan_admission(self, pod: Pod) -> Iterator[Hold]:
        """Yields a toleration for a pod without an attempt, if only the taint for a lower priority keeps it off a node."""
        document = pod.document or {}
        if "untolerated taint" not in pod.message or len(holds.tolerations(document)) >= _MAX_TOLERATIONS:
            return
        for node, taint in self._inventory.holds.items():
            priorities = [attempt.priority for attempt in self.on(node) if self._has_taint(attempt)]
            is_lasting = self._clock() > holds.held_since_s(taint) + _BRIEF_S
            if not (priorities and max(priorities) < pod.priority and is_lasting) or _tolerates(pod, taint):
                continue
            tolerations = [*fields.sequence(document, "spec", "tolerations"), {"key": holds.KEY, "operator": "Exists"}]
            tolerant = {"spec": {**document["spec"], "tolerations": tolerations}}
            if nodes.obstacle(tolerant, self._inventory.nodes[node].document) is None:
                yield Hold(pod, node)
                return

    def plan_releases(self) -> Iterator[ReleaseDevices | Release]:
        """Yields the removal of the rules and taints that no attempt needs."""
        for node in list(self._rules.by_node):
            opened = self._open_devices(node)
            wanted = {(attempt.uid, device) for attempt in self.on(node) for device in self._wanted_devices(attempt, opened)}
            if surplus := [rule for rule in self._rules.on(node) if (rule.pod_uid, rule.device) not in wanted]:
                yield ReleaseDevices(node, tuple(sorted(surplus, key=lambda rule: rule.device)))
        for node in list(self._inventory.holds):
            # Rules that a hand-over has removed must be back before the node opens.
            is_needed = any(self._has_taint(attempt) or not attempt.is_settled(self._clock()) for attempt in self.on(node))
            if self.is_expired(node) or not is_needed:
                yield Release(node)

    def _plan_rules(self, pod: Pod, attempt: Attempt) -> Iterator[HoldDevices]:
        """Yields the creation of the rules that the attempt lacks. In a hand-over, the node's taint does their work."""
        wanted = self._wanted_devices(attempt, self._open_devices(attempt.node))
        if attempt.is_handing_over:
            wanted &= {_ALL_DEVICES}
        missing = wanted - {rule.device for rule in self._rules.on(attempt.node) if rule.pod_uid == attempt.uid}
        if missing and self._rules.is_usable:
            yield HoldDevices(pod, attempt.node, tuple(sorted(missing)))
            attempt.note_written(self._clock())  # the caller has applied the step

    def _plan_taint(self, pod: Pod, attempt: Attempt, *, may_taint: bool) -> Iterator[Hold]:
        """Yields the node's taint and the pod's toleration, if the attempt lacks them and may have them.

        A toleration cannot be removed. So if pods of lower priority have one, the taint gets a new value.
        """
        if not self._wants_taint(attempt):
            return
        lacks_resources = attempt.plan is not None and attempt.plan.lacks_resources
        is_deferred = lacks_resources and self._clock() < attempt.blocked_s + SETTLE_S
        node = attempt.node
        admits_lower = any(other.priority < attempt.priority and self.is_admitted(other.uid, node) for other in self.on(node))
        if self.is_admitted(pod.uid, node) and not (admits_lower and attempt.state is State.CLOSING):
            attempt.note_admitted(self._clock())
            if not is_deferred and attempt.is_handing_over and _is_deferred(pod):
                yield Hold(pod, node)
        elif attempt.is_handing_over or (may_taint and self._may_admit(node, attempt.priority)):
            yield Hold(pod, node, is_deferred=is_deferred, replaces=admits_lower or self.is_expired(node))
            attempt.note_written(self._clock())  # the caller has applied the step

    def _has_rival(self, attempt: Attempt) -> bool:
        """Returns whether a waiting pod of lower priority could take the attempt's GPUs in spite of the node's taint."""
        taint, members = self._inventory.holds[attempt.node], self._attempts[attempt.node]
        return any(
            pod.priority < attempt.priority
            and pod.uid not in members
            and (pod.has_claims or any("/" in name for name in pod.requests))
            and _tolerates(pod, taint)
            and nodes.obstacle(pod.document or {}, self._inventory.nodes[attempt.node].document) is None
            for pod in self._inventory.waiting.values()
        )

    def _wants_taint(self, attempt: Attempt) -> bool:
        if attempt.state is State.PAUSING:
            return False
        return attempt.is_handing_over or attempt.needs_node or not self._rules.is_usable

    def _has_taint(self, attempt: Attempt) -> bool:
        return self._wants_taint(attempt) and self.is_admitted(attempt.uid, attempt.node)

    def _may_admit(self, node: str, priority: int) -> bool:
        """Returns whether a toleration for this priority exposes no room that only the taint keeps for a higher one."""
        higher = (attempt for attempt in self.on(node) if attempt.priority > priority)
        return not any(attempt.is_handing_over or not self._rules.is_usable for attempt in higher)

    def _open_devices(self, node: str) -> set[str]:
        """Returns the devices that are being handed over. They must have no rule, not even that of another pod.

        Rules are deleted one by one, so a rival could take the first GPU while the second is still held. Therefore one rule for
        all devices replaces them first.
        """
        covered = {rule.pod_uid for rule in self._rules.on(node) if rule.device == _ALL_DEVICES}
        opened: set[str] = set()
        for attempt in self.on(node):
            if attempt.state is State.BINDING:
                opened.add(_ALL_DEVICES)
            if attempt.state is State.BINDING or (attempt.state is State.CLOSING and attempt.uid in covered):
                opened.update(device.device for device in attempt.devices)
        return opened

    @staticmethod
    def _wanted_devices(attempt: Attempt, opened: set[str]) -> set[str]:
        names = {device.device for device in attempt.devices}
        if attempt.state is State.CLOSING and attempt.has_rival:
            names.add(_ALL_DEVICES)
        return names - opened


def _requests(attempt: Attempt) -> list[Document]:
    return list(attempt.plan.demand.specs.values()) if attempt.plan else []


def _tolerates(pod: Pod, taint: Document) -> bool:
    return not nodes.untolerated([taint], fields.sequence(pod.document or {}, "spec", "tolerations"))


def _is_deferred(pod: Pod) -> bool:
    return holds.tolerations(pod.document or {})[-1].get("effect") == holds.DEFERRED_EFFECT
