"""Removes the startup taint from this node once the node can serve, and reports why it cannot. Never adds the taint."""

import asyncio
import random
from collections.abc import Awaitable, Callable, Iterator
from contextlib import aclosing
from dataclasses import dataclass

import structlog

from vgpu_daemon import backoff
from vgpu_daemon.faults import Fault
from vgpu_dra.events.documents import Reason, Severity
from vgpu_dra.events.recorder import Recorder
from vgpu_dra.slices.policy.devices import PublishedDevices
from vgpu_dra.slices.policy.other_stacks import NodeObject, parse_node
from vgpu_dra.slices.policy.slice_documents import Document
from vgpu_dra.startup_taint import policy
from vgpu_kube.connection import KubeApi
from vgpu_kube.documents import JsonObject
from vgpu_kube.errors import ApiConflict, ApiRejected
from vgpu_kube.pools.label_watch import watch_node
from vgpu_kube.scheduling.nodes import has_startup_taint
from vgpu_state.driver import STARTUP_TAINT
from vgpu_state.errors import VgpuError
from vgpu_state.ids import NodeName

_log = structlog.get_logger()

_POLL_S = 1.0  # of this process's own state; no request is sent
_QUIET_S = 30.0  # a normal start needs no warning
_REPEAT_S = 300.0  # Events expire
# Karpenter counts on a node's GPUs only until its last startup taint is gone, and launches another node for each GPU pod that is
# unbound by then. So a taint with the effect PreferNoSchedule stays this much longer.
_BINDING_S = 30.0
_FORBIDDEN = 403


@dataclass(frozen=True, slots=True, kw_only=True)
class _Node:
    version: str
    taints: tuple[Document, ...]
    is_tainted: bool
    facts: NodeObject

    @property
    def is_blocked(self) -> bool:
        return any(map(_blocks, self.taints))

    @property
    def next_taints(self) -> list[Document]:
        """The taints after the next step of the removal."""
        if self.is_blocked:
            return [taint for taint in self.taints if not _blocks(taint)]
        return [taint for taint in self.taints if taint["key"] != STARTUP_TAINT]


class StartupTaintRemover:
    """Removes the startup taint. Run it only with the writer lock, because a standby instance is ready without serving.

    `check_limits` brings `services().limits_fault` up to date.
    """

    def __init__(  # noqa: PLR0913 - the last three are keyword-only
        self,
        api: KubeApi,
        node: NodeName,
        recorder: Recorder,
        *,
        published: Callable[[], PublishedDevices | None],
        services: Callable[[], policy.ServicesStatus],
        check_limits: Callable[[], Awaitable[None]],
    ) -> None:
        self._api = api
        self._name = node
        self._recorder = recorder
        self._published = published
        self._services = services
        self._check_limits = check_limits
        self._node: _Node | None = None
        self._is_tainted = asyncio.Event()
        self._logged = Fault()
        self._reported: tuple[str, float] = ("", 0.0)

    async def serve(self) -> None:
        """Runs until cancelled, because the taint can also be set later."""
        async with asyncio.TaskGroup() as running:
            running.create_task(self._watch(), name="startup taint watch")
            clock, pauses = asyncio.get_running_loop().time, _pauses()
            while True:
                idle_since_s = clock()
                await self._is_tainted.wait()
                if clock() - idle_since_s > backoff.LONGEST_S:
                    pauses = _pauses()
                await self._until_removed()
                await asyncio.sleep(next(pauses))  # a controller may restore the taint each time

    async def _watch(self) -> None:
        failure = Fault()
        async with aclosing(watch_node(self._api, self._name, _parse)) as nodes:
            async for node in nodes:
                if isinstance(node, _Node):
                    failure.end()
                    self._note(node)
                elif failure.begins(str(node)):
                    _log.warning("cannot watch the node for the startup taint", reason=str(node))

    def _note(self, node: _Node) -> None:
        self._node = node
        if node.is_tainted:
            self._is_tainted.set()
        else:
            self._is_tainted.clear()

    async def _until_removed(self) -> None:
        clock, retries = asyncio.get_running_loop().time, _pauses()
        began_s = clock()
        self._logged.end()
        self._reported = ("", began_s)
        while self._node is not None and self._node.is_tainted:
            if not (reason := self._obstacle(self._node)):
                # The last check may be older than the GPUs, or than the runtime's name.
                await self._check_limits()
                reason = self._obstacle(self._node)
            pause_s = _POLL_S
            if not reason:
                if not (reason := await self._try_removal()):
                    return
                pause_s = next(retries)
            self._report(reason, now_s=clock(), is_late=clock() - began_s >= _QUIET_S)
            await asyncio.sleep(pause_s)

    def _obstacle(self, node: _Node) -> str | None:
        return policy.why_not_serving(self._published(), self._services(), node.facts)

    async def _try_removal(self) -> str | None:
        """Returns why the taint is still there."""
        try:
            await self._remove()
        except ApiConflict:
            return "another client changed the Node at the same time; dra-plugin retries"
        except VgpuError as exc:
            is_forbidden = isinstance(exc, ApiRejected) and exc.status == _FORBIDDEN
            return f"{exc}; see docs/operate/autoscaling.md#the-taint-stays" if is_forbidden else str(exc)
        return None

    async def _remove(self) -> None:
        path = f"/api/v1/nodes/{self._name}"
        node = _parse(JsonObject(doc=await self._api.request("GET", path)))
        if node.is_tainted and not node.is_blocked:
            await asyncio.sleep(_BINDING_S)
            node = _parse(JsonObject(doc=await self._api.request("GET", path)))
            if node.is_blocked:  # it was set again, so the node must be checked again
                return
        if node.is_tainted:
            # A patch replaces the whole list. The version makes it fail rather than undo another client's change.
            patch = {"metadata": {"resourceVersion": node.version}, "spec": {"taints": node.next_taints or None}}
            await self._api.request("PATCH", path, body=patch)
            _log.info("startup taint removed")
            self._recorder.node(Reason.STARTUP_TAINT_REMOVED, f"removed the taint {STARTUP_TAINT}", Severity.NORMAL)

    def _report(self, reason: str, *, now_s: float, is_late: bool) -> None:
        if self._logged.begins(reason):
            _log.info("startup taint kept", reason=reason)
        last_reason, last_s = self._reported
        if is_late and (reason != last_reason or now_s - last_s >= _REPEAT_S):
            self._reported = (reason, now_s)
            self._recorder.node(Reason.STARTUP_TAINT_KEPT, f"the node keeps its startup taint: {reason}")


def _blocks(taint: Document) -> bool:
    return taint["key"] == STARTUP_TAINT and taint.get("effect") != "PreferNoSchedule"


def _pauses() -> Iterator[float]:
    return (backoff.jittered_s(delay_s, chance=random.random()) for delay_s in backoff.delays_s(first_s=_POLL_S))


def _parse(node: JsonObject) -> _Node:
    spec = node.inner("spec")
    taints = spec.entries("taints") if spec.has("taints") else []
    return _Node(
        version=node.inner("metadata").text("resourceVersion"),
        taints=tuple({**taint.doc, "key": taint.text("key")} for taint in taints),
        is_tainted=has_startup_taint(node.doc),
        facts=parse_node(node),
    )
