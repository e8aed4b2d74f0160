"""Decides the next steps of all preemptions: to hold GPUs, to delete victims, to hand the GPUs over, and to release the hold.

Each round plans for the waiting pods in order of priority, and each plan counts those before it as done. A pod without a hold
gets a search of all nodes, which may begin an attempt. A pod with an attempt is planned again on its node only. `attempts` turns
that plan into a state, and `held_nodes` the state into rules and a taint.

The holds are read from the cluster, so a new planner continues the work of the last. docs/dev/preemption.md says what it loses.

Only our own preemption holds a GPU. If kube-scheduler preempts for a pod's CPU or memory, another pod can take the GPU meanwhile,
and the pod preempts again.
"""

import math
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field

from vgpu_controller.preemption.policy import choice
from vgpu_controller.preemption.policy.choice import NoPreemption
from vgpu_controller.preemption.policy.demands import Demand, demand_of
from vgpu_controller.preemption.policy.holding.attempts import Attempt, Facts, Room, State
from vgpu_controller.preemption.policy.holding.held_nodes import HeldNodes, HoldRules
from vgpu_controller.preemption.policy.holding.steps import Explain, Preempt, Step
from vgpu_controller.preemption.policy.inventory import Inventory
from vgpu_controller.preemption.policy.objects import Pod
from vgpu_controller.preemption.policy.room import GpuRoom
from vgpu_controller.preemption.policy.victims import Plan, Situation
from vgpu_kube.scheduling.devices import DeviceId
from vgpu_state import driver

_FIRST_RETRY_S, _LAST_RETRY_S = 1.0, 30.0  # A pod without a chance is planned at doubling intervals.
_FIRST_BACKOFF_S = 5  # It doubles with each failed attempt and has no limit, so the deletions for one pod become ever rarer.
_RESUME_S = 60.0  # Victims that outlast the node's taint get a new one this long before the end of their grace period.
_REPEAT_S = 1800.0  # Events expire after an hour.
_MAX_DECLINED = 20  # in one round, so that pods without a chance do not delay the holds
_HELD_FOR_OTHERS = "the room that it fits in is held for a pod of higher priority"
_CAUSES = {
    State.LOST: "the room did not become free, or another pod took it",
    State.UNBOUND: "the scheduler did not bind it to the free room",
}


@dataclass(slots=True, kw_only=True)
class _Progress:
    """What is remembered of a waiting pod."""

    attempt: Attempt | None = None
    awaited_node: str = ""  # where it awaits terminating pods without a hold
    has_outlasted_taint: bool = False  # its victims need longer than a node may be tainted
    failures: int = 0
    failed_plans: list[Plan] = field(default_factory=list)
    backoff_until_s: float = 0.0  # until when a failure keeps it from a new attempt
    retry_at_s: float = 0.0  # when it is planned again, unless the scheduler's message changes before
    retry_interval_s: float = _FIRST_RETRY_S
    awaits_hold: bool = False
    message: str = ""
    reason: str = ""  # of its last Event
    explained_s: float = -math.inf


@dataclass(slots=True, kw_only=True)
class _Round:
    """What the pods of one round share. `declined` has the decisions by the shape of a demand, so that replicas get one."""

    situation: Situation
    reserved: dict[str, frozenset[DeviceId]]
    is_current: bool
    declined: dict[str, NoPreemption] = field(default_factory=dict)


class Planner:
    """Plans for the waiting pods of an inventory. `clock` returns the API server's Unix time. Without `rules`, it holds nodes."""

    def __init__(self, inventory: Inventory, clock: Callable[[], float], rules: HoldRules | None = None) -> None:
        self._inventory = inventory
        self._clock = clock
        self._rules = HoldRules() if rules is None else rules
        self._held = HeldNodes(inventory, self._rules, clock)
        self._progress: dict[str, _Progress] = {}
        self._protected: set[str] = set()
        self._has_adopted = False

    def plan_round(self, *, is_current: bool) -> Iterator[Step | None]:
        """Yields the steps for each pod in order of priority, and None between pods. Apply each step before taking the next.

        Unless the inventory `is_current`, it could name the wrong victims. Then no attempt begins, and no pod is deleted.
        """
        if not self._has_adopted:
            self._adopt_holds()
        self._held.count_closed_time()
        self._forget()
        round_ = self._new_round(is_current=is_current)
        for uid in self._queue():
            round_.situation.now_s = self._clock()
            if pod := self._inventory.waiting.get(uid):
                yield from self._plan_pod(pod, round_)
                yield None
        yield from self._held.plan_releases()

    def note_deleted(self, pod: Pod) -> None:
        """Records that the pod's victims were deleted."""
        if attempt := self._progress[pod.uid].attempt:
            attempt.note_deleted(self._clock())

    def note_denied(self, victim: Pod) -> None:
        """Records that the API server does not let us delete this pod."""
        self._protected.add(victim.uid)

    def note_released(self, node: str, taint_since_s: float) -> None:
        """Records that a node's taint was removed."""
        self._held.charge(node, taint_since_s)
        self._wake_pods_behind_holds()

    def plan_retry(self, pod: Pod, decision: NoPreemption) -> Iterator[Explain]:
        """Postpones the pod, and yields the reason unless its owner knows it. That also ends its attempt."""
        progress = self._progress[pod.uid]
        if attempt := progress.attempt:
            self._drop(progress, attempt)
            self._back_off(progress, attempt)
        progress.retry_at_s = self._clock() + progress.retry_interval_s
        progress.retry_interval_s = min(2 * progress.retry_interval_s, _LAST_RETRY_S)
        progress.awaits_hold = decision.awaits_hold
        yield from self._explain(pod, decision.reason)

    def _adopt_holds(self) -> None:
        """Continues the attempts of the last planner. A toleration that appears later is a copy, and begins no attempt."""
        self._has_adopted = True
        ruled = {rule.pod_uid: rule.node for rule in self._rules}
        for pod in self._inventory.waiting.values():
            tainted = (node for node in self._inventory.holds if self._held.is_admitted(pod.uid, node))
            if node := ruled.get(pod.uid) or next(tainted, ""):
                attempt = self._add_attempt(pod, node)
                rules = (rule for rule in self._rules.on(node) if rule.pod_uid == pod.uid and rule.device)
                attempt.note_adopted(frozenset(DeviceId(driver.NAME, node, rule.device) for rule in rules), self._clock())

    def _forget(self) -> None:
        for uid in self._progress.keys() - self._inventory.waiting.keys():
            progress = self._progress.pop(uid)
            if progress.attempt:
                self._drop(progress, progress.attempt)
        self._protected.intersection_update([uid for uid in self._protected if uid in self._inventory.pods])

    def _new_round(self, *, is_current: bool) -> _Round:
        reserved = {attempt.uid: attempt.devices for attempt in self._held}
        failures = {uid: progress.failed_plans for uid, progress in self._progress.items() if progress.failed_plans}
        situation = Situation(
            inventory=self._inventory, now_s=self._clock(), protected=self._protected, reserved=reserved, failures=failures
        )
        return _Round(situation=situation, reserved=reserved, is_current=is_current)

    def _queue(self) -> list[str]:
        """Returns the pods that are due. Of equal priority, those with a hold come first, in the order in which they got it."""
        due, now_s = [], self._clock()
        for pod in self._inventory.waiting.values():
            if pod.priority <= 0 and not self._inventory.has_gpu_pods_below(pod.priority) and pod.uid not in self._progress:
                continue
            progress = self._progress.get(pod.uid) or self._progress.setdefault(pod.uid, _Progress())
            if progress.attempt:
                due.append((-pod.priority, progress.attempt.joined_s, pod.created, pod.uid))
            elif progress.backoff_until_s <= now_s and (progress.retry_at_s <= now_s or progress.message != pod.message):
                due.append((-pod.priority, math.inf, pod.created, pod.uid))
        return [entry[-1] for entry in sorted(due)]

    def _plan_pod(self, pod: Pod, round_: _Round) -> Iterator[Step]:
        progress = self._progress[pod.uid]
        if attempt := progress.attempt:
            yield from self._continue(pod, attempt, self._plan_held(pod, attempt, round_.situation), round_)
            return
        if not round_.is_current or len(round_.declined) >= _MAX_DECLINED:
            return
        progress.message = pod.message
        is_rejected = pod.is_unschedulable and not pod.node
        if is_rejected and (demand := demand_of(pod, self._inventory)):
            yield from self._begin(demand, round_)
            return
        progress.retry_at_s = self._clock() + _FIRST_RETRY_S
        if is_rejected:
            yield from self._held.plan_admission(pod)

    def _begin(self, demand: Demand, round_: _Round) -> Iterator[Step]:
        """Plans for a pod without a hold, and begins an attempt if the plan needs one."""
        pod, shape, progress = demand.pod, demand.shape, self._progress[demand.pod.uid]
        plan = round_.declined.get(shape) or self._choose(demand, round_.situation)
        if isinstance(plan, NoPreemption):
            round_.declined[shape] = plan
            yield from self.plan_retry(pod, plan)
            return
        if plan.awaited and not demand.may_preempt:  # It has no right to a room that is not free yet.
            return
        progress.awaited_node = "" if plan.victims else plan.node
        if plan.victims:
            progress.has_outlasted_taint = False
        if self._needs_hold(plan):
            yield from self._continue(pod, self._add_attempt(pod, plan.node), plan, round_)
            return
        round_.situation.plans.append(plan)
        if plan.awaited:
            yield from self._explain(pod, choice.AWAITING)
        elif self._held.blocking(plan.node, plan.gpu_devices):
            yield from self._explain(pod, _HELD_FOR_OTHERS)

    def _choose(self, demand: Demand, situation: Situation) -> Plan | NoPreemption:
        """Returns the pod's last plan without victims if it still holds, which saves a search of all nodes in each round."""
        node = self._inventory.nodes.get(self._progress[demand.pod.uid].awaited_node)
        if node and (awaiting := choice.plan_waiting(demand, node, situation)):
            return awaiting

        def may_taint(name: str) -> bool:
            return self._held.may_taint(name, demand.pod.priority)

        if self._rules.is_usable:
            plan = choice.choose(demand, situation, lambda _name: True)
            if isinstance(plan, NoPreemption) or not (plan.victims and self._requires_taint(plan)) or may_taint(plan.node):
                return plan
        return choice.choose(demand, situation, may_taint)

    def _needs_hold(self, plan: Plan) -> bool:
        """Returns whether the pod preempts, or needs a hand-over. As in kube-scheduler, a terminating pod is a victim too."""
        priority = plan.demand.pod.priority
        if plan.victims:
            return True
        if plan.awaited:
            is_preempting = any(pod.priority < priority and pod.has_claims for pod in plan.awaited)
            return is_preempting and (self._rules.is_usable or self._may_taint(plan))
        blocking = self._held.blocking(plan.node, plan.gpu_devices)
        return plan.has_gpus and bool(blocking) and all(attempt.priority <= priority for attempt in blocking)

    def _add_attempt(self, pod: Pod, node: str) -> Attempt:
        progress = self._progress.setdefault(pod.uid, _Progress())
        progress.attempt = Attempt(
            uid=pod.uid,
            priority=pod.priority,
            node=node,
            neighbors=frozenset(other.uid for other in self._gpu_pods_on(node)),
            joined_s=self._clock(),
            failures=progress.failures,
            needs_node=bool(progress.failures),  # Rules may not have been enough.
        )
        self._held.add(progress.attempt)
        return progress.attempt

    def _plan_held(self, pod: Pod, attempt: Attempt, situation: Situation) -> Plan | None:
        """Returns the pod's plan on the node of its attempt, if it has one that needs no second deletion."""
        node = self._inventory.nodes.get(attempt.node)
        if node is None or pod.node not in ("", attempt.node) or not (demand := demand_of(pod, self._inventory)):
            return None
        plan = choice.plan_on(demand, node, situation)
        return None if plan and plan.victims and attempt.state is not State.SETTLING else plan

    def _continue(self, pod: Pod, attempt: Attempt, plan: Plan | None, round_: _Round) -> Iterator[Step]:
        """Advances the attempt, and yields the writes that its new state needs."""
        self._note_plan(attempt, plan, round_)
        may_taint = self._held.is_sheltered(attempt) or (plan is not None and self._may_taint(plan))
        facts = Facts(
            room=self._room(pod, attempt, plan),
            has_rules=self._rules.is_usable,
            is_admitted=self._held.is_admitted(pod.uid, attempt.node),
            may_taint=may_taint,
            may_hand_over=self._held.may_hand_over(attempt),
        )
        attempt.advance(facts, self._clock())
        if attempt.is_over:
            yield from self._end(pod, attempt)
            return
        if plan is None:
            return
        yield from self._held.plan_hold(pod, attempt, may_taint=may_taint)
        if plan.victims and round_.is_current and self._is_room_safe(attempt, plan):
            yield Preempt(pod, plan.node, plan.victims)

    def _note_plan(self, attempt: Attempt, plan: Plan | None, round_: _Round) -> None:
        if not round_.is_current:
            attempt.note_outage(self._clock())
        if self._held.has_used_up_taint(attempt):
            self._progress[attempt.uid].has_outlasted_taint = True
        if plan is None:
            return
        round_.situation.plans.append(plan)
        attempt.note_plan(plan)
        round_.reserved[attempt.uid] = attempt.devices
        if not plan.has_gpus or self._held.is_held(attempt):
            attempt.note_blocked(self._clock())

    def _room(self, pod: Pod, attempt: Attempt, plan: Plan | None) -> Room:
        if plan is None and self._inventory.has_allocation(pod):
            return Room.ALLOCATED
        if plan is None:
            node = self._inventory.nodes.get(attempt.node)
            devices = self._inventory.devices(node) if node else ()
            return Room.DELAYED if any(device.taints and device.id in attempt.devices for device in devices) else Room.GONE
        if plan.victims:
            return Room.OCCUPIED
        if plan.awaited:
            return Room.EMPTYING
        return Room.FREE if plan.has_gpus else Room.DELAYED

    def _is_room_safe(self, attempt: Attempt, plan: Plan) -> bool:
        """Returns whether the hold keeps the victims' replacements out of the room."""
        if self._requires_taint(plan) and not self._held.is_admitted(attempt.uid, attempt.node):
            return False
        return attempt.is_settled(self._clock())

    def _requires_taint(self, plan: Plan) -> bool:
        """Returns whether the node must be tainted before the plan's victims are deleted.

        It must if there are no rules, or if a victim's replacement could get the GPU in spite of them. It also must if further
        pods have to go, as for their CPU, because the scheduler then retries the pod only if a taint has rejected it.
        """
        if not self._rules.is_usable or plan.lacks_resources:
            return True
        room = GpuRoom(plan.demand, self._inventory.nodes[plan.node], self._inventory, [])
        return plan.needs_node and room.escapes_hold(frozenset(victim.uid for victim in plan.victims))

    def _may_taint(self, plan: Plan) -> bool:
        """Returns whether the node may be tainted while the plan's victims exit."""
        pod, soon_s = plan.demand.pod, self._clock() + _RESUME_S
        ends_soon = any(awaited.deadline_s and awaited.deadline_s < soon_s for awaited in plan.awaited)
        if self._progress[pod.uid].has_outlasted_taint and not ends_soon:
            return False
        return self._held.may_taint(plan.node, pod.priority)

    def _end(self, pod: Pod, attempt: Attempt) -> Iterator[Explain]:
        progress = self._progress[pod.uid]
        self._drop(progress, attempt)
        is_lost = attempt.state is State.LOST and attempt.deleted is not None and not self._is_displaced(attempt)
        if is_lost or attempt.state is State.UNBOUND:
            delay_s = self._back_off(progress, attempt)
            yield from self._explain(
                pod, f"attempt {progress.failures} failed: {_CAUSES[attempt.state]}. It retries in {delay_s} s"
            )

    def _is_displaced(self, attempt: Attempt) -> bool:
        """Returns whether only pods that may have the room have come to the node. Then the attempt does not count as failed."""
        newcomers = [pod for pod in self._gpu_pods_on(attempt.node) if pod.uid not in attempt.neighbors]
        # Two waiting pods of one priority could otherwise excuse each other for ever.
        has_rightful = any(
            pod.priority > attempt.priority or (pod.priority == attempt.priority and not pod.is_waiting) for pod in newcomers
        )
        return has_rightful and all(pod.priority >= attempt.priority or pod.is_waiting for pod in newcomers)

    def _gpu_pods_on(self, name: str) -> list[Pod]:
        """Returns the pods that have GPUs or a hold on the node."""
        node, waiting = self._inventory.nodes.get(name), self._inventory.waiting
        holding = [waiting[attempt.uid] for attempt in self._held.on(name) if attempt.uid in waiting]
        return [*(pod for pod in (node.pods.values() if node else ()) if pod.has_claims), *holding]

    def _drop(self, progress: _Progress, attempt: Attempt) -> None:
        progress.attempt = None
        self._held.remove(attempt)
        self._wake_pods_behind_holds()

    def _back_off(self, progress: _Progress, attempt: Attempt) -> int:
        """Counts a failed attempt, and returns the seconds until the next."""
        delay_s: int = _FIRST_BACKOFF_S * 2**progress.failures
        progress.failures += 1
        progress.backoff_until_s = self._clock() + delay_s
        if attempt.deleted:
            progress.failed_plans.append(attempt.deleted)
        return delay_s

    def _wake_pods_behind_holds(self) -> None:
        for progress in self._progress.values():
            if progress.awaits_hold:
                progress.retry_at_s, progress.retry_interval_s = 0.0, _FIRST_RETRY_S

    def _explain(self, pod: Pod, reason: str) -> Iterator[Explain]:
        progress = self._progress[pod.uid]
        if reason and (reason != progress.reason or self._clock() > progress.explained_s + _REPEAT_S):
            progress.reason, progress.explained_s = reason, self._clock()
            yield Explain(pod, reason)
