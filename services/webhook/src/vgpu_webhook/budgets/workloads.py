"""Knows the workload of each pod with a claim, and what tells that workload's size, in the namespaces with a budget.

A claim names its pod, but not that pod's controller, and only unscheduled pods are watched. So this remembers each pod's workload
while it waits. It lists a namespace's pods if it has missed one, as after a restart.
"""

import asyncio
import time
from collections.abc import Callable, Container, Iterable
from contextlib import aclosing
from dataclasses import dataclass, field
from functools import partial

from vgpu_kube import fields
from vgpu_kube.budgets import CORES_LABEL, MEMORY_LABEL, Amount, UnscheduledPod
from vgpu_kube.cluster.watched import Key, WatchCache
from vgpu_kube.connection import Document, KubeApi
from vgpu_kube.errors import ApiNotFound
from vgpu_kube.pods.workloads import (
    Job,
    Member,
    StatefulSet,
    Workload,
    can_be_gang,
    count_stated,
    read_job,
    read_member,
    read_stateful_set,
)
from vgpu_webhook.budgets.policy.growth import Growth
from vgpu_webhook.budgets.policy.losses import Losses
from vgpu_webhook.budgets.policy.queue import PendingPod
from vgpu_webhook.budgets.usage import UsageCache
from vgpu_webhook.recovery.policy.rejections import Subject

_UNFINISHED = "status.phase!=Succeeded,status.phase!=Failed"
_SPARE_ENTRIES = 100


@dataclass(slots=True)
class _Known:
    """A namespace's `members` by pod UID, and the `controllers` that were read because the watch lacked them, or None.

    `statements` has a workload's latest member of each part and controller. It outlives that pod.
    """

    members: dict[str, Member | None] = field(default_factory=dict)
    statements: dict[Workload, dict[tuple[str, str], Member]] = field(default_factory=dict)
    controllers: dict[Workload, Job | StatefulSet | None] = field(default_factory=dict)
    growth: Growth = field(default_factory=Growth)
    losses: Losses = field(default_factory=Losses)
    most_entries: int = _SPARE_ENTRIES

    def add(self, uid: str, member: Member | None) -> None:
        self.members[uid] = member
        if member and member.number:
            key = member.stated_part, member.controller.name if member.controller else ""
            self.statements.setdefault(member.workload, {})[key] = member

    def keep_only(self, is_live: Callable[[str], bool]) -> None:
        self.members = {uid: member for uid, member in self.members.items() if is_live(uid)}
        live = {member.workload for member in self.members.values() if member}
        self.statements = {workload: members for workload, members in self.statements.items() if workload in live}
        self.controllers.clear()
        self.most_entries = 2 * len(self.members) + _SPARE_ENTRIES


class Workloads:
    """Watches the cluster's Jobs and StatefulSets once a budget exists. `listeners` get a changed one, after its namespace."""

    def __init__(self, api: KubeApi, usage: UsageCache) -> None:
        self.listeners: list[Callable[[str, Workload], None]] = []
        self._api = api
        self._usage = usage
        self._jobs = WatchCache[Job](
            api, "/apis/batch/v1/jobs", read_job, on_change=partial(self._note_controller, "batch", "Job")
        )
        self._stateful_sets = WatchCache[StatefulSet](
            api, "/apis/apps/v1/statefulsets", read_stateful_set, on_change=partial(self._note_controller, "apps", "StatefulSet")
        )
        self._known: dict[str, _Known] = {}
        usage.cluster.namespaces.listeners.append(self._note_namespace)
        usage.cluster.claims.listeners.append(self._note_claim)
        usage.pods.listeners.append(self._note_pod)

    async def serve(self) -> None:
        """Runs until cancelled."""
        await self._usage.wait_needed()
        async with asyncio.TaskGroup() as watches:
            watches.create_task(self._jobs.serve())
            watches.create_task(self._stateful_sets.serve())

    def member_of(self, namespace: str, pod_uid: str) -> Member | None:
        return known.members.get(pod_uid) if (known := self._known.get(namespace)) else None

    def job_of(self, namespace: str, workload: Workload | None) -> Job | None:
        """Returns None if the workload is no Job, or is not known."""
        job = self._find_controller(namespace, workload) if workload and workload.is_job else None
        return job if isinstance(job, Job) else None

    def can_be_gang(self, namespace: str, workload: Workload) -> bool:
        return can_be_gang(workload, partial(self._find_controller, namespace))

    def has_service(self, namespace: str, pod_uids: Iterable[str]) -> bool:
        """Whether one of the pods is known to belong to a service."""
        members = (self.member_of(namespace, uid) for uid in pod_uids)
        return any(member and member.workload.is_service for member in members)

    def count_stated(self, namespace: str, workload: Workload) -> dict[str, int]:
        """Returns how many pods the workload states for each of its parts."""
        members = known.statements.get(workload, {}) if (known := self._known.get(namespace)) else {}
        return count_stated(members.values(), partial(self._find_controller, namespace))

    def find_growing(self, namespace: str) -> frozenset[Workload]:
        """Omits Jobs. A JobSet's next part may be about to come, and a StatefulSet's watch may not show its new size yet."""
        growing = known.growth.find_growing(time.monotonic()) if (known := self._known.get(namespace)) else ()
        return frozenset(workload for workload in growing if not self.job_of(namespace, workload))

    def find_lost(self, namespace: str) -> dict[Workload, Amount]:
        return known.losses.find_lost(time.monotonic()) if (known := self._known.get(namespace)) else {}

    async def look_up(self, namespace: str, workloads: Iterable[Workload], *, pod_uids: Iterable[str]) -> bool:
        """Reads those of the pods and controllers that are not known. Returns False, without waiting, if there are none.

        Raises:
            ApiUnavailable, ApiRejected: as for any request.
        """
        if (known := self._known.get(namespace)) is None:
            return False
        uids = set(pod_uids)
        if unknown_pods := uids - known.members.keys():
            listed = await self._list_pods(namespace, unknown_pods)
            known.members = dict.fromkeys(unknown_pods) | known.members
            for uid, member in listed.items():
                known.add(uid, member)
        wanted = {*workloads, *(member.workload for member in map(known.members.get, uids) if member)}
        members = (member for workload in wanted for member in known.statements.get(workload, {}).values())
        controllers = {member.controller for member in members} | {workload for workload in wanted if workload.is_job}
        unread = filter(None, controllers - known.controllers.keys())
        unknown = [controller for controller in unread if self._find_controller(namespace, controller) is None]
        for controller in unknown:
            known.controllers[controller] = await self._get_controller(namespace, controller)
            self._notify(namespace, controller)
        return bool(unknown_pods or unknown)

    def _find_controller(self, namespace: str, controller: Workload) -> Job | StatefulSet | None:
        key = namespace, controller.name
        watched = self._jobs.get(*key) if controller.is_job else self._stateful_sets.get(*key)
        if watched and watched.uid == controller.uid:
            return watched
        return known.controllers.get(controller) if (known := self._known.get(namespace)) else None

    async def _list_pods(self, namespace: str, uids: Container[str]) -> dict[str, Member | None]:
        """Reads the pods with `resourceClaims`, and those with these UIDs. A pod with only `nvidia.com/gpu` has none."""
        members: dict[str, Member | None] = {}
        async with aclosing(
            self._api.pages(f"/api/v1/namespaces/{namespace}/pods", query={"fieldSelector": _UNFINISHED})
        ) as pages:
            async for page in pages:
                pods = (pod for pod in page["items"] if pod["spec"].get("resourceClaims") or pod["metadata"]["uid"] in uids)
                members |= {pod["metadata"]["uid"]: read_member(pod) for pod in pods}
        return members

    async def _get_controller(self, namespace: str, controller: Workload) -> Job | StatefulSet | None:
        try:
            document = await self._api.request("GET", f"{Subject(namespace, controller.kind, controller.name).path}/status")
        except ApiNotFound:
            return None
        found = read_job(document) if controller.is_job else read_stateful_set(document)
        return found if found.uid == controller.uid else None

    def _note_namespace(self, key: Key, _before: Document | None, now: Document | None) -> None:
        if now is not None and {MEMORY_LABEL, CORES_LABEL} & fields.labels(now).keys():
            self._known.setdefault(key[1], _Known())
        else:
            self._known.pop(key[1], None)

    def _note_pod(self, key: Key, before: UnscheduledPod | None, now: UnscheduledPod | None) -> None:
        if (known := self._known.get(key[0])) is None or not isinstance(now, PendingPod):
            return
        if now.workload and now.workload.can_be_gang and not (before and before.uid == now.uid):
            known.growth.note_new_pod(now.workload, time.monotonic())
        if len(known.members) > known.most_entries:
            live = self._usage.demands(key[0]).deferrals
            known.keep_only(lambda uid: uid in live.owned or uid in live.pods)
        known.add(now.uid, now.member)

    def _note_claim(self, key: Key, before: Document | None, now: Document | None) -> None:
        had, has = (claim if claim and claim["budget"].is_allocated else None for claim in (before, now))
        if (known := self._known.get(key[0])) is None or (had and has) or not (claim := had or has):
            return
        origin = claim["budget"].origin
        if not (origin.entry and (member := known.members.get(origin.owner))):
            return
        amount = self._usage.observe_kept(claim).claim.amount
        if had:
            known.losses.note_release(member.workload, amount, time.monotonic())
        else:
            known.losses.note_allocation(member.workload, amount)

    def _note_controller(
        self, api_group: str, kind: str, key: Key, before: Job | StatefulSet | None, now: Job | StatefulSet | None
    ) -> None:
        for found in filter(None, (before, now)):
            controller = Workload(api_group, kind, key[1], found.uid)
            if (known := self._known.get(key[0])) and controller in known.controllers:
                known.controllers[controller] = None  # Only the watch will show its deletion.
            self._notify(key[0], controller)

    def _notify(self, namespace: str, controller: Workload) -> None:
        for listener in self.listeners:
            listener(namespace, controller)
