"""Decides the next steps of all preemptions: to hold a node, to delete victims, and to release the node.

The holds and their pods are read from the cluster, so a new planner continues the work of the last. Only timers are lost.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator
from dataclasses import dataclass

from vgpu_controller.preemption.policy import choice, constraints
from vgpu_controller.preemption.policy.choice import NoPreemption
from vgpu_controller.preemption.policy.demands import Demand, read_demand
from vgpu_controller.preemption.policy.inventory import Inventory
from vgpu_controller.preemption.policy.objects import Pod
from vgpu_controller.preemption.policy.victims import NodeSearch, Plan, Situation
from vgpu_kube.scheduling import holds

_SETTLE_S = 0.3  # until the scheduler has seen the taint, and we have seen the pods that it placed before
_BIND_S = 25.0  # for a pod that has its room; the scheduler's backoff is up to 10 s
_LOST_S = 2.0  # for a pod that has lost its room; the watches are not in step
_RESUME_S = 60.0  # a pod that has lost its hold takes a new one this long before the end of its victims' grace period
_FIRST_RETRY_S, _LAST_RETRY_S = 1.0, 30.0
_REPEAT_S = 1800.0  # Events expire after an hour
_MAX_REST_S = 120.0
_MAX_DECLINED = 20  # in one round, so that pods without a chance do not delay the holds
_AWAITING = "it waits for pods that are already terminating"
_EXHAUSTED = f"it was not scheduled after {holds.MAX_ATTEMPTS} attempts; recreate it to retry"


@dataclass(frozen=True, slots=True)
class Hold:
    """Gives the pod a toleration for the node's hold, and takes that hold if there is none.

    A pod that also lacks CPU or memory first gets a toleration that `is_deferred`, and the real one when its GPUs are free. That
    makes the scheduler retry it, and preempt for the rest. The release of a claim only wakes pods that lack nothing else.
    """

    pod: Pod
    node: str
    is_deferred: bool = False


@dataclass(frozen=True, slots=True)
class Preempt:
    """Deletes the victims on the node that is held for the pod."""

    pod: Pod
    node: str
    victims: tuple[Pod, ...]


@dataclass(frozen=True, slots=True)
class Explain:
    """Tells the pod's owner why it preempts no other pod."""

    pod: Pod
    reason: str


@dataclass(frozen=True, slots=True)
class Release:
    """Removes the node's hold."""

    node: str


Step = Hold | Preempt | Explain | Release


@dataclass(slots=True, kw_only=True)
class _Attempt:
    """A pod's time in a hold. It deletes victims once, so that their replacements cannot cause a loop of deletions."""

    number: int
    joined_s: float
    progress_s: float
    occupied_s: float = 0.0  # when its GPUs were last seen in use
    lost_s: float = math.inf  # since when it has had no room
    has_deleted: bool = False
    is_over: bool = False


@dataclass(slots=True, kw_only=True)
class _Progress:
    """What is remembered of a waiting pod. `node` is where it awaits terminating pods without a hold."""

    attempt: _Attempt | None = None
    node: str = ""
    retry_s: float = 0.0
    delay_s: float = _FIRST_RETRY_S
    awaits_hold: bool = False
    rejected_nodes: int = 0
    reason: str = ""
    explained_s: float = -math.inf


class Planner:
    """Plans for the waiting pods of an inventory. `clock` returns the API server's Unix time."""

    def __init__(self, inventory: Inventory, clock: Callable[[], float]) -> None:
        self._inventory, self._clock = inventory, clock
        self._progress: dict[str, _Progress] = {}
        self._protected: set[str] = set()
        self._rested_s: dict[str, float] = {}  # by node, when it will have been open as long as it was held

    def plan_round(self) -> Iterator[Step | None]:
        """Yields the steps for each pod in order of priority, and None between pods. Apply each step before taking the next."""
        inventory, now_s = self._inventory, self._clock()
        self._forget(now_s)
        for node, taint in list(inventory.holds.items()):
            if not -holds.MAX_HOLD_S < now_s - holds.held_since_s(taint) < holds.MAX_HOLD_S:
                yield Release(node)
        situation = Situation(inventory=inventory, now_s=now_s, protected=self._protected)
        members: dict[str, int] = {}  # by node, the highest priority of the pods that need its hold
        declined: dict[str, NoPreemption] = {}
        for uid in self._queue(now_s):
            situation.now_s = self._clock()
            if pod := inventory.waiting.get(uid):
                yield from self._plan_pod(pod, situation, members, declined)
                yield None
        yield from (Release(node) for node in list(inventory.holds) if node not in members)

    def note_deleted(self, pod: Pod) -> None:
        """Records that the pod's victims were deleted."""
        if attempt := self._progress[pod.uid].attempt:
            attempt.has_deleted = True

    def note_denied(self, victim: Pod) -> None:
        """Records that the API server does not let us delete this pod."""
        self._protected.add(victim.uid)

    def note_released(self, node: str, taint_since_s: float) -> None:
        """Records that a hold has ended."""
        self._rested_s[node] = self._rested_at_s(node, taint_since_s)
        for progress in self._progress.values():
            if progress.awaits_hold:
                progress.retry_s, progress.delay_s = 0.0, _FIRST_RETRY_S

    def plan_retry(self, pod: Pod, decision: NoPreemption) -> Iterator[Explain]:
        """Postpones the pod, and yields the reason unless its owner knows it."""
        progress = self._progress[pod.uid]
        progress.retry_s, progress.awaits_hold = self._clock() + progress.delay_s, decision.awaits_hold
        progress.delay_s = min(2 * progress.delay_s, _LAST_RETRY_S)
        yield from self._explain(pod, decision.reason)

    def _forget(self, now_s: float) -> None:
        for uid in self._progress.keys() - self._inventory.waiting.keys():
            del self._progress[uid]
        self._protected.intersection_update([uid for uid in self._protected if uid in self._inventory.pods])
        self._rested_s = {node: rested_s for node, rested_s in self._rested_s.items() if rested_s > now_s}

    def _queue(self, now_s: float) -> list[str]:
        """Returns the pods that are due. Of equal priority, those in a hold come first, in the order in which they joined."""
        due = []
        for pod in self._inventory.waiting.values():
            if pod.priority <= 0 and not self._inventory.has_gpu_pods_below(pod.priority) and pod.uid not in self._progress:
                continue
            progress = self._progress.get(pod.uid) or self._progress.setdefault(pod.uid, _Progress())
            if self._held_node(pod) and progress.attempt:
                due.append((-pod.priority, progress.attempt.joined_s, pod.created, pod.uid))
            elif progress.retry_s <= now_s or progress.rejected_nodes != constraints.count_rejected(pod.document or {}):
                due.append((-pod.priority, math.inf, pod.created, pod.uid))
        return [entry[-1] for entry in sorted(due)]

    def _held_node(self, pod: Pod) -> str:
        """Returns the node whose hold the pod belongs to, or "". It starts the timers of a new attempt."""
        values = holds.attempts(pod.document or {}) if self._inventory.holds else ()
        if not 0 < len(values) <= holds.MAX_ATTEMPTS:
            return ""
        node = next((name for name, taint in self._inventory.holds.items() if taint.get("value") == values[-1]), "")
        progress = self._progress[pod.uid]
        if node and (progress.attempt is None or progress.attempt.number != len(values)):
            progress.attempt = _Attempt(number=len(values), joined_s=self._clock(), progress_s=self._clock())
        return node if progress.attempt and not progress.attempt.is_over else ""

    def _plan_pod(
        self, pod: Pod, situation: Situation, members: dict[str, int], declined: dict[str, NoPreemption]
    ) -> Iterator[Step]:
        progress, document = self._progress[pod.uid], pod.document or {}
        if (node := self._held_node(pod)) and progress.attempt:
            yield from self._continue(pod, node, progress.attempt, situation)
        elif len(declined) < _MAX_DECLINED:
            progress.rejected_nodes = constraints.count_rejected(document)
            is_rejected = document["scheduled"].get("reason") == "Unschedulable" and not pod.node
            if is_rejected and (demand := self._demand_of(pod)):
                yield from self._begin(demand, situation, members, declined)
            else:
                progress.retry_s = self._clock() + _FIRST_RETRY_S
        if node := self._held_node(self._inventory.waiting.get(pod.uid, pod)):
            members.setdefault(node, pod.priority)

    def _demand_of(self, pod: Pod) -> Demand | None:
        """Returns what the pod needs, if it may preempt for that."""
        spec = (pod.document or {})["spec"]
        is_exempt = any(spec.get(field) for field in ("schedulingGates", "schedulingGroup", "workloadRef"))
        if is_exempt or spec.get("preemptionPolicy") == "Never" or spec.get("schedulerName") != "default-scheduler":
            return None
        return None if self._inventory.has_allocation(pod) else read_demand(pod, self._inventory)

    def _begin(
        self, demand: Demand, situation: Situation, members: dict[str, int], declined: dict[str, NoPreemption]
    ) -> Iterator[Step]:
        """Plans for a pod without a hold. Equal pods that preempt none share one decision."""
        pod, shape = demand.pod, demand.shape

        def may_hold(node: str) -> bool:
            return members.get(node, pod.priority) <= pod.priority and self._has_rested(node)

        attempts = len(holds.attempts(demand.document))
        known = NoPreemption(_EXHAUSTED) if attempts >= holds.MAX_ATTEMPTS else declined.get(shape)
        plan = known or self._awaited_plan(demand, situation) or choice.choose(demand, situation, may_hold)
        if isinstance(plan, NoPreemption):
            declined.update({} if known else {shape: plan})
            yield from self.plan_retry(pod, plan)
            return
        situation.plans.append(plan)
        self._progress[pod.uid].node = "" if plan.victims else plan.node
        is_resuming = attempts and plan.awaited and _ends_before(plan, situation.now_s + _RESUME_S)
        if may_hold(plan.node) and (plan.victims or is_resuming or plan.node in self._inventory.holds):
            yield Hold(pod, plan.node, is_deferred=plan.lacks_resources and not plan.has_gpus)
        elif plan.awaited:
            yield from self._explain(pod, _AWAITING)

    def _awaited_plan(self, demand: Demand, situation: Situation) -> Plan | None:
        """Returns the pod's last plan without victims if it still holds. That saves a search of all nodes in each round."""
        node = self._inventory.nodes.get(self._progress[demand.pod.uid].node)
        if node is None or not constraints.allowed_nodes(demand, [node], situation.planned_pods(), self._inventory):
            return None
        return NodeSearch(demand, node, situation).plan_without_victims()

    def _continue(self, pod: Pod, node: str, attempt: _Attempt, situation: Situation) -> Iterator[Step]:
        """Plans for a pod in a hold. Its attempt is over when it has made no progress for too long."""
        now_s, is_lost = situation.now_s, False
        demand = self._demand_of(pod) if pod.node in ("", node) else None
        plan = demand and choice.plan_on(demand, self._inventory.nodes[node], situation)
        if plan and not (plan.victims and attempt.has_deleted):
            situation.plans.append(plan)
            yield from _advance(plan, attempt, now_s)
        else:
            is_lost = not self._inventory.has_allocation(pod) and not self._has_tainted_gpus(node)
        attempt.lost_s = min(attempt.lost_s, now_s) if is_lost else math.inf
        attempt.is_over = now_s > min(attempt.progress_s + _BIND_S, attempt.lost_s + _LOST_S)

    def _has_tainted_gpus(self, node: str) -> bool:
        """Returns whether a GPU may come back, such as one whose process has outlived its pod."""
        return any(device.taints for device in self._inventory.devices(self._inventory.nodes[node]))

    def _has_rested(self, node: str) -> bool:
        """Returns whether the node may be held. In the long run, it is open at least half of the time."""
        taint = self._inventory.holds.get(node)
        rested_s = self._rested_at_s(node, holds.held_since_s(taint)) if taint else self._rested_s.get(node, 0.0)
        return rested_s <= self._clock() + _MAX_REST_S

    def _rested_at_s(self, node: str, held_since_s: float) -> float:
        since_s = min(max(held_since_s, self._clock() - holds.MAX_HOLD_S), self._clock())
        return max(self._rested_s.get(node, 0.0), since_s) + 2 * (self._clock() - since_s)

    def _explain(self, pod: Pod, reason: str) -> Iterator[Explain]:
        progress = self._progress[pod.uid]
        if reason != progress.reason or self._clock() > progress.explained_s + _REPEAT_S:
            progress.reason, progress.explained_s = reason, self._clock()
            yield Explain(pod, reason)


def _advance(plan: Plan, attempt: _Attempt, now_s: float) -> Iterator[Step]:
    pod = plan.demand.pod
    if plan.victims:
        if now_s >= attempt.joined_s + _SETTLE_S:
            yield Preempt(pod, plan.node, plan.victims)
        return
    if plan.awaited:
        attempt.progress_s = now_s
    if not plan.has_gpus:
        attempt.occupied_s = now_s
    elif (
        now_s >= attempt.occupied_s + _SETTLE_S
        and holds.tolerations(plan.demand.document)[-1].get("effect") == holds.DEFERRED_EFFECT
    ):
        yield Hold(pod, plan.node)


def _ends_before(plan: Plan, moment_s: float) -> bool:
    return any(pod.deadline_s and pod.deadline_s < moment_s for pod in plan.awaited)
