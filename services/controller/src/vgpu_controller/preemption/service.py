"""Watches the cluster, and applies the planner's steps."""

from __future__ import annotations

import asyncio
import secrets
import time
from contextlib import suppress
from functools import partial
from typing import Any

import structlog
from prometheus_client import CollectorRegistry, Counter

from vgpu_controller.preemption import writes
from vgpu_controller.preemption.policy import objects
from vgpu_controller.preemption.policy.choice import NoPreemption
from vgpu_controller.preemption.policy.inventory import Inventory, read_published
from vgpu_controller.preemption.policy.objects import Pod
from vgpu_controller.preemption.policy.planner import Explain, Hold, Planner, Preempt, Release, Step
from vgpu_daemon import run
from vgpu_daemon.faults import Fault
from vgpu_kube import fields
from vgpu_kube.cluster.kept import keep_class, keep_metadata, keep_node, version_of
from vgpu_kube.cluster.watched import VersionedWatchCache, WatchCache
from vgpu_kube.connection import KubeApi
from vgpu_kube.documents import Document
from vgpu_kube.errors import ApiConflict, ApiNotFound, ApiRejected, ApiUnavailable
from vgpu_kube.scheduling import holds
from vgpu_state import driver

_log = structlog.get_logger()

_DEVICES = "/apis/resource.k8s.io"
_UNFINISHED = "status.phase!=Succeeded,status.phase!=Failed"
_ROUND_S, _RETRY_S = 0.1, 1.0
_MAX_SKEW_S = 2.0
_MAX_EVENTS = 10_000


class Preemption:
    """The job that preempts pods."""

    def __init__(self, api: KubeApi, registry: CollectorRegistry) -> None:
        self._api = api
        self._victims = Counter("vgpu_controller_preempted_pods", "Pods that were deleted by preemption", registry=registry)

    async def serve(self) -> None:
        """Runs until cancelled."""
        await _Term(self._api, self._victims).serve()


async def release_all(api: KubeApi) -> None:
    """Removes the holds of all nodes.

    Raises:
        ApiUnavailable, ApiRejected: a hold may remain.
    """
    async for page in api.pages("/api/v1/nodes"):
        for name in (node["metadata"]["name"] for node in page.get("items") or () if holds.hold_taint(node)):
            with suppress(ApiNotFound):
                await writes.set_hold(api, name, None)
                _log.info("node released", resource=f"node/{name}")


class _Term:
    """The job's state while this replica leads."""

    def __init__(self, api: KubeApi, victims: Counter) -> None:
        self._api, self._victims = api, victims
        self._inventory = Inventory()
        self._planner = Planner(self._inventory, self._now_s)
        self._pods = VersionedWatchCache(api, "/api/v1/pods", objects.read_pod, fields=_UNFINISHED)
        self._pods.listeners.append(self._inventory.note_pod)
        self._nodes = VersionedWatchCache(api, "/api/v1/nodes", keep_node)
        self._nodes.listeners.append(self._inventory.note_node)
        self._events = asyncio.Queue[tuple[Pod, str, str]](_MAX_EVENTS)
        self._offset_s = 0.0
        self._fault = Fault()

    async def serve(self) -> None:
        watches: dict[str, WatchCache[Any]] = {"pods": self._pods, "nodes": self._nodes, **await self._other_watches()}
        tasks = {name: watched.serve() for name, watched in watches.items()}
        async with run.background_tasks({**tasks, "events": self._write_events()}):
            for watched in watches.values():
                await watched.wait_listed()
            _log.info("preemption is active")
            while True:
                is_current = all(watched.fault is None for watched in watches.values())
                began_s = time.thread_time()
                for step in self._planner.plan_round():
                    # With an outdated cache, the victims may be wrong.
                    await (self._apply(step) if step and (is_current or isinstance(step, Release)) else asyncio.sleep(0))
                # Behind a long queue of pods without a chance, the rounds take about a tenth of the time.
                pause_s = (time.thread_time() - began_s) * (1 if self._inventory.holds else 10)
                await asyncio.sleep(max(_ROUND_S, min(pause_s, _RETRY_S)))

    async def _other_watches(self) -> dict[str, WatchCache[Any]]:
        inventory, watch = self._inventory, partial[WatchCache[Any]](WatchCache, self._api)
        sources: dict[str, tuple[Any, Any]] = {
            f"{_DEVICES}/v1/resourceclaims": (objects.read_claim, inventory.note_claim),
            f"{_DEVICES}/v1/deviceclasses": (keep_class, inventory.classes.note),
            "/api/v1/namespaces": (keep_metadata, inventory.namespaces.note),
            "/api/v1/persistentvolumeclaims": (lambda claim: claim["spec"].get("volumeName", ""), inventory.volume_names.note),
            "/api/v1/persistentvolumes": (_node_affinity, inventory.volume_affinities.note),
            "/apis/policy/v1/poddisruptionbudgets": (objects.read_disruption_budget, inventory.disruption_budgets.note),
        }
        if path := await self._find_taint_rules():
            sources[path] = (lambda rule: {"spec": rule["spec"]}, inventory.note_taint_rule)
        ours = f"spec.driver={driver.NAME}"
        slices = watch(f"{_DEVICES}/v1/resourceslices", read_published, fields=ours, on_change=inventory.note_slice)
        return {"slices": slices} | {path: watch(path, keep, on_change=note) for path, (keep, note) in sources.items()}

    async def _find_taint_rules(self) -> str | None:
        """Returns the path of the DeviceTaintRules. Before Kubernetes 1.37, they have another version, or are disabled."""
        for path in (f"{_DEVICES}/{version}/devicetaintrules" for version in ("v1", "v1beta2", "v1alpha3")):
            with suppress(ApiNotFound):
                while not await self._is_readable(path):  # noqa: ASYNC110 - it polls the API server
                    await asyncio.sleep(_RETRY_S)
                return path
        return None

    async def _is_readable(self, path: str) -> bool:
        try:
            await self._api.request("GET", path, query={"limit": "1"})
        except ApiNotFound:
            raise
        except (ApiUnavailable, ApiRejected) as exc:
            self._note_fault(exc)
            return False
        return True

    def _now_s(self) -> float:
        """Returns the API server's time, without the jitter of its Date header."""
        monotonic_s = asyncio.get_running_loop().time()
        offset_s = self._api.now().timestamp() - monotonic_s
        if abs(offset_s - self._offset_s) > _MAX_SKEW_S:
            self._offset_s = offset_s
        return monotonic_s + self._offset_s

    async def _apply(self, step: Step) -> None:
        """Applies a step. After a failure, the next round plans again."""
        try:
            match step:
                case Hold():
                    await self._hold(step)
                case Preempt():
                    await self._preempt(step)
                case Explain():
                    self._tell(step.pod, holds.REASON_NOT_PREEMPTING, f"it preempts no pod: {step.reason}")
                case Release():
                    await self._release(step.node)
        except (ApiConflict, ApiNotFound):
            pass
        except (ApiUnavailable, ApiRejected) as exc:
            self._note_fault(exc)
            await self._back_off(step, exc)

    async def _back_off(self, step: Step, failure: Exception) -> None:
        if isinstance(step, Hold) and isinstance(failure, ApiRejected):
            decision = NoPreemption(
                "the API server denies the controller a change of the pod or its node; see the controller's log"
            )
            for explanation in self._planner.plan_retry(step.pod, decision):
                await self._apply(explanation)
        else:
            await asyncio.sleep(_RETRY_S)

    async def _hold(self, step: Hold) -> None:
        """Writes the toleration first. A pod that lacks it would be excluded from its own room."""
        taint = self._inventory.holds.get(step.node)
        value = taint["value"] if taint else secrets.token_hex(8)
        effect = holds.DEFERRED_EFFECT if step.is_deferred else "NoSchedule"
        await _catch_up(self._pods, await writes.add_toleration(self._api, step.pod, value, effect))
        if taint is None:
            await _catch_up(self._nodes, await writes.set_hold(self._api, step.node, value))
        _log.info("node held", pod=step.pod.name, namespace=step.pod.namespace, resource=f"node/{step.node}")

    async def _preempt(self, step: Preempt) -> None:
        """Deletes all victims or, if one is denied, none. Events name no pod, because it may belong to another tenant."""
        if not all([await self._is_deletable(victim) for victim in step.victims]):
            return
        message = f"preempted on node {step.node} for a GPU pod with priority {step.pod.priority}"
        for victim in step.victims:
            with suppress(ApiNotFound):
                deleted = await writes.delete(self._api, victim, message)
                self._victims.inc()
                preemptor = f"{step.pod.namespace}/{step.pod.name}"
                _log.info("pod preempted", pod=victim.name, namespace=victim.namespace, reason=f"for {preemptor}")
                self._tell(victim, holds.REASON_PREEMPTED, message)
                await _catch_up(self._pods, deleted)
        self._planner.note_deleted(step.pod)
        count = f"{len(step.victims)} pod{'s' * (len(step.victims) > 1)}"
        self._tell(step.pod, holds.REASON_PREEMPTING, f"it preempts {count} of lower priority on node {step.node}")

    async def _is_deletable(self, victim: Pod) -> bool:
        try:
            await writes.check_deletion(self._api, victim)
        except ApiRejected as exc:
            _log.warning("a pod cannot be preempted", pod=victim.name, namespace=victim.namespace, reason=str(exc))
            self._planner.note_denied(victim)
            return False
        return True

    async def _release(self, node: str) -> None:
        if taint := self._inventory.holds.get(node):
            await _catch_up(self._nodes, await writes.set_hold(self._api, node, None))
            self._planner.note_released(node, holds.held_since_s(taint))
            _log.info("node released", resource=f"node/{node}")

    def _tell(self, pod: Pod, reason: str, message: str) -> None:
        """Queues an Event, so that the Events of thousands of waiting pods delay no preemption."""
        with suppress(asyncio.QueueFull):
            self._events.put_nowait((pod, reason, message))

    async def _write_events(self) -> None:
        while True:
            try:
                await writes.create_event(self._api, *await self._events.get())
            except (ApiUnavailable, ApiRejected) as exc:
                self._note_fault(exc)

    def _note_fault(self, failure: Exception) -> None:
        if self._fault.begins(str(failure)):
            _log.warning("a request for preemption failed", reason=str(failure))


def _node_affinity(volume: Document) -> Document:
    return fields.mapping(volume, "spec", "nodeAffinity", "required")


async def _catch_up(cache: VersionedWatchCache[Any], written: Document) -> None:
    """Waits until the cache has our own write, so that the next plan does not repeat it."""
    while not await cache.catch_up(lambda: cache.version >= version_of(written)):
        pass
