"""Reports the usage of converted pods in `status.used` of ResourceQuotas.

`kubectl describe quota` shows it, and the API server checks unconverted pods against it. The quota controller resets `requests.`
keys whenever it recalculates a quota. It ignores status updates, so restoring them causes no loop.

Replicas can calculate different values, for example with different settings. The highest stays: a replica lowers a value only
when its own result has changed, or at a resync.

Source: kubernetes pkg/controller/resourcequota/resource_quota_controller.go.
"""

import asyncio
import time
from collections import Counter, deque
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass

import structlog

from vgpu_kube.cluster.watched import Key, WatchCache
from vgpu_kube.connection import KubeApi
from vgpu_kube.documents import JsonObject
from vgpu_kube.errors import ApiConflict, ApiNotFound, ApiRejected, ApiUnavailable
from vgpu_kube.pods.legacy_names import HAMI
from vgpu_webhook.admission import Document
from vgpu_webhook.cluster.gone import DeletedUids
from vgpu_webhook.cluster.write_limit import WriteDeferred, WriteLimit
from vgpu_webhook.conversion.quota.policy.charges import Charges, amount_in, format_amount
from vgpu_webhook.conversion.quota.policy.retries import controller_of
from vgpu_webhook.conversion.quota.usage import NOT_TERMINATED, CountedPod, QuotaUsage

_log = structlog.get_logger()

_PAUSE_S, _RETRY_S = 1.0, 10.0
_NEW_S = 300.0  # a controller needs less for its largest batch of pods
_RESYNC_S = 300.0  # unconverted pods are not watched
# Kubernetes also counts claims for this key if a DeviceClass has the name as its extendedResourceName. Only its controller can
# tell whether a higher value is outdated.
_NEVER_LOWERED = f"requests.{HAMI.count}"
_HIGHER = "if the usage keeps changing, check that the webhook's replicas have the same version and settings"


@dataclass(slots=True, kw_only=True)
class _Reported:
    """What this replica remembers of a namespace. `total` is its last result."""

    limit: WriteLimit
    total: Charges | None = None
    is_resync_due: bool = False
    has_warned: bool = False


class QuotaStatus:
    """Updates `status.used` of the quotas. Several replicas may run at once.

    `is_installed` returns whether the conversion is installed, and with it the permissions. `gone_pods` has the converted pods
    that have recently terminated.
    """

    def __init__(self, api: KubeApi, usage: QuotaUsage, is_installed: Callable[[], bool]) -> None:
        self.is_installed = is_installed
        self.gone_pods = DeletedUids()
        self._api = api
        self._usage = usage
        self._outdated: set[str] = set()
        self._overwritten: set[str] = set()  # namespaces in which only a quota has changed
        self._reported: dict[str, _Reported] = {}
        self._appeared: deque[tuple[float, str, str]] = deque()  # the time, the controller's UID and the pod's
        self._quotas = WatchCache(api, "/api/v1/resourcequotas", self._keep_quota, on_change=self._note)
        mark = usage.accounting.settings.mark
        self._pods = WatchCache(api, "/api/v1/pods", _keep_pod, fields=NOT_TERMINATED, labels=mark, on_change=self._note_pod)

    async def serve(self) -> None:
        """Updates the quotas whenever the component is installed, until cancelled."""
        while True:
            if self.is_installed():
                async with asyncio.TaskGroup() as group:
                    tasks = [group.create_task(work) for work in (self._quotas.serve(), self._pods.serve(), self._resync())]
                    await self._update_while_installed()
                    for task in tasks:
                        task.cancel()
            await asyncio.sleep(_PAUSE_S)

    def has_quota(self, namespace: str) -> bool:
        """Returns whether the watch has seen a quota for the conversion's resources in the namespace. It can be late."""
        return any(used and its_namespace == namespace for its_namespace, used in self._quotas)

    def new_pods(self, namespace: str, controller: str, listed: Iterable[CountedPod]) -> set[str]:
        """The UIDs of the pods that a controller has created recently. `listed` can be ahead of the watch."""
        since_s = time.monotonic() - _NEW_S
        watched = {uid for at_s, owner, uid in self._appeared if owner == controller and at_s > since_s}
        return watched | {pod.uid for pod in listed if pod.controller == controller and not self._pods.get(namespace, pod.name)}

    async def _resync(self) -> None:
        while True:
            namespaces = {namespace for namespace, _ in self._quotas}
            self._outdated |= namespaces
            self._reported = {namespace: reported for namespace, reported in self._reported.items() if namespace in namespaces}
            for reported in self._reported.values():
                reported.is_resync_due = True
            await asyncio.sleep(_RESYNC_S)

    async def _update_while_installed(self) -> None:
        while self.is_installed():
            outdated, due, pause_s = self._outdated, self._outdated | self._overwritten, _PAUSE_S
            self._outdated, self._overwritten = set(), set()
            for namespace in due and due & {namespace for namespace, used in self._quotas if used}:
                try:
                    await (self._update(namespace) if namespace in outdated else self._restore(namespace))
                except ApiConflict, ApiNotFound, WriteDeferred:
                    (self._outdated if namespace in outdated else self._overwritten).add(namespace)
                except (ApiUnavailable, ApiRejected) as exc:
                    _log.warning("failed to update the usage of ResourceQuotas", namespace=namespace, reason=str(exc))
                    self._outdated.add(namespace)
                    pause_s = _RETRY_S
            await asyncio.sleep(pause_s)

    async def _restore(self, namespace: str) -> None:
        """Like `_update`, but at a limited rate, because the other client may react to it."""
        self._reported_for(namespace).limit.check()
        await self._update(namespace)

    async def _update(self, namespace: str) -> None:
        reported, quotas = self._reported_for(namespace), await self._usage.quotas(namespace)
        pods = await self._usage.pods(namespace, quotas, self._api.now().timestamp())
        total: Charges = sum((pod.charges for pod in pods), Counter())
        is_repeated = total == reported.total and not reported.is_resync_due
        changed = [(quota, used) for quota in quotas if (used := self._plan_used(quota, total, is_repeated=is_repeated))]
        for quota, used in changed:
            name, status = quota["metadata"]["name"], quota.get("status") or {}
            body = {**quota, "status": {**status, "used": {**status.get("used", {}), **used}}}
            await self._api.request("PUT", f"/api/v1/namespaces/{namespace}/resourcequotas/{name}/status", body=body)
            if is_repeated:
                reported.limit.note_write()
        if total == reported.total and not reported.has_warned and any(self._is_higher(quota, total) for quota in quotas):
            reported.has_warned = True
            _log.warning("another client reports a higher usage of a ResourceQuota", namespace=namespace, reason=_HIGHER)
        reported.total, reported.is_resync_due = total, False

    def _reported_for(self, namespace: str) -> _Reported:
        limit = WriteLimit(f"namespaces/{namespace}/resourcequotas", burst=20, interval_s=10)
        return self._reported.setdefault(namespace, _Reported(limit=limit))

    def _plan_used(self, quota: Document, total: Charges, *, is_repeated: bool) -> Mapping[str, str]:
        """The values of `status.used` that must change."""
        name, shown = quota["metadata"]["name"], self._used(quota)
        least = {key: amount or 0 for key, amount in shown.items() if is_repeated or key == _NEVER_LOWERED}
        actual = {key: max(total[name, key], least.get(key, 0)) for key in shown}
        return {key: format_amount(key, amount) for key, amount in actual.items() if amount != shown[key]}

    def _is_higher(self, quota: Document, total: Charges) -> bool:
        name = quota["metadata"]["name"]
        return any((amount or 0) > total[name, key] for key, amount in self._used(quota).items() if key != _NEVER_LOWERED)

    def _used(self, quota: Document) -> Mapping[str, int | None]:
        used = JsonObject(doc=quota).inner("status").inner("used")
        return {key: amount_in(used, key) for _, key in self._usage.accounting.hard([quota])}

    def _keep_quota(self, quota: Document) -> tuple[str, Mapping[str, int | None]]:
        # A new value of a `limits.` key triggers no update. Only replicas write it, and two that have seen different GPU sizes
        # would overwrite each other forever.
        used = {key: 0 if amount and key.startswith("limits.") else amount for key, amount in self._used(quota).items()}
        return quota["metadata"]["namespace"], used

    def _note(self, key: Key, before: object, _now: object) -> None:
        (self._outdated if before is None else self._overwritten).add(key[0])

    def _note_pod(self, key: Key, before: Document | None, now: Document | None) -> None:
        self.gone_pods.note(key, before, now)
        self._outdated.add(key[0])
        if before is None and now is not None and now["controller"]:
            self._appeared.append((time.monotonic(), now["controller"], now["metadata"]["uid"]))
            while self._appeared[0][0] < time.monotonic() - _NEW_S:
                self._appeared.popleft()


def _keep_pod(pod: Document) -> Document:
    return {"metadata": {"uid": pod["metadata"]["uid"]}, "node": pod["spec"].get("nodeName"), "controller": controller_of(pod)}
