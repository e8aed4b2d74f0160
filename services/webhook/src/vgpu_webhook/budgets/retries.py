"""Makes Kubernetes retry the claims of waiting pods when their budget has room, by changing an annotation of each.

Kubernetes does not know why a claim was rejected, and backs off for up to 1000 s. A change of the pod ends that pause. Each
replica does this on its own: the pod's resourceVersion lets only one of them write.

Source: kubernetes, pkg/controller/resourceclaim/controller.go
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Collection, Sequence
from functools import cache, partial

import structlog

from vgpu_daemon.faults import Fault
from vgpu_daemon.waiting import is_set_within
from vgpu_kube import fields
from vgpu_kube.budgets import CORES_LABEL, MEMORY_LABEL, Amount, GpuBudget, UnscheduledPod, parse_budget
from vgpu_kube.cluster.watched import Key
from vgpu_kube.connection import Document, KubeApi
from vgpu_kube.errors import ApiConflict, ApiNotFound, ApiRejected, ApiUnavailable
from vgpu_state import driver
from vgpu_state.errors import MalformedInput, NotReady
from vgpu_webhook.budgets.policy.queue import Need, Queue, Room, WaitingPod
from vgpu_webhook.budgets.usage import AmountOf, UsageCache
from vgpu_webhook.cluster.retry import request_retry
from vgpu_webhook.cluster.view import ClusterView

_log = structlog.get_logger()

_BATCH_S = 0.05  # The changes of this period share one plan.
_POLL_S = 1.0


class Retries:
    """Keeps a queue for each namespace with waiting pods. It reads only the watches."""

    def __init__(self, api: KubeApi, cluster: ClusterView, usage: UsageCache, amount_of: AmountOf) -> None:
        self._api = api
        self._cluster = cluster
        self._usage = usage
        self._amount_of = amount_of
        self._queues: dict[str, Queue] = {}
        self._limited: set[str] = set()  # A namespace stays here after its budget is removed, until its queue is empty.
        self._sizes: dict[str, dict[str, tuple[Document, Amount]]] = {}  # by namespace and template
        self._due: set[str] = set()
        self._has_news = asyncio.Event()
        self._fault = Fault()
        cluster.claims.listeners.append(lambda key, _before, _now: self._note_change(key[0]))
        cluster.namespaces.listeners.append(lambda key, _before, _now: self._note_namespace(key[1]))
        cluster.device_listeners.append(self._note_devices)
        usage.pods.listeners.append(self._note_pod)

    def find_overtaken(self, namespace: str, pod_name: str) -> str | None:
        """Returns the name of an earlier pod whose room the claims of this one would take."""
        pod = self._usage.pods.get(namespace, pod_name)
        if not isinstance(pod, WaitingPod) or (room := self._room(namespace)) is None:
            return None
        overtaken = self._queues[namespace].find_overtaken(pod, room)
        return overtaken.name if overtaken else None

    def has_sibling(self, namespace: str, pod: WaitingPod) -> bool:
        """Whether a pod of the same controller waits."""
        return namespace in self._queues and self._queues[namespace].has_sibling(pod)

    def select_admitted(self, namespace: str, new_pods: Sequence[WaitingPod]) -> Sequence[WaitingPod]:
        """Returns those of the pods for which the budget or its queue has room."""
        if not self._with_budget(namespace) or (room := self._room(namespace)) is None:
            return new_pods
        return self._queues.get(namespace, Queue()).select_admitted(new_pods, room)

    async def adopt(self, namespaces: Collection[str]) -> None:
        """Retries the waiting pods of these namespaces even without a budget, until none is left."""
        if not namespaces:
            return
        await self._usage.ensure_pods()
        for namespace in self._queues.keys() & namespaces:
            self._limited.add(namespace)
            self._note_change(namespace)

    async def serve(self) -> None:
        """Runs until cancelled."""
        await self._cluster.wait_known()
        await self._usage.pods.wait_listed()
        while True:
            await is_set_within(self._has_news, _POLL_S if self._due else None)
            await asyncio.sleep(_BATCH_S)
            self._has_news.clear()
            due = self._due
            self._due = set()
            await asyncio.gather(*map(self._advance_or_log, due))

    async def _advance_or_log(self, namespace: str) -> None:
        try:
            await self._advance(namespace)
        except Exception:  # noqa: BLE001 - one namespace's objects must not stop the reviews, and Kubernetes retries later anyway
            _log.exception("the pods that wait for a budget cannot be retried", namespace=namespace)

    async def _advance(self, namespace: str) -> None:
        queue = self._queues.get(namespace)
        if queue is None or (room := self._room(namespace)) is None:
            return
        pods = queue.advance(room, time.monotonic())
        if queue.has_turns:
            self._due.add(namespace)
        for pod in pods:
            await self._retry(namespace, pod)

    async def _retry(self, namespace: str, pod: WaitingPod) -> None:
        """Annotates the pod. If that has no effect, its queue returns it again."""
        try:
            await request_retry(self._api, f"/api/v1/namespaces/{namespace}/pods/{pod.name}", str(pod.version))
        except (ApiConflict, ApiNotFound):
            pass  # Any other change of the pod has the same effect.
        except (ApiUnavailable, ApiRejected) as exc:
            if self._fault.begins(str(exc.status) if isinstance(exc, ApiRejected) else "unreachable"):
                _log.warning(
                    "a pod that waits for its budget cannot be retried", namespace=namespace, pod=pod.name, reason=str(exc)
                )
        else:
            self._fault.end()

    def _room(self, namespace: str) -> Room | None:
        """Returns None if the budget is malformed, because no claim is admitted then."""
        try:
            budget = parse_budget(document) if (document := self._with_budget(namespace)) else None
        except MalformedInput:
            return None
        if budget is None:
            return Room(
                budget=GpuBudget(namespace=namespace), used=Amount(), amount_of=lambda _: Amount(), has_claims=lambda _: False
            )
        demands = self._usage.demands(namespace)
        return Room(
            budget=budget,
            used=sum((claim.amount for claim in demands.charged()), Amount()),
            amount_of=cache(partial(self._size_of_need, namespace)),
            has_claims=lambda pod: not demands.deferrals.lacks_claims(pod),
        )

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
                except (MalformedInput, NotReady):
                    return None
            total += sizes[name][1]
        return total

    def _note_pod(self, key: Key, before: UnscheduledPod | None, now: UnscheduledPod | None) -> None:
        namespace = key[0]
        waited, waits = (pod if isinstance(pod, WaitingPod) else None for pod in (before, now))
        if waited or waits:
            queue = self._queues.setdefault(namespace, Queue())
            queue.replace(waited, waits)
            if not queue:
                del self._queues[namespace]
                self._sizes.pop(namespace, None)
        self._note_namespace(namespace)

    def _note_namespace(self, namespace: str) -> None:
        if namespace not in self._queues:
            self._limited.discard(namespace)
        elif self._with_budget(namespace):
            self._limited.add(namespace)
        self._note_change(namespace)

    def _note_devices(self) -> None:
        self._sizes.clear()
        for namespace in self._limited:
            self._note_change(namespace)

    def _note_change(self, namespace: str) -> None:
        if namespace in self._limited:
            self._due.add(namespace)
            self._has_news.set()
