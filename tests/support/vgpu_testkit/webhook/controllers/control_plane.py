"""Kubernetes' controllers under a GPU budget or a ResourceQuota, on the virtual clock, with the default client limits.

Source: kubernetes v1.37.2, pkg/controller: job, replicaset, statefulset and resourceclaim; jobset v0.13.0; lws v1.0.0;
argo-workflows, `DEFAULT_REQUEUE_TIME`
"""

import asyncio
import random
from collections import defaultdict
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from itertools import count
from math import inf

from vgpu_daemon import waiting
from vgpu_kube.cluster.watched import Key, WatchCache
from vgpu_testkit.webhook.bench import Bench
from vgpu_testkit.webhook.budgets import CLAIM_CONTROLLER
from vgpu_testkit.webhook.objects import creation, metadata, template_of, update
from vgpu_testkit.webhook.queues import (
    allocated_to,
    gated,
    generated,
    jobset_labels,
    leader_worker_metadata,
    pending_pod,
    released,
    share,
)
from vgpu_testkit.webhook.slices import Object
from vgpu_webhook.admission import AdmissionResponse, Review
from vgpu_webhook.budgets.service import Budgets

_API_VERSIONS = {"Job": "batch/v1", "ReplicaSet": "apps/v1", "StatefulSet": "apps/v1"}
_BACKOFFS_S = {"Job": (1.0, 60.0), "ReplicaSet": (0.005, 1000.0), "StatefulSet": (0.005, 1000.0), "claim": (0.005, 1000.0)}
_BATCH_PERIODS_S = {"Job": 1.0, "ReplicaSet": 0.0, "StatefulSet": 0.0}
_OWNER_VERSIONS = _API_VERSIONS | {"Workflow": "argoproj.io/v1alpha1"}
_EVICTION_S, _WORKFLOW_RETRY_S = 20.0, 10.0
_WORKERS, _CLAIM_WORKERS = 5, 50
_REQUEST_S, _BURST = 0.05, 30
_REVIEW_S, _SCHEDULER_BACKOFF_S = 13.5, 1.0


@dataclass(kw_only=True, eq=False)
class Workload:
    """Pods of `gib` GiB that run for `run_s`. Those of a gang begin only when all have started.

    `kind` is Job, ReplicaSet, "" for pods without an owner, or that of an operator, which gives up at a denial. A ReplicaSet is
    deleted `run_s` after its first pod has started. An operator pauses for `pause_s` after each pod. A Workflow retries.

    Three more kinds state their size. A JobSet has a Job for each pod, and pauses like an operator. A StatefulSet with a pause is
    `OrderedReady`: a pod is Ready that long after its start, which can be never, and only then comes the next. The workers of a
    Group, of a LeaderWorkerSet, follow its leader in the same way.

    With an infinite `run_s`, it has finished once all its pods run. A Job with `parallelism` runs in batches. Each pod has a
    scheduling gate for up to `gate_s`. With `replace_s`, a running gang loses a pod, and creates another after that time.
    The first `failing` pods of a Job fail for good, as under `backoffLimitPerIndex`.
    """

    name: str
    kind: str
    pods: int
    gib: int = 10
    priority: int = 0
    is_gang: bool = False
    run_s: float = 5.0
    pause_s: float = 0.0
    parallelism: int | None = None
    gate_s: float = 0.0
    replace_s: float | None = None
    failing: int = 0
    created: int = 0
    started_s: list[float] = field(default_factory=list)
    denials: int = 0
    ended: int = 0
    is_deleted: bool = False
    may_run: asyncio.Event = field(default_factory=asyncio.Event)
    has_progressed: asyncio.Event = field(default_factory=asyncio.Event)

    @property
    def has_finished(self) -> bool:
        return self.is_deleted or (len(self.started_s) if self.run_s == inf else self.ended) == self.pods

    @property
    def missing(self) -> int:
        """How many pods its controller would create now."""
        if self.kind == "StatefulSet" and self.pause_s:
            return int(len(self.started_s) == self.created < (1 if self.pause_s == inf else self.pods))
        return min(self.pods, self.ended + (self.parallelism or self.pods)) - self.created


class ControlPlane:
    """Runs workloads in the namespace `lab`. `peak_gib` is the most that its claims have had, and `most_waiting` counts pods."""

    def __init__(self, bench: Bench, dice: random.Random, replicas: Sequence[Budgets]) -> None:
        self.replicas = replicas
        self.peak_gib = self.most_waiting = self._used_gib = self._waiting = 0
        self._bench = bench
        self._server = bench.server
        self._dice = dice
        self._changed: defaultdict[str, asyncio.Event] = defaultdict(asyncio.Event)  # by the name of a pod or workload
        self._workers = {kind: asyncio.Semaphore(_CLAIM_WORKERS if kind == "claim" else _WORKERS) for kind in _BACKOFFS_S}
        self._next_request_s: defaultdict[str, float] = defaultdict(lambda: -_BURST * _REQUEST_S)
        self._numbers = count()

    async def start(self) -> None:
        self._server.most_requests = 100_000
        paths = "/api/v1/pods", "/apis/batch/v1/jobs", "/apis/apps/v1/replicasets", "/apis/apps/v1/statefulsets"
        watches = {path: WatchCache(self._bench.api, path, lambda found: found, on_change=self._note) for path in paths}
        await self._bench.start({path: watch.serve() for path, watch in watches.items()})

    async def run(self, submissions: Sequence[tuple[float, Workload]], *, within_s: float) -> list[str]:
        """Submits each workload after its delay, and returns the names of those that have not finished in time."""
        with suppress(TimeoutError):
            async with asyncio.timeout(within_s):
                await asyncio.gather(*(self._submit(delay_s, workload) for delay_s, workload in submissions))
        return [workload.name for _, workload in submissions if not workload.has_finished]

    def _note(self, key: Key, before: Object | None, now: Object | None) -> None:
        self._changed[key[1]].set()
        for owner in (now or before or {})["metadata"].get("ownerReferences", ()):
            self._changed[owner["name"]].set()

    async def _submit(self, delay_s: float, workload: Workload) -> None:
        self._server.put("resourceclaimtemplates", template_of(share(f"g{workload.gib}", workload.gib)))
        await self._bench.time.advance(delay_s)
        async with asyncio.TaskGroup() as pods:
            if workload.kind in _API_VERSIONS:
                await self._reconcile(workload, pods)
                return
            while workload.kind == "Workflow" and workload.created < workload.pods:
                if not await self._create_pod(workload, pods):
                    await self._bench.time.advance(_WORKFLOW_RETRY_S)
            while workload.created < workload.pods and await self._create_pod(workload, pods):
                while workload.kind == "Group" and not workload.started_s:
                    await self._bench.time.advance(1)
                await self._bench.time.advance(0 if workload.kind == "Group" and workload.created > 1 else workload.pause_s)

    async def _reconcile(self, workload: Workload, pods: asyncio.TaskGroup) -> None:
        size: Object = {"parallelism": workload.parallelism or workload.pods, "completions": workload.pods}
        spec = size if workload.kind == "Job" else {"replicas": workload.pods}
        spec |= {"podManagementPolicy": "Parallel"} if workload.kind == "StatefulSet" and not workload.pause_s else {}
        self._server.put(f"{workload.kind.lower()}s", {"metadata": self._metadata(workload.name), "spec": spec})
        for failures in count():
            while not workload.missing:
                workload.has_progressed.clear()
                await workload.has_progressed.wait()
                await self._bench.time.advance(workload.pause_s if 0 < workload.pause_s < inf else 1)
            async with self._workers[workload.kind]:
                self._changed[workload.name].clear()
                await self._slow_start(workload, pods)
            if workload.created == workload.pods or workload.is_deleted:
                return
            if workload.missing and await self._back_off(workload.kind, workload.name, failures):
                await self._bench.time.advance(_BATCH_PERIODS_S[workload.kind])

    async def _slow_start(self, workload: Workload, pods: asyncio.TaskGroup) -> None:
        """Creates batches of 1, 2, 4 and so on, until one has a failure."""
        for power in count():
            size = min(2**power, workload.missing)
            if not size or not all(await asyncio.gather(*(self._create_pod(workload, pods) for _ in range(size)))):
                return

    async def _create_pod(self, workload: Workload, pods: asyncio.TaskGroup) -> bool:
        await self._throttle(workload.kind)
        pod = pending_pod(f"{workload.name}-{self._dice.getrandbits(24):06x}", f"g{workload.gib}")
        pod["metadata"] |= self._metadata(pod["metadata"]["name"])
        pod["spec"]["priority"] = workload.priority
        pod["metadata"] |= self._membership(workload)
        if workload.gate_s or (workload.kind == "Group" and not workload.created):
            pod = gated(pod)
        account = f"kube-system:{workload.kind.lower()}-controller" if workload.kind in _API_VERSIONS else "lab:operator"
        review = replace(creation("pods", pod), user=f"system:serviceaccount:{account}")
        if not await self._admit_pod(workload, review):
            workload.denials += 1
            return False
        workload.created += 1
        pods.create_task(self._run_pod(workload, self._server.put("pods", pod), pods))
        return True

    async def _admit_pod(self, workload: Workload, review: Review) -> bool:
        return not (await self._dice.choice(self.replicas).backlog.validate_new_pod(_admit, review)).errors

    def _membership(self, workload: Workload) -> Object:
        """Returns the metadata of the workload's next pod. It creates the Job for that of a JobSet."""
        kind, name, marks = workload.kind, workload.name, dict[str, Object]()
        if kind == "JobSet":
            kind, name, marks = "Job", f"{name}-{workload.created}", {"labels": jobset_labels(name, jobs=workload.pods)}
            self._server.put("jobs", {"metadata": self._metadata(name), "spec": {"parallelism": 1, "completions": 1}})
        elif kind == "Group":
            kind, marks = "StatefulSet", leader_worker_metadata(name, worker=workload.created, size=workload.pods)
        owner = {"apiVersion": _OWNER_VERSIONS.get(kind, "example.com/v1"), "kind": kind, "name": name, "controller": True}
        return marks | {"ownerReferences": [owner | {"uid": metadata(name)["uid"]}]} if kind else {}

    async def _run_pod(self, workload: Workload, pod: Object, pods: asyncio.TaskGroup) -> None:
        name = pod["metadata"]["name"]
        self._waiting += 1
        self.most_waiting = max(self.most_waiting, self._waiting)
        claim = await self._generate_claim(workload, pod)
        self._waiting -= 1
        if claim is not None:
            await self._bind(workload, pod, claim)
            workload.started_s.append(self._bench.time.now_s)
            workload.has_progressed.set()
            if len(workload.started_s) <= workload.failing:
                await self._fail_index(workload, len(workload.started_s) - 1)
            elif workload.replace_s is not None and len(workload.started_s) == workload.pods:
                await self._bench.time.advance(_EVICTION_S)
                pods.create_task(self._replace_pod(workload, workload.replace_s, pods))
            elif workload.run_s == inf:
                return
            else:
                await self._work(workload)
                self._note_end(workload, pod)
            await self._throttle("claim")
            self._server.delete("resourceclaims", claim["metadata"]["name"], "lab")
            self._used_gib -= workload.gib
        self._server.delete("pods", name, "lab")

    async def _work(self, workload: Workload) -> None:
        if not workload.is_gang or len(workload.started_s) == workload.pods:
            workload.may_run.set()
        await workload.may_run.wait()
        await self._bench.time.advance(workload.run_s)

    async def _fail_index(self, workload: Workload, index: int) -> None:
        await self._bench.time.advance(1)
        workload.ended += 1
        job = self._server.get("jobs", workload.name, "lab")
        self._server.put("jobs", job | {"status": job.get("status", {}) | {"failedIndexes": f"0-{index}" if index else "0"}})

    async def _replace_pod(self, workload: Workload, delay_s: float, pods: asyncio.TaskGroup) -> None:
        workload.replace_s = None
        workload.created -= 1
        workload.started_s.pop()
        await self._bench.time.advance(delay_s)
        while not await self._create_pod(workload, pods):
            await self._bench.time.advance(1)

    def _charge(self, workload: Workload) -> None:
        self._used_gib += workload.gib
        self.peak_gib = max(self.peak_gib, self._used_gib)

    async def _generate_claim(self, workload: Workload, pod: Object) -> Object | None:
        """Returns the stored claim, or None if the workload is deleted first. Each attempt generates another name."""
        pod_name = pod["metadata"]["name"]
        for failures in count():
            async with self._workers["claim"]:
                self._changed[pod_name].clear()
                await self._throttle("claim")
                if workload.is_deleted:
                    break
                claim = generated(pod_name, f"g{workload.gib}", workload.gib)
                claim["metadata"] |= metadata(f"claim-{next(self._numbers)}")
                if await self._is_admitted(replace(creation("resourceclaims", claim), user=CLAIM_CONTROLLER)):
                    if "schedulingGates" not in pod["spec"]:
                        self._charge(workload)
                    return self._server.put("resourceclaims", claim)
            await self._back_off("claim", pod_name, failures)
        return None

    async def _is_admitted(self, review: Review) -> bool:
        with suppress(TimeoutError):
            async with waiting.deadline(_REVIEW_S):
                return not (await self._dice.choice(self.replicas).validator(review)).errors
        return False

    async def _bind(self, workload: Workload, pod: Object, claim: Object) -> None:
        await self._throttle("claim")
        statuses = [{"name": pod["spec"]["resourceClaims"][0]["name"], "resourceClaimName": claim["metadata"]["name"]}]
        pod = self._server.put("pods", {**pod, "status": {**pod["status"], "resourceClaimStatuses": statuses}})
        if was_gated := "schedulingGates" in pod["spec"]:
            await self._bench.time.advance(self._dice.uniform(0, workload.gate_s))
            pod = self._server.put("pods", released(pod))
        await self._throttle("scheduler")
        allocated = allocated_to(claim, pod["metadata"]["name"])
        while not await self._is_admitted(update("resourceclaims/status", claim, allocated)):
            await self._bench.time.advance(_SCHEDULER_BACKOFF_S)
        if was_gated:
            self._charge(workload)
        self._server.put("resourceclaims", allocated)
        self._server.put("pods", {**pod, "spec": {**pod["spec"], "nodeName": "node-a"}})

    def _note_end(self, workload: Workload, pod: Object) -> None:
        workload.ended += 1
        workload.has_progressed.set()
        if workload.kind in ("Job", "JobSet"):
            job = self._server.get("jobs", pod["metadata"]["ownerReferences"][0]["name"], "lab")
            status = job.get("status", {})
            self._server.put("jobs", job | {"status": status | {"succeeded": status.get("succeeded", 0) + 1}})
        elif workload.kind == "ReplicaSet":
            workload.is_deleted = True
            for name, changed in self._changed.items():
                if name.startswith(workload.name):
                    changed.set()

    async def _back_off(self, kind: str, name: str, failures: int) -> bool:
        """Returns whether a change of the object has ended the pause."""
        first_s, longest_s = _BACKOFFS_S[kind]
        return await waiting.is_set_within(self._changed[name], min(first_s * 2 ** min(failures, 20), longest_s))

    async def _throttle(self, client: str) -> None:
        """Waits for the client's token bucket, and then for the request itself."""
        now_s = self._bench.time.now_s
        self._next_request_s[client] = max(self._next_request_s[client], now_s - _BURST * _REQUEST_S) + _REQUEST_S
        await self._bench.time.advance(max(self._next_request_s[client] - now_s, 0) + self._dice.uniform(0.005, 0.05))

    def _metadata(self, name: str) -> Object:
        now = datetime(2027, 1, 1, tzinfo=UTC) + timedelta(seconds=self._bench.time.now_s)
        return metadata(name) | {"creationTimestamp": f"{now:%Y-%m-%dT%H:%M:%SZ}"}


class QuotaControlPlane(ControlPlane):
    """Has a ResourceQuota instead of the webhook. It denies a pod that does not fit, and leaves the retry to its controller."""

    def __init__(self, bench: Bench, dice: random.Random, quota_gib: int) -> None:
        super().__init__(bench, dice, ())
        self._left_gib = quota_gib

    async def _admit_pod(self, workload: Workload, review: Review) -> bool:
        if workload.gib > self._left_gib:
            return False
        self._left_gib -= workload.gib
        return True

    async def _run_pod(self, workload: Workload, pod: Object, pods: asyncio.TaskGroup) -> None:
        await super()._run_pod(workload, pod, pods)
        if pod["metadata"]["name"] not in self._server.names("pods"):
            self._left_gib += workload.gib

    async def _is_admitted(self, review: Review) -> bool:
        return True


async def _admit(_review: Review) -> AdmissionResponse:
    return AdmissionResponse()
