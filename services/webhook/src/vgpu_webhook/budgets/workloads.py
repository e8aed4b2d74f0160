"""Knows the Jobs, and the workload of each pod with a claim, in the namespaces with a budget.

A claim names its pod, but not that pod's controller, and only unscheduled pods are watched. So this remembers each pod's workload
while it waits. It lists a namespace's pods if it has missed one, as after a restart.
"""

import time
from collections.abc import Callable, Iterable
from contextlib import aclosing
from dataclasses import dataclass, field

from vgpu_kube import fields
from vgpu_kube.budgets import CORES_LABEL, MEMORY_LABEL, UnscheduledPod
from vgpu_kube.cluster.watched import Key, WatchCache
from vgpu_kube.connection import Document, KubeApi
from vgpu_kube.errors import ApiNotFound
from vgpu_kube.pods.workloads import Job, Workload, read_job, read_workload
from vgpu_webhook.budgets.policy.growth import Growth
from vgpu_webhook.budgets.policy.queue import WaitingPod
from vgpu_webhook.budgets.usage import UsageCache
from vgpu_webhook.recovery.policy.rejections import Subject

_UNFINISHED = "status.phase!=Succeeded,status.phase!=Failed"
_SPARE_ENTRIES = 100


@dataclass(slots=True)
class _Known:
    """A namespace's workloads by pod UID, and the Jobs that were read because the watch lacked them. None: there is none."""

    workloads: dict[str, Workload | None] = field(default_factory=dict)
    jobs: dict[Workload, Job | None] = field(default_factory=dict)
    growth: Growth = field(default_factory=Growth)
    most_entries: int = _SPARE_ENTRIES


class Workloads:
    """Watches the cluster's Jobs once a budget exists. `job_listeners` are called with the namespace of a changed Job, and it."""

    def __init__(self, api: KubeApi, usage: UsageCache) -> None:
        self.job_listeners: list[Callable[[str, Workload], None]] = []
        self._api = api
        self._usage = usage
        self._jobs = WatchCache(api, "/apis/batch/v1/jobs", read_job, on_change=self._note_job)
        self._known: dict[str, _Known] = {}
        usage.cluster.namespaces.listeners.append(self._note_namespace)
        usage.pods.listeners.append(self._note_pod)

    async def serve(self) -> None:
        """Runs until cancelled."""
        await self._usage.wait_needed()
        await self._jobs.serve()

    def workload_of(self, namespace: str, pod_uid: str) -> Workload | None:
        return known.workloads.get(pod_uid) if (known := self._known.get(namespace)) else None

    def job_of(self, namespace: str, workload: Workload | None) -> Job | None:
        """Returns None if the workload is no Job, or is not known."""
        if workload is None or not workload.is_job:
            return None
        if (job := self._jobs.get(namespace, workload.name)) and job.uid == workload.uid:
            return job
        return known.jobs.get(workload) if (known := self._known.get(namespace)) else None

    def find_growing(self, namespace: str) -> frozenset[Workload]:
        return known.growth.find_growing(time.monotonic()) if (known := self._known.get(namespace)) else frozenset()

    async def look_up(self, namespace: str, workloads: Iterable[Workload], *, pod_uids: Iterable[str]) -> bool:
        """Reads those of the pods and Jobs that are not known. Returns False, without waiting, if there are none.

        Raises:
            ApiUnavailable, ApiRejected: as for any request.
        """
        if (known := self._known.get(namespace)) is None:
            return False
        uids = set(pod_uids)
        if unknown_pods := uids - known.workloads.keys():
            listed = await self._list_pods(namespace)
            known.workloads = dict.fromkeys(unknown_pods) | known.workloads | listed
        jobs = {workload for workload in (*workloads, *map(known.workloads.get, uids)) if workload and workload.is_job}
        unknown_jobs = [job for job in jobs - known.jobs.keys() if self.job_of(namespace, job) is None]
        for job in unknown_jobs:
            known.jobs[job] = await self._get_job(namespace, job)
            self._notify(namespace, job)
        return bool(unknown_pods or unknown_jobs)

    async def _list_pods(self, namespace: str) -> dict[str, Workload | None]:
        workloads: dict[str, Workload | None] = {}
        async with aclosing(
            self._api.pages(f"/api/v1/namespaces/{namespace}/pods", query={"fieldSelector": _UNFINISHED})
        ) as pages:
            async for page in pages:
                pods = (pod for pod in page["items"] if pod["spec"].get("resourceClaims"))
                workloads |= {pod["metadata"]["uid"]: read_workload(pod) for pod in pods}
        return workloads

    async def _get_job(self, namespace: str, workload: Workload) -> Job | None:
        try:
            job = read_job(await self._api.request("GET", f"{Subject(namespace, 'Job', workload.name).path}/status"))
        except ApiNotFound:
            return None
        return job if job.uid == workload.uid else None

    def _note_namespace(self, key: Key, _before: Document | None, now: Document | None) -> None:
        if now is not None and {MEMORY_LABEL, CORES_LABEL} & fields.labels(now).keys():
            self._known.setdefault(key[1], _Known())
        else:
            self._known.pop(key[1], None)

    def _note_pod(self, key: Key, before: UnscheduledPod | None, now: UnscheduledPod | None) -> None:
        if (known := self._known.get(key[0])) is None or not isinstance(now, WaitingPod):
            return
        if now.workload and not (before and before.uid == now.uid):
            known.growth.note_new_pod(now.workload, time.monotonic())
        if len(known.workloads) > known.most_entries:
            live = self._usage.demands(key[0]).deferrals
            known.workloads = {
                uid: workload for uid, workload in known.workloads.items() if uid in live.owned or uid in live.pods
            }
            known.jobs.clear()
            known.most_entries = 2 * len(known.workloads) + _SPARE_ENTRIES
        known.workloads[now.uid] = now.workload

    def _note_job(self, key: Key, before: Job | None, now: Job | None) -> None:
        for job in filter(None, (before, now)):
            self._notify(key[0], Workload("batch", "Job", key[1], job.uid))

    def _notify(self, namespace: str, job: Workload) -> None:
        for listener in self.job_listeners:
            listener(namespace, job)
