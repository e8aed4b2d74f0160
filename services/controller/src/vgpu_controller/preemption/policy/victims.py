"""Finds the cheapest pods on one node whose deletion makes room for a waiting pod.

As in kube-scheduler, the cost is the number of violated PodDisruptionBudgets, then the highest priority, then the number of pods.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from decimal import Decimal
from functools import cached_property
from itertools import combinations, islice
from typing import NamedTuple

from vgpu_controller.preemption.policy import constraints
from vgpu_controller.preemption.policy.demands import Demand
from vgpu_controller.preemption.policy.inventory import Inventory, Node
from vgpu_controller.preemption.policy.objects import Claim, Pod
from vgpu_kube.scheduling.allocator import Undecided, allocate
from vgpu_kube.scheduling.capacity import ZERO
from vgpu_kube.scheduling.claims import DeviceUse, read_allocations
from vgpu_kube.scheduling.devices import PoolDevice
from vgpu_kube.scheduling.victims import spare

Uids = frozenset[str]

_NONE: Uids = frozenset()
_FOREVER: Uids = frozenset(("",))  # the holders of a claim that no deletion releases
_SYSTEM_PRIORITY = 2_000_000_000
_OVERDUE_S = 20  # after its grace period, a terminating pod is stuck
_MAX_GPU_SETS = 28  # all pairs of eight GPUs


class Cost(NamedTuple):
    violations: int
    top_priority: int
    pods: int
    total_priority: int = -_SYSTEM_PRIORITY * _SYSTEM_PRIORITY  # the default is below every real sum


@dataclass(frozen=True, slots=True, kw_only=True)
class Plan:
    """How a pod gets room on a node. It takes `uses` there.

    `victims` hold the GPUs. The `cost` also counts the pods that kube-scheduler will then preempt for CPU and memory.
    `awaited` are the terminating pods of the node, if the pod needs the room of any of them.
    `has_gpus`: its GPUs are free now. `lacks_resources`: kube-scheduler must preempt pods too.
    """

    demand: Demand
    node: str
    victims: tuple[Pod, ...]
    awaited: tuple[Pod, ...]
    uses: tuple[DeviceUse, ...]
    cost: Cost
    has_gpus: bool
    lacks_resources: bool


@dataclass(slots=True, kw_only=True)
class Situation:
    """The cluster at `now_s`, with the `plans` of more important pods. The API server denies deleting the `protected` pods."""

    inventory: Inventory
    now_s: float
    protected: Collection[str] = ()
    plans: list[Plan] = field(default_factory=list)

    def open_plans(self) -> list[Plan]:
        """Returns the plans whose pods are not yet in the inventory's allocations."""
        return [plan for plan in self.plans if not self.inventory.has_allocation(plan.demand.pod)]

    def planned_pods(self) -> list[Pod]:
        return [replace(plan.demand.pod, node=plan.node) for plan in self.open_plans()]


class NodeSearch:
    """One waiting pod on one node. `leaving` are the pods that count as gone, and `lower` those that it may preempt."""

    def __init__(self, demand: Demand, node: Node, situation: Situation) -> None:
        self.node, self._demand, self._inventory = node, demand, situation.inventory
        earlier = (plan for plan in situation.plans if plan.node == node.name)
        self._plans = [plan for plan in earlier if not self._inventory.has_allocation(plan.demand.pod)]
        self._overdue_s = situation.now_s - _OVERDUE_S
        pods, highest = node.pods.values(), min(demand.pod.priority, _SYSTEM_PRIORITY)
        self.leaving = frozenset(pod.uid for pod in pods if pod.deadline_s and pod.deadline_s > self._overdue_s).union(
            victim.uid for plan in self._plans for victim in plan.victims if victim.uid in node.pods and not victim.deadline_s
        )
        self.lower = frozenset(
            pod.uid for pod in pods if pod.priority < highest and not (pod.deadline_s or pod.document)
        ).difference(self.leaving, situation.protected)
        if constraints.depends_on_pods(demand):
            self.lower = frozenset(uid for uid in self.lower if not constraints.attracts(node.pods[uid], demand, self._inventory))

    def lowest_cost(self) -> Cost | None:
        """Returns a cost that no set of victims undercuts, or None if the node has no GPU pod to preempt."""
        pods = [pod for uid in self.lower if (pod := self.node.pods[uid]).has_claims]
        if not pods:
            return None
        is_protected = all(self._violating([pod]) for pod in pods)
        return Cost(int(is_protected), min(pod.priority for pod in pods), 1)

    def plan_without_victims(self) -> Plan | None:
        """Returns a plan if the GPUs have room once the leaving pods are gone."""
        return self._plan(_NONE) if self._has_room(_NONE, self._devices) and self._has_resources(self.lower) else None

    def plan_victims(self) -> Plan | None:
        """Returns the cheapest plan that it finds, or None if there is none."""
        holders = _NONE.union(*self._gpu_holders.values())
        if not (holders and self._has_resources(self.lower) and self._has_room(holders, self._devices)):
            return None
        ways = {way for gpus in self._gpu_sets() for way in self._ways(gpus)} or set(self._ways(list(self._gpu_holders)))
        # Of equal costs, the youngest pods lose the least work.
        youngest_first = sorted(ways, key=lambda way: sorted((self.node.pods[uid].created, uid) for uid in way), reverse=True)
        return self._plan(min(youngest_first, key=lambda way: self._cost(way | self._others(way)))) if ways else None

    @cached_property
    def _devices(self) -> Sequence[PoolDevice]:
        return self._inventory.devices(self.node)

    @cached_property
    def _held(self) -> list[tuple[Uids, DeviceUse]]:
        """Each allocated device, with the pods that must all be gone to release it."""
        claims = self.node.claims.values()
        held = [(self._holders(claim), use) for claim in claims for use in read_allocations(claim.document)]
        return [*held, *((_FOREVER, use) for plan in self._plans for use in plan.uses)]

    def _holders(self, claim: Claim) -> Uids:
        """Returns the pods that keep the claim allocated. An extension ends with its target, unless its companion is stuck."""
        pods = self._inventory.pods
        if claim.target in pods:
            return frozenset((claim.target,))
        users = [pods[uid] for uid in claim.users if uid in pods]
        if claim.target:
            return _FOREVER if any(pod.deadline_s and pod.deadline_s <= self._overdue_s for pod in users) else _NONE
        return frozenset(pod.uid for pod in users) if claim.users and all(claim.users) else _FOREVER

    @cached_property
    def _gpu_holders(self) -> dict[object, Uids]:
        """The pods that can be preempted on each GPU that a request selects, by its UUID."""
        requests = [request for claim in self._demand.claims for alternatives in claim for request in alternatives]
        gpus = {_gpu(device) for device in self._devices if any(request.consumption(device) is not None for request in requests)}
        if not (found := dict.fromkeys(sorted(gpus - {None}, key=str), _NONE)):
            return found
        gpu_of = {device.id: _gpu(device) for device in self._devices}
        for holders, use in self._held:
            if gpu_of.get(use.device) in found and holders - self.leaving <= self.lower:
                found[gpu_of[use.device]] |= holders - self.leaving
        return found

    def _gpu_sets(self) -> Iterable[Sequence[object]]:
        """Returns sets of as many GPUs as the pod can use, beginning with those that are cheapest to empty."""
        gpus = sorted(self._gpu_holders, key=lambda gpu: self._cost(self._gpu_holders[gpu]))
        counts = [
            max(request.asked.count or len(gpus) for request in options) for claim in self._demand.claims for options in claim
        ]
        return islice(combinations(gpus, min(sum(counts), len(gpus))), _MAX_GPU_SETS)

    def _ways(self, gpus: Sequence[object]) -> Iterator[Uids]:
        """Yields sets of victims that make room on these GPUs, and of which none can be spared."""
        devices = [device for device in self._devices if _gpu(device) in (*gpus, None)]
        holders = _NONE.union(*(self._gpu_holders[gpu] for gpu in gpus))
        if not self._has_room(holders, devices):
            return
        yield (victims := spare(self._by_importance(holders), lambda gone: self._has_room(gone, devices)))
        if len(victims) > 1:  # fewer pods of no higher priority may do, if the small ones stay
            top = self._cost(victims).top_priority
            violating = self._violating(self.node.pods[uid] for uid in holders)
            small_first = sorted(
                (uid for uid in holders if self.node.pods[uid].priority <= top),
                key=lambda uid: (uid not in violating, self._sizes[uid], uid),
            )
            yield spare(small_first, lambda gone: self._has_room(gone, devices))

    @cached_property
    def _sizes(self) -> dict[str, Decimal]:
        """How many GPUs each pod holds, by the mean of its capacities."""
        capacities, sizes = {device.id: device.capacities for device in self._devices}, defaultdict[str, Decimal](Decimal)
        for holders, use in self._held:
            totals = capacities.get(use.device, {})
            parts = [use.consumed.get(name, ZERO) / total.total for name, total in totals.items() if use.consumed and total.total]
            for uid in holders:
                sizes[uid] += sum(parts, ZERO) / len(parts) if parts else 1
        return sizes

    def _has_room(self, victims: Uids, devices: Sequence[PoolDevice]) -> bool:
        return self._allocate(victims | self.leaving, devices) is not None

    def _allocate(self, gone: Uids | None, devices: Sequence[PoolDevice]) -> list[PoolDevice] | None:
        """Allocates without the pods that are `gone`. With None, even the claims of pods that no longer exist count."""
        uses = (use for holders, use in self._held if gone is None or not holders <= gone)
        try:
            return allocate(self._demand.claims, devices, uses)
        except Undecided:
            return None

    def _has_resources(self, victims: Uids) -> bool:
        return self._has_resources_without(victims | self.leaving)

    def _has_resources_without(self, gone: Uids) -> bool:
        pods = self.node.pods | {plan.demand.pod.uid: plan.demand.pod for plan in self._plans}
        return constraints.has_resources(self._demand, self.node, (pod for uid, pod in pods.items() if uid not in gone))

    def _others(self, victims: Uids) -> Uids:
        """Returns the pods that kube-scheduler must preempt for CPU and memory, once the victims are gone."""
        if self._has_resources(victims):
            return _NONE
        return spare(self._by_importance(self.lower - victims), lambda gone: self._has_resources(gone | victims))

    def _by_importance(self, uids: Uids) -> list[str]:
        pods = sorted((self.node.pods[uid] for uid in uids), key=lambda pod: (-pod.priority, pod.created, pod.uid))
        violating = self._violating(pods)
        return sorted((pod.uid for pod in pods), key=lambda uid: uid not in violating)

    def _violating(self, pods: Iterable[Pod]) -> set[str]:
        """Returns the pods whose deletion exceeds a PodDisruptionBudget, if they are deleted in this order."""
        deleted, violating = Counter[tuple[str, str]](), set()
        for pod in pods:
            for budget in self._inventory.disruption_budgets.of(pod.namespace).values():
                if budget.covers(pod):
                    deleted[pod.namespace, budget.name] += 1
                    if deleted[pod.namespace, budget.name] > budget.allowed:
                        violating.add(pod.uid)
        return violating

    def _cost(self, victims: Uids) -> Cost:
        pods = [self.node.pods[uid] for uid in victims]
        priorities = [pod.priority for pod in pods]
        return Cost(len(self._violating(pods)), max(priorities, default=-2 * _SYSTEM_PRIORITY), len(pods), sum(priorities))

    def _plan(self, victims: Uids) -> Plan:
        pods = self.node.pods
        has_gpus, others = self._allocate(None, self._devices) is not None, self._others(victims)
        awaits = not has_gpus or not (others or self._has_resources_without(_NONE))
        return Plan(
            demand=self._demand,
            node=self.node.name,
            victims=tuple(pods[uid] for uid in sorted(victims)),
            awaited=tuple(pods[uid] for uid in self.leaving) if awaits else (),
            uses=tuple(self._uses(victims)),
            cost=self._cost(victims | others),
            has_gpus=has_gpus,
            lacks_resources=bool(others),
        )

    def _uses(self, victims: Uids) -> Iterator[DeviceUse]:
        """Yields what the pod takes. The allocator does not say which request gets which device, so the largest one counts."""
        requests = [request for claim in self._demand.claims for alternatives in claim for request in alternatives]
        for device in self._allocate(victims | self.leaving, self._devices) or ():
            options = [consumed for request in requests if device.is_shared and (consumed := request.consumption(device))]
            yield DeviceUse(device.id, {name: max(option[name] for option in options) for option in options for name in option})


def _gpu(device: PoolDevice) -> object:
    return device.known.attribute("uuid")
