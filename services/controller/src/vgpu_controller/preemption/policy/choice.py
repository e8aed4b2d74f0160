"""Chooses the node on which a waiting pod preempts, or says why there is none."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass

from vgpu_controller.preemption.policy import constraints
from vgpu_controller.preemption.policy.demands import Demand, exceeds_budget
from vgpu_controller.preemption.policy.inventory import Node
from vgpu_controller.preemption.policy.victims import NodeSearch, Plan, Situation

_MAX_PLANS = 10  # Only this many of the nodes on which preemption helps are compared.


@dataclass(frozen=True, slots=True)
class NoPreemption:
    """Why a pod preempts no other. `awaits_hold`: that may change when a hold ends."""

    reason: str
    awaits_hold: bool = False


_NO_VICTIMS = NoPreemption("no node that it can use would have room without its pods of lower priority")
_UNKNOWN_RULES = NoPreemption(
    "its volumes, pod affinity or topology spread constraints exclude some nodes, and the scheduler does not say which; select "
    "the suitable nodes with a nodeSelector"
)
_OTHER_CAUSE = NoPreemption("the scheduler reports another obstacle than a lack of GPUs", awaits_hold=True)
_OVER_BUDGET = NoPreemption("it would exceed the GPU budget of its namespace")
_BEHIND_OTHERS = NoPreemption("it waits until the preemption of other pods is complete", awaits_hold=True)


def choose(demand: Demand, situation: Situation, may_hold: Callable[[str], bool]) -> Plan | NoPreemption:
    """Returns the cheapest plan on a node for which `may_hold` is true. A plan without victims can be on any node."""
    inventory = situation.inventory
    if decision := _rule_out(demand, situation):
        return decision
    allowed = constraints.allowed_nodes(demand, inventory.nodes.values(), situation.planned_pods(), inventory)
    if (nodes := constraints.confirmed_nodes(demand, allowed, inventory)) is None:
        return NoPreemption(_UNKNOWN_RULES.reason, awaits_hold=bool(inventory.holds))
    searches = [NodeSearch(demand, node, situation) for node in nodes if node.slices]
    # The scheduler has tried the other nodes as they are.
    changing = (search for search in searches if search.leaving or search.node.name in (*inventory.holds, *inventory.freed))
    if plan := next(filter(None, (search.plan_without_victims() for search in changing)), None):
        return plan
    available = [search for search in searches if may_hold(search.node.name)]
    return _cheapest(available) or (_NO_VICTIMS if len(available) == len(searches) else _BEHIND_OTHERS)


def plan_on(demand: Demand, node: Node, situation: Situation) -> Plan | None:
    """Returns the cheapest plan on the node that is held for the pod. Anyone can write a toleration, so it validates the pod."""
    if demand.obstacle:
        return None
    search = NodeSearch(demand, node, situation)
    if plan := search.plan_without_victims():
        return plan
    others = [earlier.demand for earlier in situation.open_plans()]
    is_allowed = constraints.allowed_nodes(demand, [node], situation.planned_pods(), situation.inventory)
    return search.plan_victims() if is_allowed and not exceeds_budget(demand, others, situation.inventory) else None


def _rule_out(demand: Demand, situation: Situation) -> NoPreemption | None:
    """Returns a reason that applies to all nodes."""
    inventory, others = situation.inventory, [plan.demand for plan in situation.open_plans()]
    if demand.obstacle:
        return NoPreemption(demand.obstacle)
    if not inventory.has_gpu_pods_below(demand.pod.priority):
        return NoPreemption("no GPU pod has a lower priority")
    if not constraints.count_rejected(demand.document) and not inventory.holds:
        return _OTHER_CAUSE
    if _interferes(demand, others):
        return _BEHIND_OTHERS
    return _OVER_BUDGET if exceeds_budget(demand, others, inventory) else None


def _interferes(demand: Demand, others: Iterable[Demand]) -> bool:
    """Returns whether the placement of another waiting pod decides where this one can run."""
    neighbors = [other for other in others if other.pod.namespace == demand.pod.namespace]
    shares_claim = any(not other.specs.keys().isdisjoint(demand.specs) for other in neighbors)
    return shares_claim or (bool(neighbors) and constraints.depends_on_pods(demand))


def _cheapest(searches: Sequence[NodeSearch]) -> Plan | None:
    bounds = [(bound, search) for search in searches if (bound := search.lowest_cost())]
    plans: list[Plan] = []
    for bound, search in sorted(bounds, key=lambda pair: (pair[0], pair[1].node.name)):
        if len(plans) == _MAX_PLANS or any(plan.cost[:3] <= bound[:3] for plan in plans):
            break
        plans += filter(None, [search.plan_victims()])
    return min(plans, key=lambda plan: plan.cost, default=None)
