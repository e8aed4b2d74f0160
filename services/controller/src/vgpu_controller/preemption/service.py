"""Watches the cluster, and applies the planner's steps. After a failed step, the next round plans it again."""

import asyncio
import math
import secrets
import time
from collections.abc import Awaitable, Callable, Coroutine, Iterable
from contextlib import suppress
from functools import partial
from typing import Any

import structlog
from prometheus_client import CollectorRegistry, Counter, Gauge

from vgpu_controller.preemption import writes
from vgpu_controller.preemption.policy import objects
from vgpu_controller.preemption.policy.choice import NoPreemption
from vgpu_controller.preemption.policy.holding.held_nodes import HoldRules
from vgpu_controller.preemption.policy.holding.steps import Explain, Hold, HoldDevices, Preempt, Release, ReleaseDevices, Step
from vgpu_controller.preemption.policy.inventory import Inventory
from vgpu_controller.preemption.policy.objects import Pod
from vgpu_controller.preemption.policy.planner import Planner
from vgpu_controller.preemption.policy.sources import sources
from vgpu_daemon import memory, run
from vgpu_daemon.faults import Fault
from vgpu_kube.cluster.kept import keep_node, version_of
from vgpu_kube.cluster.served import find_served
from vgpu_kube.cluster.watched import Key, VersionedWatchCache, WatchCache
from vgpu_kube.connection import KubeApi
from vgpu_kube.documents import Document
from vgpu_kube.errors import ApiConflict, ApiNotFound, ApiRejected, ApiUnavailable
from vgpu_kube.optional_apis import TAINT_RULES
from vgpu_kube.scheduling import defects, holds
from vgpu_kube.scheduling.devices import DeviceId
from vgpu_state import driver

_log = structlog.get_logger()


_UNFINISHED = "status.phase!=Succeeded,status.phase!=Failed"
_ROUND_S, _RETRY_S = 0.1, 1.0
_RULES_RETRY_S = 300.0  # After a rule was denied, nodes are tainted instead for this long.
_RULES_SINCE = (1, 36, 3)  # Older schedulers ignore DeviceTaintRules.
_MAX_SKEW_S = 2.0
_MAX_EVENTS = 10_000
_DENIED = NoPreemption("the API server denies the controller a change of the pod or its node; see the controller's log")


class Preemption:
    """The job that preempts pods."""

    def __init__(self, api: KubeApi, registry: CollectorRegistry) -> None:
        self._api = api
        self._victims = Counter("vgpu_controller_preempted_pods", "Pods that were deleted by preemption", registry=registry)
        self._held = Gauge(
            "vgpu_controller_held_devices",
            "Devices that preemption holds with a DeviceTaintRule: active while their pod waits, otherwise stale. Only the "
            "active replica has it",
            ["state"],
            registry=registry,
        )

    async def serve(self) -> None:
        """Runs until cancelled."""
        try:
            await _ActiveJob(self._api, self._victims, self._held).serve()
        finally:
            self._held.clear()  # The alert takes a missing series for a missing controller.


class _ActiveJob:
    """The job's state while this replica leads."""

    def __init__(self, api: KubeApi, victims: Counter, held: Gauge) -> None:
        self._api = api
        self._victims = victims
        self._held = held
        self._inventory = Inventory()
        self._rules = HoldRules()
        self._planner = Planner(self._inventory, self._now_s, self._rules)
        self._pods = VersionedWatchCache(api, "/api/v1/pods", objects.read_pod, fields=_UNFINISHED)
        self._pods.listeners.append(self._inventory.note_pod)
        self._nodes = VersionedWatchCache(api, "/api/v1/nodes", keep_node)
        self._nodes.listeners.append(self._inventory.note_node)
        self._rules_path = ""
        self._rule_cache: VersionedWatchCache[Document] | None = None
        self._rules_usable_s = math.inf  # from when rules are used
        self._events = asyncio.Queue[tuple[Pod, str, str]](_MAX_EVENTS)
        self._offset_s = 0.0
        self._fault = Fault()

    async def serve(self) -> None:
        watches: dict[str, WatchCache[Any]] = {"pods": self._pods, "nodes": self._nodes}
        watches |= await self._rule_watches() | await self._other_watches()
        tasks = {name: watched.serve() for name, watched in watches.items()}
        async with run.background_tasks({**tasks, "events": self._write_events()}):
            for watched in watches.values():
                await watched.wait_listed()
            memory.freeze_caches()
            _log.info("preemption is active")
            while True:
                is_current = all(watched.fault is None for watched in watches.values())
                began_s = time.thread_time()
                await self._run_round(is_current=is_current)
                await asyncio.sleep(self._pause_s(time.thread_time() - began_s) if is_current else _RETRY_S)

    async def _run_round(self, *, is_current: bool) -> None:
        self._rules.is_usable = self._now_s() >= self._rules_usable_s
        for step in self._planner.plan_round(is_current=is_current):
            if step is None:
                await asyncio.sleep(0)  # Lets the watches run between two pods.
            else:
                await self._apply(step)
        held = {(rule.node, rule.device, rule.pod_uid in self._inventory.waiting) for rule in self._rules}
        active = sum(is_waiting for _, _, is_waiting in held)
        self._held.labels("active").set(active)
        self._held.labels("stale").set(len(held) - active)

    def _pause_s(self, round_cpu_s: float) -> float:
        """Returns the pause after a round: ten times its CPU time, so that a long queue of pods cannot occupy a core.

        During a hold, it equals the CPU time, so that the hand-over is not delayed.
        """
        is_holding = self._inventory.holds or self._rules.by_node
        return max(_ROUND_S, min(round_cpu_s * (1 if is_holding else 10), _RETRY_S))

    async def _rule_watches(self) -> dict[str, WatchCache[Any]]:
        """Watches the DeviceTaintRules if the cluster has them, and decides whether they can hold GPUs."""
        path = await self._until_answered(partial(find_served, self._api, TAINT_RULES))
        if path is None:
            return {}
        if path == TAINT_RULES[0] or await self._until_answered(self._read_release) >= _RULES_SINCE:
            self._rules_usable_s = 0.0
        self._rules_path = path
        self._rule_cache = VersionedWatchCache(self._api, path, _keep_rule)
        self._rule_cache.listeners.append(self._note_rule)
        return {path: self._rule_cache}

    async def _read_release(self) -> defects.Release:
        version = await self._api.request("GET", "/version")
        return defects.parse_release(version.get("gitVersion", "")) or (0, 0, 0)

    def _note_rule(self, key: Key, before: Document | None, now: Document | None) -> None:
        """Keeps our own rules out of the inventory, where they would count as drained GPUs."""
        ours_before, ours_now = (holds.read_rule(rule) if rule else None for rule in (before, now))
        self._rules.note(ours_before, ours_now)
        other_before, other_now = None if ours_before else before, None if ours_now else now
        if other_before or other_now:
            self._inventory.note_taint_rule(key, other_before, other_now)

    async def _other_watches(self) -> dict[str, WatchCache[Any]]:
        watches: dict[str, WatchCache[Any]] = {}
        for source in sources(self._inventory):
            path: str | None = source.paths[0]
            if source.is_optional:
                path = await self._until_answered(partial(find_served, self._api, source.paths))
            if path:
                watches[path] = WatchCache(self._api, path, source.keep, fields=source.fields, on_change=source.note)
        return watches

    async def _until_answered[Result](self, read: Callable[[], Awaitable[Result]]) -> Result:
        while True:
            try:
                return await read()
            except (ApiUnavailable, ApiRejected) as exc:
                self._note_fault(exc)
            await asyncio.sleep(_RETRY_S)

    def _now_s(self) -> float:
        """Returns the API server's time, without the jitter of its Date header."""
        monotonic_s = asyncio.get_running_loop().time()
        offset_s = self._api.now().timestamp() - monotonic_s
        if abs(offset_s - self._offset_s) > _MAX_SKEW_S:
            self._offset_s = offset_s
        return monotonic_s + self._offset_s

    async def _apply(self, step: Step) -> None:
        try:
            await self._write(step)
        except ApiConflict, ApiNotFound:
            pass
        except ApiRejected as exc:
            self._note_fault(exc)
            await self._note_denied(step)
        except ApiUnavailable as exc:
            self._note_fault(exc)
            await asyncio.sleep(_RETRY_S)

    async def _write(self, step: Step) -> None:
        match step:
            case HoldDevices():
                await self._hold_devices(step)
            case ReleaseDevices():
                await self._release_devices(step)
            case Hold():
                await self._hold_node(step)
            case Release():
                await self._release_node(step.node)
            case Preempt():
                await self._preempt(step)
            case Explain():
                self._report(step.pod, holds.REASON_NOT_PREEMPTING, f"it preempts no pod: {step.reason}")

    async def _note_denied(self, step: Step) -> None:
        if isinstance(step, Hold | Preempt):
            for explanation in self._planner.plan_retry(step.pod, _DENIED):
                await self._write(explanation)
        else:
            await asyncio.sleep(_RETRY_S)

    async def _hold_devices(self, step: HoldDevices) -> None:
        """Creates the rules together, because each one wakes all pods that wait for a device."""
        devices = [DeviceId(driver.NAME, step.node, device) for device in step.devices]
        try:
            owner = await writes.read_rule_owner(self._api)
            created = await _together(
                writes.ensure_rule(self._api, self._rules_path, step.pod, device, owner) for device in devices
            )
        except ApiRejected as exc:
            _log.warning("GPUs cannot be held, so whole nodes are held instead", reason=str(exc))
            self._rules.is_usable = False
            self._rules_usable_s = self._now_s() + _RULES_RETRY_S
            return
        if self._rule_cache:
            await _catch_up(self._rule_cache, max(created, key=version_of))
        _log.info("GPUs held", pod=step.pod.name, namespace=step.pod.namespace, resource=f"node/{step.node}")

    async def _release_devices(self, step: ReleaseDevices) -> None:
        await _together(writes.release_rule(self._api, self._rules_path, rule) for rule in step.rules)
        if cache := self._rule_cache:
            await _wait_for_cache(cache, lambda: not any(cache.get("", rule.name) for rule in step.rules))
        _log.info("GPUs released", resource=f"node/{step.node}")

    async def _hold_node(self, step: Hold) -> None:
        """Writes the toleration first. A pod that lacks it would be excluded from its own room."""
        taint = None if step.replaces else self._inventory.holds.get(step.node)
        value = taint["value"] if taint else secrets.token_hex(8)
        effect = holds.DEFERRED_EFFECT if step.is_deferred else "NoSchedule"
        await _catch_up(self._pods, await writes.add_toleration(self._api, step.pod, value, effect))
        if taint is None:
            await _catch_up(self._nodes, await writes.set_hold(self._api, step.node, value))
        _log.info("node held", pod=step.pod.name, namespace=step.pod.namespace, resource=f"node/{step.node}")

    async def _release_node(self, node: str) -> None:
        if taint := self._inventory.holds.get(node):
            await _catch_up(self._nodes, await writes.set_hold(self._api, node, None))
            self._planner.note_released(node, holds.held_since_s(taint))
            _log.info("node released", resource=f"node/{node}")

    async def _preempt(self, step: Preempt) -> None:
        """Deletes all victims or, if one is denied, none. Events name no pod, because it may belong to another tenant."""
        if not await writes.is_waiting(self._api, step.pod):  # A watch that has died is silent, and does not show that.
            await _wait_for_cache(self._pods, lambda: step.pod.uid not in self._inventory.waiting)
            return
        if step.node not in self._inventory.holds:
            await writes.check_handover(self._api, step.pod, step.node)
        if not all([await self._is_deletable(victim) for victim in step.victims]):
            return
        message = f"preempted on node {step.node} for a GPU pod with priority {step.pod.priority}"
        for victim in step.victims:
            with suppress(ApiNotFound):
                deleted = await writes.delete(self._api, victim, message)
                self._victims.inc()
                preemptor = f"{step.pod.namespace}/{step.pod.name}"
                _log.info("pod preempted", pod=victim.name, namespace=victim.namespace, reason=f"for {preemptor}")
                self._report(victim, holds.REASON_PREEMPTED, message)
                await _catch_up(self._pods, deleted)
        self._planner.note_deleted(step.pod)
        count = f"{len(step.victims)} pod{'s' * (len(step.victims) > 1)}"
        self._report(step.pod, holds.REASON_PREEMPTING, f"it preempts {count} of lower priority on node {step.node}")

    async def _is_deletable(self, victim: Pod) -> bool:
        try:
            await writes.check_deletion(self._api, victim)
        except ApiRejected as exc:
            _log.warning("a pod cannot be preempted", pod=victim.name, namespace=victim.namespace, reason=str(exc))
            self._planner.note_denied(victim)
            return False
        return True

    def _report(self, pod: Pod, reason: str, message: str) -> None:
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


def _keep_rule(rule: Document) -> Document:
    return {"metadata": {"name": rule["metadata"]["name"]}, "spec": rule["spec"]}


async def _together[Result](requests: Iterable[Coroutine[Any, Any, Result]]) -> list[Result]:
    """Sends the requests at the same time, and raises the first failure once all have ended."""
    results: list[Result] = []
    for result in await asyncio.gather(*requests, return_exceptions=True):
        if isinstance(result, BaseException):
            raise result
        results.append(result)
    return results


async def _catch_up(cache: VersionedWatchCache[Any], written: Document) -> None:
    """Waits until the cache has our own write, so that the next plan does not repeat it."""
    await _wait_for_cache(cache, lambda: cache.version >= version_of(written))


async def _wait_for_cache(cache: VersionedWatchCache[Any], is_current: Callable[[], bool]) -> None:
    """Waits for `is_current`, unless the watch fails. Other holds must then still be released."""
    while cache.fault is None and not await cache.catch_up(is_current):
        pass
