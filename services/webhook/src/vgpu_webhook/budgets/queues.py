"""Keeps a queue of the waiting pods of each namespace, and says whether it is a pod's turn."""

import time
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping
from functools import cache, partial
from itertools import chain

from vgpu_kube import fields
from vgpu_kube.budgets import CORES_LABEL, MEMORY_LABEL, Amount, GpuBudget, UnscheduledPod, parse_budget
from vgpu_kube.cluster.kept import version_of
from vgpu_kube.cluster.watched import Key
from vgpu_kube.connection import Document
from vgpu_kube.pods.gangs import Gang, Gangs, Pod, Taken
from vgpu_kube.pods.workloads import Workload, read_workload
from vgpu_state import driver
from vgpu_state.errors import MalformedInput, NotReady
from vgpu_webhook.budgets.policy.demands import Demands
from vgpu_webhook.budgets.policy.queue import Need, PendingPod, Queue, Room, WaitingPod
from vgpu_webhook.budgets.policy.sentences import explain_held, explain_reserved
from vgpu_webhook.budgets.usage import UsageCache
from vgpu_webhook.budgets.workloads import Workloads

_AmountOf = Callable[[Need], Amount | None]
_Holders = Mapping[Workload | None, Mapping[str, Pod]]
"""The pods that have claims, by workload and UID."""


class Queues:
    """The queues, as the watches have them. `listeners` are called with a namespace whose pods or controllers have changed.

    The parameters `started` have the amounts of the pods with claims, by UID.
    """

    def __init__(self, usage: UsageCache, workloads: Workloads) -> None:
        self.listeners: list[Callable[[str], None]] = []
        self._cluster = usage.cluster
        self._usage = usage
        self._workloads = workloads
        self._amount_of = usage.amount_of
        self._queues: dict[str, Queue] = {}
        self._gated: dict[str, dict[Workload, dict[str, PendingPod]]] = {}  # by namespace, workload and UID
        self._sizes: dict[str, dict[str, tuple[Document, Amount]]] = {}  # by namespace and template
        usage.cluster.device_listeners.append(self._sizes.clear)
        usage.pods.listeners.append(self._note_pod)
        workloads.listeners.append(self._note_controller)

    def get(self, namespace: str) -> Queue:
        return self._queues.get(namespace) or Queue()

    def has_budget(self, namespace: str) -> bool:
        return self._with_budget(namespace) is not None

    async def wait_queued(self, namespace: str, pod: Document) -> None:
        """Waits until a late watch has a pod that may belong to a gang. Out of turn, it could cause a deadlock."""
        workload, pods = read_workload(pod), self._usage.pods

        def has_pod() -> bool:
            return self.get(namespace).get(pod["metadata"]["uid"]) is not None or pods.version >= version_of(pod)

        while workload and workload.can_be_gang and not (pods.fault or await pods.catch_up(has_pod)):
            pass

    async def look_up_workloads(self, namespace: str, started: Iterable[str], starting: Iterable[str] = ()) -> bool:
        """Reads what the watches do not know of the namespace's gangs. Returns False, without waiting, if that is nothing.

        `starting` are the UIDs of the pods under review.
        """
        members = (self._workloads.member_of(namespace, uid) for uid in starting)
        workloads = {*self.get(namespace).workloads, *(member.workload for member in members if member)}
        return await self._workloads.look_up(namespace, workloads, pod_uids=started)

    def explain_out_of_turn(
        self, budget: GpuBudget, pod_uid: str, amount: Amount, started: Mapping[str, Amount]
    ) -> tuple[str, ...]:
        """Returns an error if the claims of a starting pod would take room that is held for another pod or workload.

        `budget` is the one that admits the claims. The watch can still have a smaller one, in which no earlier pod has a turn.
        """
        namespace, room = budget.namespace, self._read_room(budget, started)
        queue, member = self.get(namespace), self._workloads.member_of(namespace, pod_uid)
        if (pod := queue.get(pod_uid)) and not pod.was_gated:
            obstacle = queue.find_obstacle(pod, room)
        else:
            obstacle = room.read_gangs().find_rival(member.workload if member else None, pod_uid, amount)
        match obstacle:
            case WaitingPod(name=name):
                return (explain_held(namespace, name),)
            case Workload() as gang:
                return (explain_reserved(namespace, gang),)
        return ()

    def read_room(self, namespace: str) -> Room | None:
        """Returns the room as the watches have it. None if the budget is malformed, because no claim is admitted then."""
        try:
            budget = parse_budget(document) if (document := self._with_budget(namespace)) else None
        except MalformedInput:
            return None
        return self._read_room(budget) if budget else _unlimited_room(namespace)

    def _read_room(self, budget: GpuBudget, started: Mapping[str, Amount] | None = None) -> Room:
        """Returns the room in this budget. `started` defaults to the watches."""
        namespace = budget.namespace
        demands, amount_of = self._usage.demands(namespace), cache(partial(self._size_of_need, namespace))
        used, stored = sum((claim.amount for claim in demands.charged()), Amount()), demands.sum_by_pod()
        holders = self._group(namespace, stored if started is None else started, amount_of)
        total = sum((pod.amount for pods in holders.values() for pod in pods.values()), used - sum(stored.values(), Amount()))
        taken = Taken(total, self._sum_services(namespace, holders, demands))
        growing, lost = self._workloads.find_growing(namespace), self._workloads.find_lost(namespace)
        read_gang = partial(self._read_gang, namespace, holders, lost, amount_of)
        workloads = {uid: workload for workload, pods in holders.items() for uid in pods}
        return Room(
            budget=budget,
            now_s=time.monotonic(),
            used=used,
            holders=holders,
            amount_of=amount_of,
            has_claims=lambda pod: not demands.deferrals.lacks_claims(pod),
            job_of=partial(self._workloads.job_of, namespace),
            read_gangs=partial(Gangs, budget, taken, workloads, read_gang=read_gang, growing=growing),
            is_settled=not growing and holders.keys().isdisjoint(lost),
        )

    def _group(self, namespace: str, started: Mapping[str, Amount], amount_of: _AmountOf) -> _Holders:
        """Groups the pods by workload. One that has the first of its claims counts with all of them."""
        holders, queue = defaultdict[Workload | None, dict[str, Pod]](dict), self.get(namespace)
        for uid, amount in started.items():
            member, waiting = self._workloads.member_of(namespace, uid), queue.get(uid)
            whole = amount.or_more(amount_of(waiting.need) or amount) if waiting else amount
            holders[member.workload if member else None][uid] = Pod(member.part if member else "", whole)
        return dict(holders)

    def _sum_services(self, namespace: str, holders: _Holders, demands: Demands) -> Amount:
        generated = (
            pod.amount for workload, pods in holders.items() if workload and workload.is_service for pod in pods.values()
        )
        others = (amount for amount, uids in demands.list_ungenerated() if self._workloads.has_service(namespace, uids))
        return sum(chain(generated, others), Amount())

    def _read_gang(
        self, namespace: str, holders: _Holders, lost: Mapping[Workload, Amount], amount_of: _AmountOf, workload: Workload
    ) -> Gang | None:
        if not self._workloads.can_be_gang(namespace, workload):
            return None
        started = holders.get(workload, {})
        ungated = (pod for pod in self.get(namespace).pods_of(workload) if not pod.was_gated)
        pending = chain(ungated, self._gated.get(namespace, {}).get(workload, {}).values())
        waiting = (
            Pod(pod.member.part, amount_of(Need(pod.templates, is_gated=False, group="")) or Amount())
            for pod in pending
            if pod.member and pod.uid not in started
        )
        stated = self._workloads.count_stated(namespace, workload)
        return Gang(started=started.values(), waiting=waiting, stated=stated, lost=lost.get(workload, Amount()))

    def _with_budget(self, namespace: str) -> Document | None:
        """Returns the Namespace if it has a budget, and is not excluded from the webhook."""
        document = self._cluster.namespaces.get("", namespace)
        labels = fields.labels(document) if document else {}
        return document if labels.keys() & {MEMORY_LABEL, CORES_LABEL} and labels.get(driver.OPT_OUT_LABEL) != "off" else None

    def _size_of_need(self, namespace: str, need: Need) -> Amount | None:
        """Returns None if a template is missing or has no known size. Kubernetes retries by itself when a template is created."""
        if need.is_gated:
            return Amount()
        total = Amount()
        sizes = self._sizes.setdefault(namespace, {})
        for name in need.templates:
            if (template := self._cluster.templates.get(namespace, name)) is None:
                return None
            if name not in sizes or sizes[name][0] is not template:
                try:
                    sizes[name] = template, self._amount_of({"spec": self._cluster.claim_spec(template["spec"]["spec"])})
                except MalformedInput, NotReady:
                    return None
            total += sizes[name][1]
        return total

    def _note_pod(self, key: Key, before: UnscheduledPod | None, now: UnscheduledPod | None) -> None:
        namespace, waits = key[0], now if isinstance(now, WaitingPod) else None
        queue = self._queues.setdefault(namespace, Queue())
        if isinstance(before, WaitingPod) and not (waits and waits.uid == before.uid):
            queue.remove(before.uid)
        if waits:
            self._put(namespace, waits)
        self._note_gated(namespace, before, now)
        if not queue:
            del self._queues[namespace]
            self._sizes.pop(namespace, None)
        self._notify(namespace)

    def _note_gated(self, namespace: str, before: UnscheduledPod | None, now: UnscheduledPod | None) -> None:
        """Keeps the pods that have or had a scheduling gate. They leave the queue long before they are charged."""
        gated = self._gated.setdefault(namespace, {})
        if isinstance(before, PendingPod) and before.was_gated and before.workload:
            del gated[before.workload][before.uid]
            if not gated[before.workload]:
                del gated[before.workload]
        if isinstance(now, PendingPod) and now.was_gated and now.workload:
            gated.setdefault(now.workload, {})[now.uid] = now
        if not gated:
            del self._gated[namespace]

    def _note_controller(self, namespace: str, controller: Workload) -> None:
        for pod in list(self.get(namespace).pods_of(controller)):
            self._put(namespace, pod)
        self._notify(namespace)

    def _put(self, namespace: str, pod: WaitingPod) -> None:
        self._queues[namespace].put(pod.as_member_of(self._workloads.job_of(namespace, pod.workload)))

    def _notify(self, namespace: str) -> None:
        for listener in self.listeners:
            listener(namespace)


def _unlimited_room(namespace: str) -> Room:
    budget = GpuBudget(namespace=namespace)
    return Room(
        budget=budget,
        now_s=time.monotonic(),
        used=Amount(),
        holders=(),
        amount_of=lambda _: Amount(),
        has_claims=lambda _: False,
        job_of=lambda _: None,
        read_gangs=partial(Gangs, budget, Taken(Amount(), Amount()), {}, read_gang=lambda _: None, growing=frozenset()),
        is_settled=True,
    )
