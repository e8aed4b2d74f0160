"""Watches the cluster, and creates and deletes the placeholders that the planner wants."""

import asyncio
import time
from collections import defaultdict
from collections.abc import Callable, Coroutine, Iterator
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from functools import partial
from itertools import islice
from typing import Any, NamedTuple

import structlog

from vgpu_controller.events import pod_event
from vgpu_controller.placeholders.policy.attempts import Attempt, decode_attempts, encode_attempts
from vgpu_controller.placeholders.policy.demand import PendingPod, read_budget, read_pod
from vgpu_controller.placeholders.policy.node_pools import NodePool, read_node_pool
from vgpu_controller.placeholders.policy.node_types import NodeType, TypeName, decode_types, encode_types
from vgpu_controller.placeholders.policy.planner import Cluster, Plan, Planner, keep_node
from vgpu_controller.placeholders.surroundings import Neighbors, Volumes
from vgpu_daemon import run
from vgpu_daemon.faults import Fault, Faults
from vgpu_kube import fields
from vgpu_kube.budgets import UNSCHEDULED_PODS
from vgpu_kube.cluster.kept import Slice, keep_claim, keep_class, keep_slice
from vgpu_kube.cluster.served import find_served
from vgpu_kube.cluster.watched import VersionedWatchCache, WatchCache
from vgpu_kube.connection import KubeApi
from vgpu_kube.documents import Document
from vgpu_kube.errors import ApiConflict, ApiNotFound, ApiRejected, ApiUnavailable
from vgpu_kube.optional_apis import KARPENTER, TAINT_RULES
from vgpu_kube.pods.placeholders import PLACEHOLDER, REASON_NO_NODE
from vgpu_kube.requests.hardware import Hardware, SliceDevices, read_slice
from vgpu_kube.scheduling import holds
from vgpu_state import driver
from vgpu_state.errors import MalformedInput

_log = structlog.get_logger()

_PASS_S, _RETRY_S = 1.0, 10.0
_BUSY_S, _IDLE_PASSES = 8.0, 10  # this long after the last change, only every tenth pass plans
# A placeholder that is deleted 30 seconds late launches a surplus node. So no series of writes may delay the next plan for long.
_WRITES_PER_PASS, _WRITING_S, _CONCURRENT_WRITES = 100, 2.0, 10
_DISCOVERY, _REPEAT = timedelta(seconds=10), timedelta(minutes=30)  # Events expire after an hour
_NEVER = datetime.min.replace(tzinfo=UTC)
_DRA = "/apis/resource.k8s.io/v1"
_LABELS = {"app.kubernetes.io/name": PLACEHOLDER}
# A NodePool can list the startup taint as a permanent one, so that only placeholders launch its nodes.
_OF_STARTING_NODES = {"key": driver.STARTUP_TAINT, "operator": "Exists", "effect": "NoSchedule"}
_UNSCHEDULABLE = {
    "type": "PodScheduled",
    "status": "False",
    "reason": "Unschedulable",
    "message": "this pod never runs; it makes the autoscaler add a node for waiting GPU claims",
}

_Write = Callable[[], Coroutine[Any, Any, object]]


class _Published(NamedTuple):
    """A ResourceSlice: its devices for the allocator, and their models for classifying requests."""

    devices: Slice
    models: SliceDevices


async def serve(api: KubeApi, *, namespace: str, own_pod: str, gpu_bytes: int) -> None:
    """Keeps the placeholders in `namespace` until cancelled. `own_pod` owns them, so they cannot outlive the controller."""
    fault = Fault()
    while True:
        try:
            owner = await api.request("GET", f"/api/v1/namespaces/{namespace}/pods/{own_pod}")
            await _Placeholders(api, owner, await find_served(api, TAINT_RULES)).serve(gpu_bytes)
        except (ApiUnavailable, ApiRejected) as exc:
            if fault.begins(str(exc)):
                _log.warning("placeholders cannot start", reason=str(exc))
        await asyncio.sleep(_RETRY_S)


class _Placeholders:
    def __init__(self, api: KubeApi, owner: Document, taint_rules: str | None) -> None:
        self._api, self._owner, self._hardware = api, owner, Hardware()
        namespace = owner["metadata"]["namespace"]
        self._path = f"/api/v1/namespaces/{namespace}/pods"
        self._store = f"/api/v1/namespaces/{namespace}/configmaps/vgpu-placeholders"
        self._caches: list[WatchCache[Any]] = []
        self._quiet_passes = 0
        self._pods = self._watch("/api/v1/pods", read_pod, UNSCHEDULED_PODS)
        self._nodes = self._watch("/api/v1/nodes", keep_node)
        self._budgets = self._watch("/api/v1/namespaces", read_budget)
        self._claims = self._watch(f"{_DRA}/resourceclaims", keep_claim)
        self._classes = self._watch(f"{_DRA}/deviceclasses", keep_class)
        self._slices = self._watch(f"{_DRA}/resourceslices", _read_published, f"spec.driver={driver.NAME}")
        self._slices.listeners.append(self._note_slice)
        self._holds = self._watch(taint_rules, holds.read_rule) if taint_rules else ()
        daemon_sets = f"/apis/apps/v1/namespaces/{namespace}/daemonsets"
        self._selector = self._watch(daemon_sets, _read_selector, "metadata.name=vgpu-manager")
        self._existing = self._watch(self._path, _read_placeholder, f"spec.schedulerName={PLACEHOLDER}")
        self._volumes = Volumes(api)
        for cache in self._volumes.caches:
            cache.listeners.append(self._note_change)
        self._attempts: dict[str, Attempt] = {}
        self._types: dict[TypeName, NodeType] = {}
        self._node_pools: list[NodePool] = []
        self._reported: dict[tuple[str, str], datetime] = {}
        self._karpenter = (False, _NEVER)
        self._faults = Faults[str]()

    async def serve(self, gpu_bytes: int) -> None:
        await self._load()
        planner = Planner(self._hardware, self._attempts, gpu_bytes=gpu_bytes, types=self._types)
        watches = {f"placeholders' watch {n}": cache.serve() for n, cache in enumerate((*self._caches, *self._volumes.caches))}
        async with run.background_tasks(watches), asyncio.TaskGroup() as tasks:
            neighbors = Neighbors(self._api, tasks, self._note_change)
            await self._existing.wait_listed()
            while True:
                await asyncio.sleep(_PASS_S)
                self._quiet_passes += 1
                if self._quiet_passes * _PASS_S <= _BUSY_S or not self._quiet_passes % _IDLE_PASSES:
                    await self._pass(planner, neighbors)

    async def _load(self) -> None:
        stored = fields.mapping(await self._api.request("GET", self._store), "data")
        try:
            self._attempts = decode_attempts(stored.get("attempts") or encode_attempts({}))
        except MalformedInput as exc:
            _log.warning("earlier attempts are ignored", path=self._store, reason=str(exc))
        try:
            self._types = decode_types(stored.get("types") or encode_types({}))
        except MalformedInput as exc:
            _log.warning("earlier instance types are ignored", path=self._store, reason=str(exc))

    def _watch[T](self, path: str, keep: Callable[[Document], T], selector: str = "") -> VersionedWatchCache[T]:
        cache = VersionedWatchCache(self._api, path, keep, fields=selector)
        cache.listeners.append(self._note_change)
        self._caches.append(cache)
        return cache

    def _note_change(self, *_change: object) -> None:
        self._quiet_passes = 0

    def _note_slice(self, key: object, before: _Published | None, now: _Published | None) -> None:
        self._hardware.note(key, before.models if before else None, now.models if now else None)

    async def _pass(self, planner: Planner, neighbors: Neighbors) -> None:
        """Without a current view it wants no placeholders: an outdated one would get one node after another."""
        selector, plan = next(iter(self._selector), None), Plan()
        neighbors.follow({pod.namespace for pod in self._pods if pod and pod.is_unschedulable and pod.zone_rules})
        if any(self._pods) and self._api.now() - self._karpenter[1] > _DISCOVERY:
            await self._try("discovery", self._discover)
        if selector is not None and not any(cache.fault for cache in self._caches):
            plan = planner.advance(self._cluster(selector, neighbors))
        if planner.attempts != self._attempts:
            await self._try("attempts", partial(self._save_attempts, dict(planner.attempts)))
        if planner.types != self._types:
            await self._try("instance types", partial(self._save_types, dict(planner.types)))
        # The deletions come first, so that the autoscaler never sees both the old and the new plan.
        if await self._write("placeholders", self._deletions(plan)):
            await self._write("placeholders", self._creations(plan))
        await self._write("events", self._reports(plan))

    async def _write(self, kind: str, writes: Iterator[_Write]) -> bool:
        """Sends as many of the writes as one pass may. Returns whether that was all of them."""
        deadline_s, results = time.monotonic() + _WRITING_S, list[bool]()
        while len(results) < _WRITES_PER_PASS and time.monotonic() < deadline_s:
            if not (batch := list(islice(writes, _CONCURRENT_WRITES))):
                break
            async with asyncio.TaskGroup() as tasks:
                sent = [tasks.create_task(self._try(kind, write)) for write in batch]
            results += [task.result() for task in sent]
        if results and not any(results):
            await asyncio.sleep(_RETRY_S)
        return next(writes, None) is None

    def _cluster(self, selector: dict[str, str], neighbors: Neighbors) -> Cluster:
        slices: defaultdict[str, list[str]] = defaultdict(list)
        for published in self._slices:
            slices[published.devices.node].append(published.devices.text)
        pods = [pod for pod in self._pods if pod]
        return Cluster(
            pods=pods,
            nodes=list(self._nodes),
            claims=self._claims,
            find_budget=partial(self._budgets.get, ""),
            find_class=partial(self._classes.get, ""),
            node_selector=selector,
            has_karpenter=self._karpenter[0],
            now=self._api.now(),
            slices=slices,
            node_pools=self._node_pools,
            preempting={rule.pod_uid for rule in self._holds if rule},
            storage=self._volumes.read_storage() if any(pod.volume_claims for pod in pods) else None,
            find_volume_claim=self._volumes.find_claim,
            find_neighbors=neighbors.find,
        )

    async def _try(self, kind: str, write: _Write) -> bool:
        """Returns whether the request succeeded."""
        try:
            await write()
        except (ApiUnavailable, ApiRejected) as exc:
            if self._faults.begins(kind, str(exc.status) if isinstance(exc, ApiRejected) else "unreachable"):
                _log.warning("a request for the placeholders failed", resource=kind, reason=str(exc))
            return False
        self._faults.end(kind)
        return True

    async def _discover(self) -> None:
        """Finds out whether Karpenter is installed, and reads its NodePools. Their CRD may come and go, so it polls."""
        is_served, documents = False, []
        with suppress(ApiNotFound):
            is_served = bool(await self._api.request("GET", KARPENTER))
        self._karpenter = (is_served, self._api.now())
        if is_served:
            with suppress(ApiNotFound):
                documents = list(fields.sequence(await self._api.request("GET", f"{KARPENTER}/nodepools"), "items"))
        self._node_pools = list(filter(None, map(read_node_pool, documents)))

    async def _save_attempts(self, attempts: dict[str, Attempt]) -> None:
        await self._api.request("PATCH", self._store, body={"data": {"attempts": encode_attempts(attempts)}})
        self._attempts = attempts

    async def _save_types(self, types: dict[TypeName, NodeType]) -> None:
        await self._api.request("PATCH", self._store, body={"data": {"types": encode_types(types)}})
        self._types = types

    def _deletions(self, plan: Plan) -> Iterator[_Write]:
        for name in sorted(dict(self._existing).keys() - plan.placeholders.keys()):
            yield partial(self._delete, name)

    def _creations(self, plan: Plan) -> Iterator[_Write]:
        existing = dict(self._existing)
        for name, placeholder in plan.placeholders.items():
            if name not in existing:
                yield partial(self._create, name, placeholder, is_filler=name in plan.fillers)
            elif not existing[name]:
                yield partial(self._mark, name)

    async def _delete(self, name: str) -> None:
        with suppress(ApiNotFound):
            await self._api.request("DELETE", f"{self._path}/{name}")

    async def _create(self, name: str, placeholder: Document, *, is_filler: bool) -> None:
        owner = {"apiVersion": "v1", "kind": "Pod", **{key: self._owner["metadata"][key] for key in ("name", "uid")}}
        # It is never pulled. A policy for registries admits the controller's own.
        container = {"name": "never-runs", "image": self._owner["spec"]["containers"][0]["image"]}
        spec = {"schedulerName": PLACEHOLDER, "automountServiceAccountToken": False, **placeholder["spec"]}
        if self._karpenter[0] and not is_filler:
            spec["tolerations"] = [*spec["tolerations"], _OF_STARTING_NODES]
        pod = {
            "metadata": {"name": name, "labels": _LABELS | placeholder["labels"], "ownerReferences": [owner]},
            "spec": {**spec, "containers": [{**container, "resources": placeholder["resources"]}]},
        }
        with suppress(ApiConflict):  # the cache lags
            await self._api.request("POST", self._path, body=pod)
            await self._mark(name)

    async def _mark(self, name: str) -> None:
        """Sets the condition that autoscalers look for. No scheduler does."""
        with suppress(ApiNotFound):
            await self._api.request("PATCH", f"{self._path}/{name}/status", body={"status": {"conditions": [_UNSCHEDULABLE]}})

    def _reports(self, plan: Plan) -> Iterator[_Write]:
        now = self._api.now()
        self._reported = {key: moment for key, moment in self._reported.items() if now - moment < _REPEAT}
        for pod, message in plan.denials.items():
            if (pod.uid, message) not in self._reported:
                yield partial(self._report, pod, message)

    async def _report(self, pod: PendingPod, message: str) -> None:
        now = self._reported[pod.uid, message] = self._api.now()  # also if it fails, or that would delay the placeholders
        event = {
            "metadata": {"generateName": "vgpu-placeholders-"},
            **pod_event(pod, severity="Warning", reason=REASON_NO_NODE, message=message, now=now),
        }
        await self._api.request("POST", f"/api/v1/namespaces/{pod.namespace}/events", body=event)
        _log.info("a pod gets no node", namespace=pod.namespace, pod=pod.name, reason=message)


def _read_selector(daemon_set: Document) -> dict[str, str]:
    """Returns dra-plugin's nodeSelector, without the label that the GPU Operator sets only after a node has joined."""
    selector = fields.mapping(daemon_set, "spec", "template", "spec", "nodeSelector")
    return {name: value for name, value in selector.items() if not name.startswith("nvidia.com/gpu.deploy.")}


def _read_published(resource_slice: Document) -> _Published:
    return _Published(keep_slice(resource_slice), read_slice(resource_slice))


def _read_placeholder(pod: Document) -> tuple[str, bool]:
    """Returns its name, and whether it is marked as unschedulable."""
    return pod["metadata"]["name"], bool(fields.sequence(pod, "status", "conditions"))
