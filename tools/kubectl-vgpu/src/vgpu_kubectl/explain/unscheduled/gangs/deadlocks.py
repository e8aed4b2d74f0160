"""Names the partly started workloads that hold what a waiting pod needs: its namespace's budget, or the GPUs that it can use.

There is a deadlock only if none of the holders can end. The results are shared by a workload's pods, because thousands may wait.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from functools import cache, cached_property, partial
from operator import attrgetter

from vgpu_kube.budgets import Amount
from vgpu_kube.documents import Document
from vgpu_kube.pods.gangs import Gangs
from vgpu_kube.pods.workloads import Job, StatefulSet, Workload, read_job, read_stateful_set, read_workload
from vgpu_kube.scheduling.allocator import Undecided
from vgpu_kubectl.advice.budgets import parse_budgets
from vgpu_kubectl.advice.facts import Facts
from vgpu_kubectl.explain.reasons import Cause, Reason
from vgpu_kubectl.explain.unscheduled.gangs import sentences
from vgpu_kubectl.explain.unscheduled.gangs.partial import (
    GpuPod,
    Holders,
    PartialWorkload,
    find_partial,
    list_awaited,
    read_gpu_pod,
    sort_holders,
)
from vgpu_kubectl.explain.unscheduled.gangs.rivals import NamespaceObjects, read_gangs
from vgpu_kubectl.explain.unscheduled.placement import Placement
from vgpu_kubectl.explain.unscheduled.tenant import scheduler_message
from vgpu_kubectl.explain.unscheduled.tenant.limits import BUDGET_HAS_ROOM, SOONER
from vgpu_kubectl.model.snapshot import Snapshot
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import Forbidden, NotFound

_IS_BOUND, _IS_CHARGED = attrgetter("is_bound"), attrgetter("is_charged")
_MAX_PLACEMENTS = 20  # Each visits every node.


class Deadlocks:
    """The cluster's workloads at one moment, as far as the user may list them. They are read when a pod first needs them."""

    def __init__(self, api: Api) -> None:
        self._api = api
        self._controllers = cache(self._read_controllers)
        self._partial = cache(self._find_partial)
        self._of_budget = cache(self._sort_budget)
        self._facts = cache(partial(Facts, api))
        self._gangs = cache(self._read_gangs)
        self._awaited = cache(self._list_awaited)
        self._of_gpus: dict[tuple[str, Workload], Holders | None] = {}

    def explain(self, pod: Document, claims: Sequence[Document], found: Sequence[Reason], snapshot: Snapshot) -> list[Reason]:
        """Returns the reasons to add to those that were `found` for an unscheduled pod."""
        namespace, workload, causes = pod["metadata"]["namespace"], read_workload(pod), {reason.cause for reason in found}
        if any(reason.subject == BUDGET_HAS_ROOM for reason in found):
            return self._explain_held(pod, claims)
        if Cause.BUDGET in causes:
            return _explain_holders(self._of_budget(namespace), workload, Cause.BUDGET)
        if Cause.OBSTACLE in causes or Cause.SHORTAGE not in causes or not (workload and workload.can_be_gang):
            return []
        if not (own := self._partial(namespace, workload, _IS_BOUND)) or not own.started:
            return []
        if not snapshot.hidden.isdisjoint(("pods", "resourceclaims", "resourceslices")):
            is_short = scheduler_message.lacks_gpus(pod)
            return [Reason(Cause.CAVEAT, sentences.explain_own_count(own))] if is_short else []
        if (namespace, workload) not in self._of_gpus and len(self._of_gpus) < _MAX_PLACEMENTS:
            self._of_gpus[namespace, workload] = self._sort_gpus(pod, claims, snapshot)
        holders = self._of_gpus.get((namespace, workload))
        return _explain_holders(holders, workload, Cause.CAVEAT) if holders else []

    def _explain_held(self, pod: Document, claims: Sequence[Document]) -> list[Reason]:
        """Explains a rejected pod that fits, if the room is held for a gang."""
        namespace = pod["metadata"]["namespace"]
        if (gangs := self._gangs(namespace)) is None:
            return []
        amount = sum(map(self._facts(namespace).calculator.charge, claims), Amount())
        rival = gangs.find_rival(read_workload(pod), pod["metadata"].get("uid", ""), amount)
        if not (rival and (gang := self._partial(namespace, rival, _IS_CHARGED))):
            return []
        held = sentences.explain_held(gang, self._awaited(namespace, rival))
        return [Reason(Cause.DEADLOCK, held, subject=BUDGET_HAS_ROOM), Reason(Cause.OBSTACLE_REMEDY, SOONER)]

    def _read_gangs(self, namespace: str) -> Gangs | None:
        """Returns None if the namespace has no budget, or the user cannot read it."""
        facts = self._facts(namespace)
        with suppress(Forbidden, NotFound):
            for budget in parse_budgets([self._api.get(f"/api/v1/namespaces/{namespace}")]):
                objects = NamespaceObjects(
                    pods=facts.objects("pods", namespace),
                    claims=facts.objects("resourceclaims", namespace),
                    templates=facts.objects("resourceclaimtemplates", namespace),
                    find=partial(self._find_controller, namespace),
                    charge=facts.calculator.charge,
                )
                return read_gangs(budget, objects)
        return None

    def _list_awaited(self, namespace: str, gang: Workload) -> list[str]:
        return list_awaited(gang, self._pods[namespace].values())

    def _sort_budget(self, namespace: str) -> Holders:
        return self._sort(filter(_IS_CHARGED, self._pods.get(namespace, {}).values()), _IS_CHARGED)

    def _sort_gpus(self, pod: Document, claims: Sequence[Document], snapshot: Snapshot) -> Holders | None:
        """Returns None if the pod does not lack GPUs, or if that is unknown."""
        with suppress(Undecided):
            placement = Placement(pod, claims, snapshot)
            if any(map(placement.has_gpus, placement.eligible)):
                return None
            devices = {device.id for _, _, device in placement.matches()}
            holdings = (holding for node in placement.eligible for holding in node.holdings)
            in_the_way = (holding for holding in holdings if any(use.device in devices for use in holding.allocations))
            names = (name.partition("/") for holding in in_the_way for name in holding.holders)
            return self._sort(filter(None, (self._pods.get(space, {}).get(name) for space, _, name in names)), _IS_BOUND)
        return None

    def _sort(self, pods: Iterable[GpuPod], has_started: Callable[[GpuPod], bool]) -> Holders:
        return sort_holders(pods, lambda pod: pod.member and self._partial(pod.namespace, pod.member.workload, has_started))

    def _find_partial(self, namespace: str, workload: Workload, has_started: Callable[[GpuPod], bool]) -> PartialWorkload | None:
        pods = self._members.get((namespace, workload))
        return find_partial(pods, has_started, partial(self._find_controller, namespace)) if pods else None

    def _find_controller(self, namespace: str, controller: Workload) -> Job | StatefulSet | None:
        return self._controllers("jobs" if controller.is_job else "statefulsets").get((namespace, controller.uid))

    def _read_controllers(self, resource: str) -> Mapping[tuple[str, str], Job | StatefulSet]:
        """Returns them by namespace and UID. Without permission, a workload is as large as the pods that it has."""
        read = read_job if resource == "jobs" else read_stateful_set
        for namespace in ("", self._api.namespace):
            with suppress(Forbidden, NotFound):
                listed = self._api.in_full().list_all(resource, namespace=namespace)
                return {(found["metadata"]["namespace"], found["metadata"]["uid"]): read(found) for found in listed}
        return {}

    @cached_property
    def _pods(self) -> Mapping[str, Mapping[str, GpuPod]]:
        """By namespace and name."""
        pods = defaultdict[str, dict[str, GpuPod]](dict)
        for pod in filter(None, self._api.read_each("pods", read_gpu_pod)):
            pods[pod.namespace][pod.name] = pod
        return pods

    @cached_property
    def _members(self) -> Mapping[tuple[str, Workload], Sequence[GpuPod]]:
        members = defaultdict[tuple[str, Workload], list[GpuPod]](list)
        for pod in (pod for pods in self._pods.values() for pod in pods.values()):
            if pod.member and not pod.is_terminating:
                members[pod.namespace, pod.member.workload].append(pod)
        return members


def _explain_holders(holders: Holders, own: Workload | None, cause: Cause) -> list[Reason]:
    """Gives a single workload the lesser `cause`, because it is usually a sweep or a service that works with fewer pods."""
    if holders.can_end or not holders.partial or not all(gang.waiting for gang in holders.partial):
        return []
    if holders.partial[1:]:
        return [Reason(Cause.DEADLOCK, sentences.explain_deadlock(holders.partial))]
    (gang,) = holders.partial
    explain = sentences.explain_stuck if gang.workload == own else sentences.explain_stuck_rival
    return [Reason(cause, explain(gang, holders.services))]
