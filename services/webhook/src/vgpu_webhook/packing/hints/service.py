"""Watches the cluster, and writes the planner's hints to `status.nominatedNodeName`. One replica does so at a time."""

import asyncio
import time
from collections.abc import Callable, Sequence
from typing import Any

import structlog

from vgpu_daemon import memory, run
from vgpu_daemon.faults import Fault
from vgpu_kube.cluster.kept import has_extension, keep_node, keep_slice
from vgpu_kube.cluster.leader import Election
from vgpu_kube.cluster.served import find_served
from vgpu_kube.cluster.watched import Key, WatchCache
from vgpu_kube.connection import KubeApi
from vgpu_kube.errors import ApiConflict, ApiNotFound, ApiRejected, ApiUnavailable
from vgpu_kube.optional_apis import POD_GROUPS, TAINT_RULES
from vgpu_kube.scheduling import groups
from vgpu_kube.scheduling.claims import Claim, read_claim
from vgpu_kube.scheduling.volumes import keep_storage_object, keep_volume, keep_volume_claim
from vgpu_state import driver
from vgpu_webhook.admission import AdmissionResponse, Document, Review
from vgpu_webhook.cluster.view import ClusterView
from vgpu_webhook.metrics import Metrics
from vgpu_webhook.packing.hints.early import EarlyHints, plan_all
from vgpu_webhook.packing.hints.policy.inventory import Inventory
from vgpu_webhook.packing.hints.policy.planner import HintWrite, Planner
from vgpu_webhook.packing.hints.policy.pods import FIELD_MANAGER, read_pod
from vgpu_webhook.packing.hints.policy.references import References
from vgpu_webhook.packing.hints.policy.rooms import has_alternatives

_log = structlog.get_logger()

_WRITERS = 4
_RETRY_S, _RESTART_S = 1.0, 60.0
_UNFINISHED = "status.phase!=Succeeded,status.phase!=Failed"
_STORAGE = "/apis/storage.k8s.io/v1"

_Listener = Callable[[Key, Any, Any], None]


class NodeHints:
    """Runs the planner in the elected replica. Only that one watches pods, nodes and volumes."""

    def __init__(self, api: KubeApi, cluster: ClusterView, election: Election, metrics: Metrics) -> None:
        self._api, self._cluster, self._election = api, cluster, election
        self._results = {True: metrics.node_hints.labels("followed"), False: metrics.node_hints.labels("missed")}
        self._has_news = asyncio.Event()
        self._fault = Fault()
        self._early: EarlyHints | None = None

    async def serve(self) -> None:
        """Runs until cancelled."""
        await self._cluster.wait_known()
        while True:
            try:
                await self._election.lead(self._give_hints)
            except Exception:  # noqa: BLE001 - hints are optional, so a bug in them must not stop the reviews
                _log.exception("node hints failed, and restart in a minute")
                await asyncio.sleep(_RESTART_S)

    async def review(self, review: Review) -> AdmissionResponse:
        """Returns the patch with a pod's early hint. It is empty unless this replica leads, and has listed the cluster."""
        return await self._early.review(review) if self._early else AdmissionResponse()

    async def _give_hints(self) -> None:
        planner = Planner(self._read_claim, on_result=lambda is_followed: self._results[is_followed].inc(), clock=time.monotonic)
        pods = self._watch("/api/v1/pods", read_pod, planner.note_pod, fields=_UNFINISHED)
        required = {"pods": pods, **await self._watch_nodes(planner.inventory)}
        # Until these are listed, only the pods with a volume or a group lack a hint.
        watches = required | await self._watch_references(planner.inventory.references)
        claims = self._cluster.claims
        for key, claim in claims.items():
            planner.note_claim(key, None, claim)
        claims.listeners.append(note_claim := self._waking(planner.note_claim))
        try:
            async with run.background_tasks({f"hinted {name}": watched.serve() for name, watched in watches.items()}):
                for watched in required.values():
                    await watched.wait_listed()
                await plan_all(planner)  # It takes seconds on a large cluster, for which no review should wait.
                memory.freeze_caches()
                self._early = EarlyHints(planner, pods, claims, self._has_news)
                _log.info("this replica writes node hints")
                await self._work(planner)
        finally:
            self._early = None
            claims.listeners.remove(note_claim)

    async def _watch_nodes(self, inventory: Inventory) -> dict[str, WatchCache[Any]]:
        slices, ours = "/apis/resource.k8s.io/v1/resourceslices", f"spec.driver={driver.NAME}"
        watches = {
            "nodes": self._watch("/api/v1/nodes", keep_node, inventory.note_node),
            "slices": self._watch(slices, keep_slice, inventory.note_slice, fields=ours),
        }
        if rules := await self._find(TAINT_RULES):
            watches["rules"] = self._watch(rules, lambda rule: {"spec": rule["spec"]}, inventory.note_taint_rule)
        return watches

    async def _watch_references(self, references: References) -> dict[str, WatchCache[Any]]:
        watches = {
            "volume claims": self._watch("/api/v1/persistentvolumeclaims", keep_volume_claim, references.note_volume_claim),
            "volumes": self._watch("/api/v1/persistentvolumes", keep_volume, references.note_volume),
            "CSI drivers": self._watch(f"{_STORAGE}/csidrivers", keep_storage_object, references.note_csi_driver),
            "CSI nodes": self._watch(f"{_STORAGE}/csinodes", keep_storage_object, references.note_csi_node),
        }
        if path := await self._find(POD_GROUPS):
            watches["groups"] = self._watch(path, groups.read_group, references.note_group)
        return watches

    def _watch(self, path: str, keep: Callable[[Document], Any], note: _Listener, *, fields: str = "") -> WatchCache[Any]:
        return WatchCache(self._api, path, keep, fields=fields, on_change=self._waking(note))

    async def _find(self, paths: Sequence[str]) -> str | None:
        """Returns the path of a resource, or None if the cluster lacks it."""
        fault = Fault()
        while True:
            try:
                return await find_served(self._api, paths)
            except (ApiUnavailable, ApiRejected) as exc:
                if fault.begins(str(exc)):
                    _log.warning("node hints wait for a resource", resource=paths[0].rpartition("/")[2], reason=str(exc))
                await asyncio.sleep(_RETRY_S)

    def _waking(self, note: _Listener) -> _Listener:
        def listener(key: Key, before: object, now: object) -> None:
            note(key, before, now)
            self._has_news.set()

        return listener

    def _read_claim(self, spec: Document) -> Claim:
        """Returns no requests for a claim that must get no hint. An extension goes to the node of its target."""
        if has_extension(spec) or has_alternatives(spec):
            return ()
        requests = self._cluster.read_requests(spec)
        classes = {asked.device_class for alternatives in requests for asked in alternatives}
        return read_claim(spec, requests, {name: self._cluster.selectors_of_class(name) or () for name in classes})

    async def _work(self, planner: Planner) -> None:
        """Runs the planner's steps while a writer is free, so that each write is decided just before it is sent."""
        writers = asyncio.Semaphore(_WRITERS)
        async with asyncio.TaskGroup() as writes:
            while True:
                await writers.acquire()
                write = await self._next_write(planner)
                writes.create_task(self._write_or_retry(planner, write)).add_done_callback(lambda _: writers.release())

    async def _next_write(self, planner: Planner) -> HintWrite:
        while True:
            if not planner.has_work:
                self._has_news.clear()
                await self._has_news.wait()
            elif write := planner.step():
                return write
            elif planner.has_work:
                await asyncio.sleep(0)  # reviews are answered between the steps

    async def _write_or_retry(self, planner: Planner, write: HintWrite) -> None:
        if not await self._write(write):
            await asyncio.sleep(_RETRY_S)
            planner.reconsider(write.pod)
            self._has_news.set()

    async def _write(self, write: HintWrite) -> bool:
        """Writes a hint, and returns False if that must be retried.

        The resourceVersion keeps it from overwriting a newer decision of the scheduler.
        """
        path = "/api/v1/namespaces/{}/pods/{}/status".format(*write.pod)
        body = {"metadata": {"resourceVersion": write.version}, "status": {"nominatedNodeName": write.node or None}}
        try:
            await self._api.request("PATCH", path, query={"fieldManager": FIELD_MANAGER}, body=body)
        except ApiConflict, ApiNotFound:
            return True
        except (ApiUnavailable, ApiRejected) as exc:
            if self._fault.begins(str(exc.status) if isinstance(exc, ApiRejected) else "unreachable"):
                _log.warning("a node hint cannot be written", reason=str(exc))
            return False
        self._fault.end()
        return True
