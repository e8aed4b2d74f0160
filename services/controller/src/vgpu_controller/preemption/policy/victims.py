"""Finds the cheapest pods on one node whose deletion makes room for a waiting pod.

As in kube-scheduler, the cost is the number of violated PodDisruptionBudgets, then the highest priority, then the number of pods.

Only pods that hold a GPU are deleted. If another pod must go too, kube-scheduler preempts it once the GPU is free, and the two
grace periods add up.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from itertools import combinations, islice
from typing import NamedTuple

from vgpu_controller.preemption.policy.constraints import Constraints
from vgpu_controller.preemption.policy.demands import Demand
from vgpu_controller.preemption.policy.inventory import Inventory, Node
from vgpu_controller.preemption.policy.objects import Pod
from vgpu_controller.preemption.policy.room import Gpu, GpuRoom
from vgpu_kube.scheduling.claims import DeviceUse
from vgpu_kube.scheduling.devices import DeviceId, PoolDevice
from vgpu_kube.scheduling.victims import spare

Uids = frozenset[str]

_NONE: Uids = frozenset()
_SYSTEM_PRIORITY = 2_000_000_000
_OVERDUE_S = 20  # after its grace period, a terminating pod is stuck
_MAX_GPU_SETS = 28  # all pairs of eight GPUs


class Cost(NamedTuple):
    """What deleting some pods costs. An earlier field outweighs all later ones."""

    violations: int
    top_priority: int
    pods: int
    total_priority: int = -_SYSTEM_PRIORITY * _SYSTEM_PRIORITY  # the default is below every real sum

    def without_tie_breaker(self) -> Cost:
        """Returns the cost without the sum of priorities, which is not worth searching another node for."""
        return Cost(self.violations, self.top_priority, self.pods)


@dataclass(frozen=True, slots=True, kw_only=True)
class Plan:
    """How a pod gets room on a node, such as by deleting one pod there and waiting for another.

    Attributes:
        victims: The pods to delete. Each holds a GPU.
        awaited: The pods that are already leaving, and whose room it needs.
        uses: The devices and amounts that the pod takes.
        cost: The cost of the victims, and of the pods that kube-scheduler will preempt.
        has_gpus: The uses can be allocated now.
        lacks_resources: kube-scheduler must also preempt pods without a GPU, as for their CPU, once the GPUs are free.
        gpu_devices: All devices of the GPUs that it uses.
        needs_node: Only a taint on the node keeps the room: the pod also needs its victims' CPU, say, or their claims escape a
            hold of the devices.
        repeats: How many of the pod's failed attempts were on this node, plus how many had a victim of the same workloads.
    """

    demand: Demand
    node: str
    victims: tuple[Pod, ...]
    awaited: tuple[Pod, ...]
    uses: tuple[DeviceUse, ...]
    cost: Cost
    has_gpus: bool
    lacks_resources: bool
    gpu_devices: tuple[DeviceId, ...] = ()
    needs_node: bool = False
    repeats: int = 0


@dataclass(slots=True, kw_only=True)
class Situation:
    """The cluster at `now_s`.

    Attributes:
        protected: The pods whose deletion the API server denies.
        plans: The plans of more important pods.
        reserved: The devices that are held for each waiting pod, by its UID.
        failures: The plans of each waiting pod's failed attempts, by its UID.
    """

    inventory: Inventory
    now_s: float
    protected: Collection[str]
    plans: list[Plan] = field(default_factory=list)
    reserved: Mapping[str, Collection[DeviceId]]
    failures: Mapping[str, Sequence[Plan]]

    def open_plans(self) -> list[Plan]:
        """Returns the plans whose pods are not yet in the inventory's allocations."""
        return [plan for plan in self.plans if not self.inventory.has_allocation(plan.demand.pod)]

    def planned_pods(self) -> list[Pod]:
        """Returns the pods of the plans that are still waiting, as if they were on their nodes."""
        return [replace(plan.demand.pod, node=plan.node) for plan in self.plans if plan.demand.pod.uid in self.inventory.waiting]


class NodeSearch:
    """Plans for one waiting pod on one node. It counts only on pods that would be gone before `until_s`.

    1. Sort the node's pods. The `leaving` ones count as gone, and the `lower` ones may be preempted.
    2. Give up if the pod would not fit even without all of those.
    3. For each set of as many GPUs as it needs, remove the lower pods, and put back each that can stay, the most important first.
    4. Add the pods that must go for another reason, such as their CPU. They may free a GPU too, so put pods back once more.
    5. Take the cheapest of these sets, and find out which of the leaving pods it still has to wait for.
    """

    def __init__(self, demand: Demand, node: Node, situation: Situation, *, constraints: Constraints, until_s: float) -> None:
        self.node = node
        self._demand = demand
        self._situation = situation
        self._inventory = situation.inventory
        self._constraints = constraints
        self._failures = situation.failures.get(demand.pod.uid, ())
        self._plans = [
            plan for plan in situation.plans if plan.node == node.name and not self._inventory.has_allocation(plan.demand.pod)
        ]
        self.leaving, self.lower = self._sort_pods(until_s)

    def lowest_cost(self) -> Cost | None:
        """Returns a cost that no set of victims undercuts, or None if the node has no GPU pod to preempt."""
        pods = [pod for uid in self.lower if (pod := self.node.pods[uid]).has_claims]
        if not pods:
            return None
        is_protected = all(self._violating([pod]) for pod in pods)
        return Cost(int(is_protected), min(pod.priority for pod in pods), 1)

    def fewest_repeats(self) -> int:
        """Returns a number that the `repeats` of no plan undercut."""
        return sum(failure.node == self.node.name for failure in self._failures)

    def plan_without_victims(self) -> Plan | None:
        """Returns a plan if the GPUs have room once the leaving pods are gone."""
        if self._has_room(_NONE, self._room.devices) and self._fits(self.lower):
            return self._plan(_NONE, others=self._others(_NONE))
        return None

    def plan_victims(self) -> Plan | None:
        """Returns the cheapest plan that it finds, or None if there is none."""
        if not (self._room.selected and self._fits(self.lower)):
            return None
        holders = _NONE.union(*self._gpu_holders.values())
        if not (holders and self._has_room(holders, self._room.devices)):
            return None
        ways = {way for gpus in self._gpu_sets() for way in self._ways(gpus)} or set(self._ways(list(self._gpu_holders)))
        # Of equal costs, the youngest pods lose the least work.
        youngest_first = sorted(set(map(self._complete, ways)), key=self._creation_times, reverse=True)
        if not youngest_first:
            return None
        gone = min(youngest_first, key=lambda way: (self._repeats(way), self._cost(way)))
        victims = gone & self._room.all_holders()  # the controller may delete no other pod
        return self._plan(victims, others=gone - victims)

    def would_fit_without(self, exempt: Uids) -> bool:
        """Returns whether the pod would fit if these pods could be preempted too."""
        return self._fits(self.lower | exempt) and self._has_room(self.lower | exempt, self._room.devices)

    def explain_doubt(self) -> str:
        """Returns why victims might make room although `plan_victims` has found none, or ""."""
        return self._room.explain_doubt() if self.lowest_cost() and self._fits(self.lower) else ""

    def _sort_pods(self, until_s: float) -> tuple[Uids, Uids]:
        """Returns the pods that are leaving, and those that may be preempted."""
        now_s, highest = self._situation.now_s, min(self._demand.pod.priority, _SYSTEM_PRIORITY)
        doomed = {victim.uid for plan in self._plans for victim in plan.victims}
        leaving, lower = set(), set()
        for uid, pod in self.node.pods.items():
            if pod.deadline_s or uid in doomed:
                if now_s - _OVERDUE_S < pod.gone_s(now_s) < until_s:
                    leaving.add(uid)
            elif pod.priority < highest and now_s + pod.grace_s < until_s and not pod.is_waiting:
                if pod.group and self._inventory.group_of(pod).is_all_or_nothing:
                    continue
                lower.add(uid)
        candidates = frozenset(lower.difference(self._situation.protected))
        return frozenset(leaving), candidates - self._constraints.partners_to_keep(self.node, candidates)

    @cached_property
    def _room(self) -> GpuRoom:
        return GpuRoom(self._demand, self.node, self._inventory, [use for plan in self._plans for use in plan.uses])

    @cached_property
    def _gpu_holders(self) -> dict[Gpu, Uids]:
        """The pods that can be preempted on each GPU that a request selects."""
        return {gpu: holders - self.leaving for gpu, holders in self._room.holders_by_gpu(self.lower | self.leaving).items()}

    def _gpu_sets(self) -> Iterable[Sequence[Gpu]]:
        """Returns sets of as many GPUs as the pod can use, beginning with those that are cheapest to empty."""
        holders = self._gpu_holders
        gpus = sorted(holders, key=lambda gpu: (self._repeats(holders[gpu]), self._cost(holders[gpu])))
        counts = [
            max(request.asked.count or len(gpus) for request in options) for claim in self._demand.claims for options in claim
        ]
        return islice(combinations(gpus, min(sum(counts), len(gpus))), _MAX_GPU_SETS)

    def _ways(self, gpus: Sequence[Gpu]) -> Iterator[Uids]:
        """Yields sets of victims that make room on these GPUs, and of which none can be spared."""
        devices = self._room.devices_of(gpus)
        holders = _NONE.union(*(self._gpu_holders[gpu] for gpu in gpus))
        if not self._has_room(holders, devices):
            return
        victims = spare(self._by_importance(holders), lambda gone: self._has_room(gone, devices))
        yield victims
        if len(victims) > 1:  # fewer pods of no higher priority may do, if the small ones stay
            top = self._cost(victims).top_priority
            violating = self._violating(self.node.pods[uid] for uid in holders)
            small_first = sorted(
                (uid for uid in holders if self.node.pods[uid].priority <= top),
                key=lambda uid: (uid not in violating, self._room.sizes[uid], uid),
            )
            yield spare(small_first, lambda gone: self._has_room(gone, devices))

    def _complete(self, victims: Uids) -> Uids:
        """Returns all pods that must go, starting from a set that makes room on the GPUs."""
        if not (others := self._others(victims)):
            return victims
        devices = self._room.devices
        return spare(self._by_importance(victims | others), lambda gone: self._fits(gone) and self._has_room(gone, devices))

    def _others(self, victims: Uids) -> Uids:
        """Returns the pods that must go besides the victims, for another reason than their GPUs."""
        if self._fits(victims):
            return _NONE
        return spare(self._by_importance(self.lower - victims), lambda gone: self._fits(gone | victims))

    def _has_room(self, victims: Uids, devices: Sequence[PoolDevice]) -> bool:
        return self._room.allocate(victims | self.leaving, devices) is not None

    def _fits(self, victims: Uids) -> bool:
        return self._constraints.fits(self.node, victims | self.leaving)

    def _by_importance(self, uids: Uids) -> list[str]:
        """Returns the pods in the order in which to spare them. Preempting a workload again has failed before."""
        pods = sorted((self.node.pods[uid] for uid in uids), key=lambda pod: (-pod.priority, pod.created, pod.uid))
        violating = self._violating(pods)
        return sorted((pod.uid for pod in pods), key=lambda uid: (-self._repeats((uid,)), uid not in violating))

    def _creation_times(self, uids: Uids) -> list[tuple[str, str]]:
        return sorted((self.node.pods[uid].created, uid) for uid in uids)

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

    def _repeats(self, victims: Iterable[str]) -> int:
        if not self._failures:
            return 0
        workloads = {self.node.pods[uid].workload for uid in victims}
        same_victims = sum(any(victim.workload in workloads for victim in failure.victims) for failure in self._failures)
        return self.fewest_repeats() + same_victims

    def _plan(self, victims: Uids, *, others: Uids) -> Plan:
        pods, devices = self.node.pods, self._usable_devices(victims)
        present_uses = self._room.allocate_now(devices)

        def suffices(leaving: Uids) -> bool:
            has_room = present_uses is not None or self._room.allocate(leaving | victims, devices) is not None
            return has_room and self._constraints.fits(self.node, leaving | victims | others)

        slowest_first = sorted(self.leaving, key=lambda uid: (pods[uid].gone_s(self._situation.now_s), uid), reverse=True)
        awaited = spare(slowest_first, suffices)
        uses = present_uses or self._room.allocate(victims | awaited, devices) or []
        return Plan(
            demand=self._demand,
            node=self.node.name,
            victims=tuple(pods[uid] for uid in sorted(victims)),
            awaited=tuple(pods[uid] for uid in sorted(awaited)),
            uses=tuple(uses),
            cost=self._cost(victims | others),
            has_gpus=present_uses is not None,
            lacks_resources=bool(others),
            gpu_devices=self._room.overlapping(uses),
            needs_node=not self._constraints.fits(self.node, others) or self._room.escapes_hold(victims | awaited),
            repeats=self._repeats(victims | others),
        )

    def _usable_devices(self, victims: Uids) -> Sequence[PoolDevice]:
        """Returns the devices on which to plan. The pod takes a GPU that is held for another only if it fits on no other.

        It stays on the GPUs that are held for itself, unless others are free now.
        """
        room, uid = self._room, self._demand.pod.uid
        held = {owner: room.gpus_of(devices) for owner, devices in self._situation.reserved.items()}
        own = held.get(uid, set())
        unheld = room.gpus_of(device.id for device in room.devices).difference(*held.values())
        own_devices, open_devices = room.devices_of(own), room.devices_of(own | unheld)
        choices = [own_devices, open_devices] if own else [open_devices]
        free_now = (devices for devices in choices if room.allocate_now(devices) is not None)
        free_later = (devices for devices in choices if self._has_room(victims, devices))
        return next(free_now, None) or next(free_later, room.devices)
