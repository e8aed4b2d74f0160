"""Chooses the node on which a waiting pod preempts, or says why there is none.

1. Rule out the pod for reasons that apply to all nodes.
2. Prefer a plan without victims, and otherwise take the cheapest.
3. If that plan waits long for a pod that is already terminating, search again among the pods that would be gone sooner.
"""

import math
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass

from vgpu_controller.preemption.policy import messages
from vgpu_controller.preemption.policy.constraints import Constraints, depends_on_pods
from vgpu_controller.preemption.policy.demands import Demand, exceeds_budget
from vgpu_controller.preemption.policy.inventory import Node
from vgpu_controller.preemption.policy.neighbors import hard_spreading
from vgpu_controller.preemption.policy.objects import Pod
from vgpu_controller.preemption.policy.victims import NodeSearch, Plan, Situation

AWAITING = "it waits for pods that are already terminating"

_MAX_PLANS = 10  # Only this many of the nodes on which preemption helps are compared.
_PATIENCE_S = 5  # No pod is preempted to save less time than this.
_PATIENCE_WITH_VICTIMS_S = 60  # The same, if the awaited pods were preempted already. One loss then serves two pods.


@dataclass(frozen=True, slots=True)
class NoPreemption:
    """Why a pod preempts no other, or "" if its owner needs no explanation. `awaits_hold`: that may change when a hold ends."""

    reason: str
    awaits_hold: bool = False


_SILENT = NoPreemption("", awaits_hold=True)
_NO_LOWER_PODS = NoPreemption("no GPU pod has a lower priority")
_NO_NODES = NoPreemption("its node selector, node affinity, tolerations, volumes or required features exclude every GPU node")
_NO_VICTIMS = NoPreemption("no node that it can use would have room without its pods of lower priority")
_RULES_VIOLATED = NoPreemption(
    "its pod affinity, anti-affinity, topology spread constraints, host ports or volumes exclude every GPU node, even without "
    "the pods that it may preempt"
)
_OTHER_CAUSE = NoPreemption(
    "the scheduler reports another obstacle than a lack of GPUs; see the Event FailedScheduling", awaits_hold=True
)
_OLD_MESSAGE = NoPreemption("it waits for the scheduler to try it again, because the nodes have changed", awaits_hold=True)
_OVER_BUDGET = NoPreemption("it would exceed the GPU budget of its namespace")
_BEHIND_OTHERS = NoPreemption("it waits until the preemption of other pods is complete", awaits_hold=True)
_UNKNOWN_RULE = (
    "the scheduler excludes some nodes by a rule that the controller does not evaluate ({}); select the suitable nodes with a "
    "nodeSelector"
)
_STUCK = "it needs the room of a pod that is stuck in Terminating on node {}; check its finalizers, and that node's kubelet"
_DENIED = "it needs the room of a pod on node {} whose deletion the API server denies; see the controller's log"
_GROUPED = "it needs the room of a pod on node {} whose PodGroup may only be preempted as a whole"


def choose(demand: Demand, situation: Situation, may_hold: Callable[[str], bool]) -> Plan | NoPreemption:
    """Returns the best plan. One with victims is on a node for which `may_hold` is true."""
    if demand.obstacle:
        return NoPreemption(demand.obstacle) if demand.may_preempt else _SILENT
    if objection := _rule_out_victims(demand, situation):
        return _plan_in_held_room(demand, situation) or objection
    if decision := _rule_out(demand, situation):
        return decision
    choice = _Choice(demand, situation, situation.inventory.nodes.values())
    if objection := choice.check_message():
        return _plan_in_held_room(demand, situation) or objection
    return choice.best(may_hold) or choice.explain()


def plan_on(demand: Demand, node: Node, situation: Situation) -> Plan | None:
    """Returns the best plan on the node that is held for the pod. Anyone can write a toleration, so it repeats every check."""
    if demand.obstacle:
        return None
    choice = _Choice(demand, situation, [node], is_held=True)
    plan = choice.best(lambda _node: True)
    if plan is None or not plan.victims:
        return plan
    objection = _rule_out_victims(demand, situation) or _rule_out(demand, situation) or choice.check_message()
    return choice.without_victims() if objection else plan


def plan_waiting(demand: Demand, node: Node, situation: Situation) -> Plan | None:
    """Returns a plan without victims on this node, if there still is one. That saves a search of all nodes in each round."""
    return None if demand.obstacle else _Choice(demand, situation, [node], is_held=True).without_victims()


class _Choice:
    """Compares the plans for one pod on some nodes. On a node that `is_held`, it searches even if nothing seems to change."""

    def __init__(self, demand: Demand, situation: Situation, nodes: Iterable[Node], *, is_held: bool = False) -> None:
        self._demand = demand
        self._situation = situation
        self._constraints = Constraints(demand, situation.planned_pods(), situation.inventory)
        self._nodes = [node for node in nodes if node.slices and self._constraints.allows(node)]
        self._searches = self._search(math.inf)
        # The scheduler has tried the other nodes as they are.
        self._changed = {node.name for node in self._nodes} if is_held else {*_held_nodes(situation), *situation.inventory.freed}
        self._plans: dict[NodeSearch, Plan | None] = {}

    def without_victims(self) -> Plan | None:
        """Returns the plan without victims that is ready first."""
        return self._soonest(self._searches)

    def best(self, may_hold: Callable[[str], bool]) -> Plan | None:
        """Returns the cheapest plan, unless another one is ready much sooner. That must violate no more disruption budgets."""
        plan = self._soonest(self._searches) or self._cheapest_available(self._searches, may_hold)
        while plan and (until_s := _worth_hurrying_until_s(plan, self._situation.now_s)):
            searches = self._search(until_s)
            sooner = self._soonest(searches) or self._cheapest_available(searches, may_hold)
            if sooner is None or sooner.cost.violations > plan.cost.violations:
                break
            plan = sooner
        return plan

    def check_message(self) -> NoPreemption | None:
        """Returns a reason if the scheduler applies a rule that the controller does not, and that may exclude the chosen node.

        It excludes none if the scheduler has found as many nodes that lack only GPUs as the controller does.
        """
        pod, inventory, now_s = self._demand.pod, self._situation.inventory, self._situation.now_s
        rule = messages.unknown_reason(pod.message, spreads=bool(hard_spreading(self._demand.document)))
        if not (rule := rule or self._demand.unknown_volume):
            return None
        constraints = Constraints(self._demand, (), inventory)
        nodes = frozenset(
            node.name
            for node in inventory.nodes.values()
            if constraints.allows(node)
            and constraints.fits(node, frozenset(uid for uid, other in node.pods.items() if other.priority < pod.priority))
        )
        age = inventory.message_age(pod)
        age.note_nodes(nodes, node_changes=inventory.node_changes, now_s=now_s)
        if len(nodes) != messages.count_without_devices(pod.message):
            return NoPreemption(_UNKNOWN_RULE.format(rule), awaits_hold=bool(inventory.holds))
        return None if age.is_current(now_s) else _OLD_MESSAGE

    def explain(self) -> NoPreemption:
        """Returns why there is no plan."""
        if not self._searches:
            return _NO_NODES
        if any(self._plans.values()):  # on a node that may not be held
            return _BEHIND_OTHERS
        if doubt := next(filter(None, map(NodeSearch.explain_doubt, self._searches)), ""):
            return NoPreemption(doubt)
        for search in self._searches:
            for reason, exempt in self._exempt_pods(search):
                if exempt and search.would_fit_without(exempt):
                    return NoPreemption(reason.format(search.node.name))
        namespaces = {pod.namespace for pod in self._situation.planned_pods()}
        if depends_on_pods(self._demand) and self._demand.pod.namespace in namespaces:
            return _BEHIND_OTHERS
        is_allowed = any(self._constraints.fits_rules(search.node, search.lower | search.leaving) for search in self._searches)
        return _NO_VICTIMS if is_allowed else _RULES_VIOLATED

    def _exempt_pods(self, search: NodeSearch) -> Iterator[tuple[str, frozenset[str]]]:
        """Yields the pods that are spared for another reason than their priority, with the explanation."""
        priority, protected = self._demand.pod.priority, self._situation.protected
        if len(search.lower) + len(search.leaving) == len(search.node.pods):
            return
        staying = [pod for uid, pod in search.node.pods.items() if uid not in search.lower and uid not in search.leaving]
        lower = [pod for pod in staying if pod.priority < priority]
        yield _STUCK, frozenset(pod.uid for pod in staying if pod.deadline_s)
        yield _DENIED, frozenset(pod.uid for pod in lower if pod.uid in protected)
        yield _GROUPED, frozenset(pod.uid for pod in lower if self._situation.inventory.group_of(pod).is_all_or_nothing)

    def _search(self, until_s: float) -> list[NodeSearch]:
        return [
            NodeSearch(self._demand, node, self._situation, constraints=self._constraints, until_s=until_s)
            for node in self._nodes
        ]

    def _soonest(self, searches: Sequence[NodeSearch]) -> Plan | None:
        """Returns the plan without victims that is ready first, of at most ten."""
        now_s = self._situation.now_s
        changing = [search for search in searches if search.leaving or search.node.name in self._changed]
        changing.sort(key=lambda search: min((search.node.pods[uid].gone_s(now_s) for uid in search.leaving), default=now_s))
        plans: list[Plan] = []
        for search in changing:
            if plan := search.plan_without_victims():
                plans.append(plan)
                if len(plans) == _MAX_PLANS or _ready_s(plan.awaited, now_s) == now_s:
                    break
        return min(plans, key=lambda plan: _ready_s(plan.awaited, now_s), default=None)

    def _cheapest_available(self, searches: Sequence[NodeSearch], may_hold: Callable[[str], bool]) -> Plan | None:
        """Returns the cheapest plan on a node that may be held, or None if it is better to wait for another node.

        A node that only rests is available soon, so it justifies no costlier victim. One that is held for a more important pod
        may stay so for minutes, so it justifies all but a violated disruption budget.
        """
        cheapest = self._cheapest(searches)
        if cheapest is None or may_hold(cheapest.node):
            return cheapest
        available = self._cheapest([search for search in searches if may_hold(search.node.name)])
        if available is None:
            return None
        if cheapest.node in _held_nodes(self._situation):
            return available if available.cost.violations <= cheapest.cost.violations else None
        return available if available.cost.without_tie_breaker() <= cheapest.cost else None

    def _cheapest(self, searches: Sequence[NodeSearch]) -> Plan | None:
        """Searches the nodes in the order of their lowest possible cost, until none can be cheaper."""
        bounds = [((search.fewest_repeats(), cost), search) for search in searches if (cost := search.lowest_cost())]
        plans: list[Plan] = []
        for bound, search in sorted(bounds, key=lambda pair: (pair[0], pair[1].node.name)):
            if len(plans) == _MAX_PLANS or any((plan.repeats, plan.cost.without_tie_breaker()) <= bound for plan in plans):
                break
            if search not in self._plans:
                self._plans[search] = search.plan_victims()
            if plan := self._plans[search]:
                plans.append(plan)
        return min(plans, key=lambda plan: (plan.repeats, plan.cost), default=None)


def _rule_out(demand: Demand, situation: Situation) -> NoPreemption | None:
    """Returns a reason why the pod could not use any room."""
    others = [plan.demand for plan in situation.open_plans()]
    neighbors = (other for other in others if other.pod.namespace == demand.pod.namespace)
    if any(not other.specs.keys().isdisjoint(demand.specs) for other in neighbors):  # they share a claim
        return _BEHIND_OTHERS
    return _OVER_BUDGET if exceeds_budget(demand, others, situation.inventory) else None


def _rule_out_victims(demand: Demand, situation: Situation) -> NoPreemption | None:
    """Returns a reason why no pod is deleted for this one."""
    pod = demand.pod
    if not demand.may_preempt:
        return _SILENT
    if not situation.inventory.has_gpu_pods_below(pod.priority):
        return _NO_LOWER_PODS
    # For a pod of a group, the message lacks the result of the scheduler's own search for victims.
    lacks_gpus = messages.blames_neighbors(pod.message) if pod.group else messages.count_without_devices(pod.message)
    # The taint of a hold hides whatever else the node lacks.
    is_hidden = situation.inventory.holds and messages.is_about_nodes(pod.message)
    return None if lacks_gpus or is_hidden else _OTHER_CAUSE


def _plan_in_held_room(demand: Demand, situation: Situation) -> Plan | None:
    """Returns a plan without victims on a node with a hold. The scheduler alone could not give the pod that room."""
    nodes = [node for name in sorted(_held_nodes(situation)) if (node := situation.inventory.nodes.get(name))]
    if not nodes or _rule_out(demand, situation):
        return None
    return _Choice(demand, situation, nodes).without_victims()


def _held_nodes(situation: Situation) -> set[str]:
    return {*situation.inventory.holds, *(device.pool for devices in situation.reserved.values() for device in devices)}


def _ready_s(pods: Iterable[Pod], now_s: float) -> float:
    """Returns when the last of these pods is gone, at the latest."""
    return max((now_s, *(pod.gone_s(now_s) for pod in pods)))


def _worth_hurrying_until_s(plan: Plan, now_s: float) -> float | None:
    """Returns before when another plan must be ready to replace this one, or None if it is not delayed by terminating pods.

    A pod never hurries past what may be its own victims, or they would have died for nothing.
    """
    waiting_since_s = plan.demand.pod.created_s
    if any(pod.deadline_s is None or (pod.preempted_s or -math.inf) >= waiting_since_s for pod in plan.awaited):
        return None
    patience_s = _PATIENCE_WITH_VICTIMS_S if all(pod.preempted_s for pod in plan.awaited) else _PATIENCE_S
    until_s = _ready_s(plan.awaited, now_s) - patience_s
    return until_s if until_s > _ready_s(plan.victims, now_s) else None
