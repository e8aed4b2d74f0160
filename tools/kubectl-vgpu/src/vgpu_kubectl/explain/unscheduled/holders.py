"""Finds the pods that keep a pending pod from fitting. Every result is verified with the allocator. Pure."""

from bisect import bisect_left
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import cache
from itertools import chain, islice

from vgpu_kube.documents import Document
from vgpu_kube.scheduling.victims import spare
from vgpu_kubectl.explain.reasons import Cause, Reason
from vgpu_kubectl.explain.unscheduled.placement import NO_HOLDERS, Names, Placement, allocations_on
from vgpu_kubectl.explain.unscheduled.preemption import NEEDS_COMPONENT
from vgpu_kubectl.explain.unscheduled.tenant.rollouts import explain_rollout
from vgpu_kubectl.explain.unscheduled.tenant.view import NamespaceView
from vgpu_kubectl.model.messages.explanation import Explanation, It, Part
from vgpu_kubectl.model.snapshot import Node, Pod, shown_place
from vgpu_kubectl.output.lists import listed

_MAX_NODES = 20  # Only this many of the nodes on which deleting pods helps are compared.


@dataclass(frozen=True, slots=True, kw_only=True)
class RemovalAdvice:
    """The pods (`holders`) without which a pod fits at `place`, on `node`. `reason` says what is notable about them."""

    node: Node
    place: str
    holders: tuple[str, ...]
    reason: Reason


def plan_removal(placement: Placement, view: NamespaceView | None) -> RemovalAdvice | None:
    """Returns the pods whose deletion makes room, or None if no deletion helps.

    It prefers terminating pods, then the pod's predecessors, then the least important pods. It never names one of the pod's
    fellow replicas, whose successor would wait instead.
    """
    if removal := _fewest_among(placement, lambda holder: holder.is_terminating):
        cause: Part = It(f"waits for terminating pods to release their GPUs: {listed(sorted(removal[1]))}")
        return _advice(placement, *removal, Reason(Cause.HANDOVER, cause))
    if removal := _fewest_among(placement, lambda holder: holder.name in placement.ties.predecessors):
        is_enough, claims = placement.replaces_any_predecessor(), placement.claim_documents
        cause = explain_rollout(
            placement.document, list(removal[1]), view, lacks="room", is_one_pod_enough=is_enough, claims=claims
        )
        return _advice(placement, *removal, Reason(Cause.HANDOVER, cause))
    removal = _least_important(placement)
    if removal is None:
        return None
    importance = _explain_importance(placement.priority, *removal)
    return _advice(placement, *removal, Reason(Cause.HOLDERS, importance, _explain_return(*removal)))


def explain_priority(placement: Placement, pod: Document) -> Iterator[Reason]:
    """Yields a message if the pod's owner may expect it to preempt the holders of DRA devices."""
    if pod["spec"].get("preemptionPolicy") == "Never":
        return
    for node in placement.eligible:
        lower = {holder.name for holder in node.pods if holder.priority < placement.priority}
        if lower and not all(map(lower.isdisjoint, chain(*placement.holders_by_device(node)))):
            yield Reason(Cause.PRIORITY, NEEDS_COMPONENT)
            return


def _singletons(pods: Iterator[Pod]) -> list[Names]:
    return [frozenset((pod.name,)) for pod in pods]


def gpu_holders(placement: Placement, node: Node) -> list[list[Names]]:
    """Returns the holders of each matching device of the node, and of each extended resource that it lacks."""
    lacking = [name for name in placement.lacking(node) if name in placement.resources]
    return [
        *placement.holders_by_device(node),
        *(_singletons(pod for pod in node.pods if name in pod.requests) for name in lacking),
    ]


def _least_important(placement: Placement) -> tuple[Node, Names] | None:
    """Selects pods as preemption does: it minimizes their highest priority, and then their number."""
    holders = cache(lambda node: gpu_holders(placement, node))
    priorities = {holder.name: holder.priority for node in placement.eligible for holder in node.pods if holder.priority}
    siblings, levels = placement.ties.siblings, sorted({0, *priorities.values()})

    @cache
    def up_to(level: int) -> tuple[Node, Names] | None:
        def is_candidate(names: Names) -> bool:
            return all(priorities.get(name, 0) <= level and name not in siblings for name in names)

        return _fewest(placement, lambda node: [list(filter(is_candidate, group)) for group in holders(node)])

    return up_to(levels[bisect_left(levels[:-1], True, key=lambda level: up_to(level) is not None)])


def _explain_return(node: Node, gone: Names) -> Part:
    """Names the workloads that would replace these pods. Kubernetes does not keep the released GPU for a pod that waits."""
    owners = sorted({holder.owner for holder in node.pods if holder.name in gone and holder.owner})
    if not owners:
        return ""
    verb = "replace their pods" if owners[1:] else "replaces its pods"
    return Explanation(
        f"{listed(owners)} {verb}, and a replacement may take the same room",
        "to free it, shrink, scale down or stop a workload",
    )


def _count_returning(node: Node, gone: Names) -> int:
    return sum(holder.name in gone and bool(holder.owner) for holder in node.pods)


def _explain_importance(priority: int, node: Node, gone: Names) -> str:
    higher = sorted(
        f"{holder.name} ({holder.priority})" for holder in node.pods if holder.name in gone and holder.priority > priority
    )
    if not higher:
        return ""
    return f"that includes more important pods than this one, whose priority is {priority}: {listed(higher)}"


def _fewest_among(placement: Placement, is_candidate: Callable[[Pod], bool]) -> tuple[Node, Names] | None:
    return _fewest(placement, lambda node: [_singletons(filter(is_candidate, node.pods))])


def _fewest(placement: Placement, candidates: Callable[[Node], list[list[Names]]]) -> tuple[Node, Names] | None:
    ways = ((node, gone) for node in placement.eligible if (gone := _fewest_on(placement, node, candidates(node))))
    return min(islice(ways, _MAX_NODES), key=lambda way: (len(way[1]), _count_returning(*way)), default=None)


def _fewest_on(placement: Placement, node: Node, groups: Sequence[Sequence[Names]]) -> Names:
    """Returns the fewest holders whose deletion makes room on the node.

    It tries each claim's holders, each device's, and all. It prefers to keep those of the busiest device, and those that
    would return. Of these it names the last GPU's: the scheduler gives a replacement the first GPU that fits.
    """
    groups = [[names for names in group if names.isdisjoint(placement.needed)] for group in groups]
    everyone = list(chain(*sorted(groups, key=len, reverse=True)))
    if not everyone or not placement.fits(node, NO_HOLDERS.union(*everyone)):
        return NO_HOLDERS
    ways = _ways(placement, node, [[names] for names in chain(*groups)])
    if all(len(gone) > 1 for gone in ways):
        ways += _ways(placement, node, [*groups, everyone])

    def cost(gone: Names) -> tuple[int, int, int, int]:
        returning = _count_returning(node, gone)
        last = max(position for position, group in enumerate(groups) if not all(map(gone.isdisjoint, group)))
        return len(gone), returning, -len(allocations_on(node, gone)), -last if returning else 0

    return min(ways, key=cost)


def _ways(placement: Placement, node: Node, starts: Sequence[Sequence[Names]]) -> list[Names]:
    """Returns a minimal set of holders for each start that makes room. MIG placements overlap, so most starts are duplicates."""
    distinct = dict.fromkeys(tuple(dict.fromkeys(start)) for start in starts if start)
    return [_minimal(placement, node, start) for start in distinct if placement.fits(node, NO_HOLDERS.union(*start))]


def _minimal(placement: Placement, node: Node, holders: Sequence[Names]) -> Names:
    """Reduces the holders to those that must be deleted. It keeps the most important pods first."""
    priorities = {pod.name: pod.priority for pod in node.pods}
    names = sorted(chain(*map(sorted, holders)), key=lambda name: -priorities.get(name, 0))
    return spare(names, lambda gone: placement.fits(node, gone))


def _advice(placement: Placement, node: Node, gone: Names, reason: Reason) -> RemovalAdvice:
    places = {shown_place(device) for device in placement.allocate(node, gone) or ()}
    return RemovalAdvice(
        node=node, place=f"{places.pop()}," if len(places) == 1 else node.name, holders=tuple(sorted(gone)), reason=reason
    )
