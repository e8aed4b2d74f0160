"""Answers the calls of the container runtime: NRI's Plugin service.

If a plugin does not answer in time, the runtime creates the container without it, which would mean without limits. Only an error
reply stops the container, so every fault here becomes an error reply, in time. A call about a container that neither has
nor names a GPU is answered at once, without calling dra-plugin.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Coroutine
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import Any

import structlog
from grpclib.const import Status

from vgpu_daemon.grpc import context, status
from vgpu_nri import hook_rules, telemetry, wire
from vgpu_nri.containers import HookTarget, Stage, UnclaimedGpus, VgpuContainer
from vgpu_nri.ledger.ledger import Ledger
from vgpu_nri.ledger.node_runtime import NodeRuntime
from vgpu_nri.partitions_client import PartitionsClient
from vgpu_nri.protocol.session import Session
from vgpu_nri.protocol.ttrpc.envelope import Request, Response
from vgpu_nri.telemetry import HookCall, Telemetry
from vgpu_state.errors import MalformedInput, NotReady, PreconditionFailed, VgpuError
from vgpu_state.objects.unrequested import Verdict

_log = structlog.get_logger()

# These need an answer, too: if one of the nine methods that came with NRI 0.12 is answered with UNIMPLEMENTED, the runtime stops
# using all nine and calls StateChange instead.
_NOTHING_TO_DO = (
    "RunPodSandbox",
    "PostUpdatePodSandbox",
    "StopPodSandbox",
    "RemovePodSandbox",
    "PostCreateContainer",
    "PostStartContainer",
    "PostUpdateContainer",
)


_LABELS = {"CreateContainer": "create", "StartContainer": "start", "StopContainer": "stop", "RemoveContainer": "remove"}
_MOST_ALLOWED = 256  # A container starts right after its creation. One that is forgotten is only checked again.


@dataclass(frozen=True, slots=True, kw_only=True)
class SessionDependencies:
    """What all sessions of the process share. `clock` is in seconds, and is used only to measure durations.

    Without `node_runtime`, as outside a pod, any runtime is served.
    """

    partitions: PartitionsClient
    ledger: Ledger
    telemetry: Telemetry
    clock: Callable[[], float]
    boottime_ns: Callable[[], int]
    node_runtime: NodeRuntime | None


@dataclass(frozen=True, slots=True, kw_only=True)
class SessionCallbacks:
    """The callbacks of a session's service.

    `synchronized`: the runtime has sent its whole list of containers. `late`: our response to that list may be too late.
    `shutdown`: the runtime is closing the session. `foreign`: its list shows that it is not the node's runtime.
    """

    synchronized: Callable[[], None]
    late: Callable[[], None]
    shutdown: Callable[[], None]
    foreign: Callable[[], None]


@dataclass(frozen=True, slots=True, kw_only=True)
class _Done:
    hook: str
    payload: bytes
    outcome: str = telemetry.OK
    runtime_id: str = ""
    reason: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Pending:
    """A response that needs a call to dra-plugin. `call` is the name of that RPC, for error messages."""

    hook: str
    call: str
    subject: HookTarget
    work: Callable[[float], Coroutine[Any, Any, _Done]]


class PluginService:
    """Handles the runtime's calls in one session."""

    def __init__(self, session: Session, *, surroundings: SessionDependencies, notices: SessionCallbacks) -> None:
        self._session = session
        self._partitions = surroundings.partitions
        self._ledger = surroundings.ledger
        self._telemetry = surroundings.telemetry
        self._clock = surroundings.clock
        self._boottime_ns = surroundings.boottime_ns
        self._notices = notices
        self._unconfirmed = surroundings.node_runtime  # None once the runtime has listed our pod
        self._allowed: deque[str] = deque(maxlen=_MOST_ALLOWED)  # containers whose unclaimed GPUs were allowed at creation
        self._methods: dict[str, Callable[[bytes], _Done | _Pending]] = {
            "Configure": self._configure,
            "Synchronize": self._synchronize,
            "Shutdown": self._shutdown,
            "CreateContainer": self._create,
            "StartContainer": lambda payload: self._start(wire.decode_start(payload)),
            "StopContainer": lambda payload: self._release("stop", wire.decode_stop(payload), Stage.STOPPED),
            "RemoveContainer": lambda payload: self._release("remove", wire.decode_remove(payload), Stage.REMOVED),
            "StateChange": self._state_change,
            **dict.fromkeys(_NOTHING_TO_DO, _do_nothing),
        }

    def serve(self, request: Request) -> Response | Callable[[], Coroutine[Any, Any, Response]]:
        """Returns the response, or a function that obtains it from dra-plugin. Neither raises."""
        started_s = self._clock()
        method = self._methods.get(request.method) if request.service == wire.PLUGIN_SERVICE else None
        if method is None:
            return Response(code=Status.UNIMPLEMENTED.value, message=f"unknown method {request.service}/{request.method}")
        try:
            answer = method(request.payload)
        except Exception as exc:  # noqa: BLE001 - a bug must become an error reply, and never break the connection
            status, reason = _error_status(exc)
            self._record_call(
                _Done(
                    hook=_LABELS.get(request.method, request.method.lower()),
                    payload=wire.EMPTY,
                    outcome=status.name.lower(),
                    reason=reason,
                ),
                None,
                started_s,
            )
            return Response(code=status.value, message=f"{request.method}: {reason}")
        if isinstance(answer, _Pending):
            return partial(self._finish, answer, hook_rules.hook_deadline_s(request.timeout_ns), started_s)
        self._record_call(answer, None, started_s)
        if answer.hook == "synchronize" and hook_rules.is_late(self._clock() - started_s, timeout_ns=request.timeout_ns):
            self._notices.late()
        return Response(payload=answer.payload)

    async def _finish(self, pending: _Pending, deadline_s: float, begun: float) -> Response:
        context.op_id.set(context.new_op_id())
        subject = pending.subject
        container = subject.vgpu or self._known(subject.runtime_id)
        try:
            done = await pending.work(deadline_s)
        except asyncio.CancelledError:
            self._record_call(_fault(pending, telemetry.CONNECTION_LOST, ""), container, begun)
            raise
        except Exception as exc:  # noqa: BLE001 - as in serve()
            status, reason = _error_status(exc)
            self._record_call(_fault(pending, status.name.lower(), reason), container, begun)
            message = hook_rules.rejection_message(pending.call, container, reason) if container else f"{pending.call}: {reason}"
            return Response(code=status.value, message=message)
        self._record_call(done, container, begun)
        return Response(payload=done.payload)

    def _configure(self, payload: bytes) -> _Done:
        name, version, awaits_ending = wire.decode_configure(payload)
        mask = self._session.configure(runtime_name=name, runtime_version=version, awaits_ending=awaits_ending)
        return _Done(hook="configure", payload=wire.encode_configured(mask))

    def _synchronize(self, payload: bytes) -> _Done:
        """Responds at once, because NRI 0.6 never calls a plugin again after a late response. `lease` informs dra-plugin."""
        part = wire.decode_synchronize(payload)
        if self._unconfirmed and self._unconfirmed.pod_uid in part.pod_uids:
            self._unconfirmed.confirm(self._session)
            self._unconfirmed = None
        self._ledger.unclaimed.add(part.unclaimed)
        if part.has_more:
            self._session.add_part(part.vgpus)
            return _Done(hook="synchronize", payload=wire.MORE_PARTS)
        if self._unconfirmed:  # With this list, dra-plugin would release the partitions of running containers.
            self._notices.foreign()
        else:
            whole = self._session.finish(part.vgpus, at_ns=self._boottime_ns())
            self._ledger.synchronize(hook_rules.live_containers(whole), session_id=self._session.id)
            self._notices.synchronized()
        return _Done(hook="synchronize", payload=wire.EMPTY)

    def _shutdown(self, _: bytes) -> _Done:
        self._notices.shutdown()
        return _Done(hook="shutdown", payload=wire.EMPTY)

    def _create(self, payload: bytes) -> _Done | _Pending:
        self._session.admit_hook()
        subject = wire.decode_create(payload)
        if subject.with_gpus is not None:
            work = partial(self._check_allocation, subject.with_gpus)
            return _Pending(hook="create", call="CheckAllocation", subject=subject, work=work)
        if subject.unclaimed is not None:
            work = partial(self._check_unclaimed, subject.unclaimed)
            return _Pending(hook="create", call="CheckVisibleDevices", subject=subject, work=work)
        if subject.vgpu is None:
            return _not_ours("create", subject)
        return _Pending(hook="create", call="EnsurePartition", subject=subject, work=partial(self._ensure, subject, subject.vgpu))

    async def _check_allocation(self, container: VgpuContainer, deadline_s: float) -> _Done:
        """Rejects the container only if dra-plugin does: whole GPUs must start while that is unavailable."""
        reason = ""
        try:
            await self._partitions.check_allocation(container, deadline_s=deadline_s)
        except PreconditionFailed:
            raise
        except VgpuError as exc:
            reason = str(exc)
        return _Done(
            hook="create", payload=wire.EMPTY, outcome=telemetry.NOT_OURS, runtime_id=container.runtime_id, reason=reason
        )

    async def _check_unclaimed(self, unclaimed: UnclaimedGpus, deadline_s: float) -> _Done:
        """Removes the GPUs that a container names without having requested one.

        Without a verdict the container keeps them, because it may have a request, and is checked when it starts. Only `all` under
        NVIDIA's runtime waits: no device plugin writes that value, and kubelet retries a creation under every restart policy.
        """
        verdict = None
        try:
            verdict = await self._partitions.validate_devices(unclaimed, deadline_s=deadline_s)
        except VgpuError as exc:
            if unclaimed.devices == hook_rules.ALL_GPUS and unclaimed.has_nvidia_runtime:
                raise NotReady(f"cannot check whether {unclaimed.container} has requested a GPU; kubelet retries: {exc}") from exc
        if verdict is Verdict.ALLOWED:
            self._allowed.append(unclaimed.runtime_id)
        payload = wire.WITHOUT_GPUS if verdict is Verdict.DENIED else wire.EMPTY
        return _Done(hook="create", payload=payload, outcome=telemetry.NOT_OURS, runtime_id=unclaimed.runtime_id)

    async def _check_late(self, unclaimed: UnclaimedGpus, deadline_s: float) -> _Done:
        """Lets dra-plugin stop such a container that was created without this check, before its program runs.

        The start is never rejected here, because that would fail a pod which is not restarted.
        """
        verdict = None
        try:
            with suppress(VgpuError):
                verdict = await self._partitions.validate_devices(unclaimed, deadline_s=deadline_s)
        finally:
            if verdict is not Verdict.ALLOWED:
                self._ledger.unclaimed.add([unclaimed])
        return _Done(hook="start", payload=wire.EMPTY, outcome=telemetry.NOT_OURS, runtime_id=unclaimed.runtime_id)

    async def _ensure(self, subject: HookTarget, container: VgpuContainer, deadline_s: float) -> _Done:
        self._ledger.expect(container.runtime_id)
        hook_rules.claims_of(container)
        name, version = self._session.runtime_name, self._session.runtime_version
        adjustment = await self._partitions.ensure(
            container, session_id=self._session.id, deadline_s=deadline_s, runtime_name=name, runtime_version=version
        )
        self._ledger.hold(container, session_id=self._session.id, partition=adjustment.partition)
        adjustment = hook_rules.without_overridden_workarounds(adjustment, subject)
        return _Done(hook="create", payload=wire.encode_adjustment(adjustment), runtime_id=container.runtime_id)

    def _start(self, subject: HookTarget) -> _Done | _Pending:
        self._session.admit_hook()
        if self._is_ours(subject):
            return _Pending(hook="start", call="RecordStart", subject=subject, work=partial(self._record_start, subject))
        if subject.unclaimed is not None and subject.runtime_id not in self._allowed:
            created = replace(subject.unclaimed, is_too_late=True)
            if created.has_nvidia_runtime:
                work = partial(self._check_late, created)
                return _Pending(hook="start", call="CheckVisibleDevices", subject=subject, work=work)
            self._ledger.unclaimed.add([created])  # This is usually a CUDA image that gets no GPU, so its start does not wait.
        return _not_ours("start", subject)

    async def _record_start(self, subject: HookTarget, deadline_s: float) -> _Done:
        """Lets dra-plugin decide whether the container may start, even if it was created while nri-plugin was unavailable."""
        with self._ledger.keeping_start_error(subject.runtime_id, MalformedInput):
            container = hook_rules.starting_container(subject)
        tracked = self._ledger.live.get(container.runtime_id)
        unplaced_in = None if tracked is not None and tracked.partition else self._session.id
        with self._ledger.keeping_start_error(subject.runtime_id, NotReady):  # dra-plugin writes the Event for other errors
            await self._partitions.record_start(container, unplaced_in=unplaced_in, deadline_s=deadline_s, env=subject.limit_env)
        self._ledger.hold(container, session_id=self._session.id)
        return _Done(hook="start", payload=wire.EMPTY, runtime_id=container.runtime_id)

    def _release(self, hook: str, subject: HookTarget, stage: Stage) -> _Done | _Pending:
        self._session.admit_hook()
        if not self._is_ours(subject):
            return _not_ours(hook, subject)
        work = partial(self._deliver_release, hook, subject.runtime_id, stage)
        return _Pending(hook=hook, call="ReleasePartition", subject=subject, work=work)

    async def _deliver_release(self, hook: str, runtime_id: str, stage: Stage, deadline_s: float) -> _Done:
        """Sends a release to dra-plugin. The runtime always gets a success, because it ignores errors here and does not retry.

        If dra-plugin does not receive the release, the ledger keeps it and `lease` retries it.
        """
        self._ledger.release(runtime_id, stage)
        # Recorded before the call, so that no failure of the call can lose the release.
        self._ledger.keep_release(runtime_id, stage)
        outcome, reason = telemetry.OK, ""
        try:
            with self._ledger.sending(runtime_id):
                start_error = self._ledger.start_error(runtime_id)
                await self._partitions.release(runtime_id, stage, deadline_s=deadline_s, start_error=start_error)
        except (NotReady, status.PeerFailed) as exc:
            outcome, reason = telemetry.UNDELIVERED, str(exc)
        except VgpuError as exc:
            # dra-plugin has received the release and rejected it. A retry would not help.
            self._ledger.delivered(runtime_id, stage)
            outcome, reason = status.to_grpc(exc).status.name.lower(), str(exc)
        else:
            self._ledger.delivered(runtime_id, stage)
        self._telemetry.undelivered.set(len(self._ledger.undelivered))
        return _Done(hook=hook, payload=wire.EMPTY, runtime_id=runtime_id, outcome=outcome, reason=reason)

    def _state_change(self, payload: bytes) -> _Done | _Pending:
        """Dispatches StateChange, through which runtimes before NRI 0.12 report most events."""
        event, subject = wire.decode_state_change(payload)
        if event == wire.START_CONTAINER:
            return self._start(subject)
        if event == wire.STOP_CONTAINER:
            return self._release("stop", subject, Stage.STOPPED)
        if event == wire.REMOVE_CONTAINER:
            return self._release("remove", subject, Stage.REMOVED)
        return _do_nothing(payload)

    def _is_ours(self, subject: HookTarget) -> bool:
        return subject.vgpu is not None or self._ledger.is_ours(subject.runtime_id)

    def _known(self, runtime_id: str) -> VgpuContainer | None:
        tracked = self._ledger.live.get(runtime_id)
        return tracked.container if tracked else None

    def _record_call(self, done: _Done, container: VgpuContainer | None, begun: float) -> None:
        self._telemetry.answered(
            HookCall(
                hook=done.hook,
                outcome=done.outcome,
                duration_ms=round((self._clock() - begun) * 1e3, 3),
                container_id=done.runtime_id,
                claim_uid=hook_rules.shown_claims(container) if container else "",
                pod_uid=container.pod.uid if container else "",
                pod=hook_rules.pod_name(container) if container else "",
                container=container.name if container else "",
                op_id=context.op_id.get(),
                reason=done.reason,
            )
        )


def _do_nothing(_: bytes) -> _Done:
    return _Done(hook="other", payload=wire.EMPTY, outcome=telemetry.NOT_OURS)


def _not_ours(hook: str, subject: HookTarget) -> _Done:
    return _Done(hook=hook, payload=wire.EMPTY, outcome=telemetry.NOT_OURS, runtime_id=subject.runtime_id)


def _fault(pending: _Pending, outcome: str, reason: str) -> _Done:
    return _Done(hook=pending.hook, payload=wire.EMPTY, outcome=outcome, runtime_id=pending.subject.runtime_id, reason=reason)


def _error_status(error: Exception) -> tuple[Status, str]:
    if isinstance(error, VgpuError):
        grpc_error = status.to_grpc(error)
        return grpc_error.status, str(error)
    _log.error("internal error in a hook", error=str(error), exc_info=error, op_id=context.op_id.get())
    return Status.INTERNAL, f"internal error of nri-plugin: {type(error).__name__}"
