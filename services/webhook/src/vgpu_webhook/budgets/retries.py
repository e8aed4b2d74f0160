"""Makes Kubernetes retry the claims of waiting pods when their budget has room, by changing an annotation of each.

Kubernetes does not know why a claim was rejected, and backs off for up to 1000 s. A change of the pod ends that pause. Each
replica does this on its own: the pod's resourceVersion lets only one of them write.

Source: kubernetes, pkg/controller/resourceclaim/controller.go
"""

import asyncio
from collections.abc import Collection
from contextlib import suppress

import structlog

from vgpu_daemon.faults import Fault
from vgpu_daemon.waiting import is_set_within
from vgpu_kube.connection import KubeApi
from vgpu_kube.errors import ApiConflict, ApiNotFound, ApiRejected, ApiUnavailable
from vgpu_webhook.budgets.policy.queue import WaitingPod
from vgpu_webhook.budgets.queues import Queues
from vgpu_webhook.budgets.usage import UsageCache
from vgpu_webhook.cluster.retry import request_retry
from vgpu_webhook.cluster.view import ClusterView

_log = structlog.get_logger()

_BATCH_S = 0.05  # The changes of this period share one plan.
_POLL_S = 1.0


class Retries:
    """Retries each waiting pod when its turn comes."""

    def __init__(self, api: KubeApi, cluster: ClusterView, usage: UsageCache, queues: Queues) -> None:
        self._api = api
        self._cluster = cluster
        self._usage = usage
        self._queues = queues
        self._limited: set[str] = set()  # A namespace stays here after its budget is removed, until its queue is empty.
        self._due: set[str] = set()
        self._has_news = asyncio.Event()
        self._fault = Fault()
        cluster.claims.listeners.append(lambda key, _before, _now: self._note_change(key[0]))
        cluster.namespaces.listeners.append(lambda key, _before, _now: self._note_namespace(key[1]))
        cluster.device_listeners.append(self._note_devices)
        queues.listeners.append(self._note_namespace)

    async def adopt(self, namespaces: Collection[str]) -> None:
        """Retries the waiting pods of these namespaces even without a budget, until none is left."""
        if not namespaces:
            return
        await self._usage.ensure_pods()
        for namespace in filter(self._queues.get, namespaces):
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
        if self._queues.has_budget(namespace) and self._queues.get(namespace):
            with suppress(ApiUnavailable, ApiRejected):  # The review of each retried claim tries again.
                await self._queues.look_up_workloads(namespace, self._list_holders(namespace))
        queue = self._queues.get(namespace)
        if not queue or (room := self._queues.read_room(namespace)) is None:
            return
        pods = queue.advance(room)
        if queue.depends_on_time(room):
            self._due.add(namespace)
        for pod in pods:
            await self._retry(namespace, pod)

    def _list_holders(self, namespace: str) -> list[str]:
        """Returns the UIDs of the pods whose workloads must be known.

        The watch omits a pod that has only `nvidia.com/gpu`, so each new one costs a list of the namespace's pods. Such pods are
        therefore included only while room is idle: a service among them can show that the room is held in vain.
        """
        demands = self._usage.demands(namespace)
        generated, others = list(demands.sum_by_pod()), [uid for _, uids in demands.list_ungenerated() for uid in uids]
        room = self._queues.read_room(namespace) if others else None
        return generated + others if room and self._queues.get(namespace).leaves_room_idle(room) else generated

    async def _retry(self, namespace: str, pod: WaitingPod) -> None:
        """Annotates the pod. If that has no effect, its queue returns it again."""
        try:
            await request_retry(self._api, f"/api/v1/namespaces/{namespace}/pods/{pod.name}", str(pod.version))
        except ApiConflict, ApiNotFound:
            pass  # Any other change of the pod has the same effect.
        except (ApiUnavailable, ApiRejected) as exc:
            if self._fault.begins(str(exc.status) if isinstance(exc, ApiRejected) else "unreachable"):
                _log.warning(
                    "a pod that waits for its budget cannot be retried", namespace=namespace, pod=pod.name, reason=str(exc)
                )
        else:
            self._fault.end()

    def _note_namespace(self, namespace: str) -> None:
        if not self._queues.get(namespace):
            self._limited.discard(namespace)
        elif self._queues.has_budget(namespace):
            self._limited.add(namespace)
        self._note_change(namespace)

    def _note_devices(self) -> None:
        for namespace in self._limited:
            self._note_change(namespace)

    def _note_change(self, namespace: str) -> None:
        if namespace in self._limited:
            self._due.add(namespace)
            self._has_news.set()
