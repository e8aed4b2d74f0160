"""The gRPC service vgpu.partitions.v1, which nri-plugin calls for each container. It decodes, decides nothing, and encodes."""

import asyncio
from collections.abc import Callable, Iterable
from functools import partial
from typing import Protocol

from grpclib.const import Handler

from vgpu_daemon import memory
from vgpu_daemon.grpc.server import unary
from vgpu_daemon.workers import Lane
from vgpu_dra.calls import Calls
from vgpu_dra.events.documents import Reason
from vgpu_dra.partitions.confirmation import GrantConfirmer
from vgpu_dra.partitions.policy import create_check
from vgpu_dra.partitions.policy.kubelet_listing import KubeletConfirmation
from vgpu_dra.partitions.synchronization import Synchronization
from vgpu_dra.partitions.values import AssignedPartition
from vgpu_dra.peers import wire
from vgpu_dra.peers.nri_lease import NriLease
from vgpu_dra.peers.session_list import SessionList
from vgpu_dra.peers.visible_devices import VisibleDevicesCheck
from vgpu_dra.preconditions.runtime import Runtime
from vgpu_gpus.edits import GPU_NODE
from vgpu_proto import partitions
from vgpu_state import ids
from vgpu_state.claims import Binding, PodRef
from vgpu_state.errors import MalformedInput, NotReady, Superseded, VgpuError
from vgpu_state.ids import ClaimUid, RuntimeId
from vgpu_state.objects.unrequested import Verdict

_SERVICE = "/vgpu.partitions.v1.Partitions/"
_TRIM_DELAY_S = 0.5


class AllocationCheck(Protocol):
    """Rejects a pod whose claim is prepared with other devices than it is allocated."""

    async def check_shares(self, pod: PodRef, uids: Iterable[ClaimUid]) -> None: ...
    async def check_gpus(self, pod: PodRef, minors: Iterable[int]) -> None: ...


class PartitionsService:
    """Serves the calls in partitions.proto.

    `on_runtime` gets the container runtime whenever nri-plugin names it. `allocations` is None without an API server.
    """

    def __init__(  # noqa: PLR0913 - the callbacks are keyword-only
        self,
        synchronization: Synchronization,
        confirmation: GrantConfirmer,
        calls: Calls,
        lease: NriLease,
        *,
        visible_devices: VisibleDevicesCheck,
        after_removal: Callable[[], None],
        on_runtime: Callable[[Runtime], None],
        on_start: Callable[[RuntimeId], None],
    ) -> None:
        self._state = synchronization.partitions
        self._synchronization = synchronization
        self._confirmation = confirmation
        self._calls = calls
        self._lease = lease
        self._visible_devices = visible_devices
        self._after_removal = after_removal
        self._on_runtime = on_runtime
        self._on_start = on_start
        self._runtime = Runtime()
        self._listed = SessionList()
        self.allocations: AllocationCheck | None = None

    async def ensure(self, request: partitions.EnsurePartitionRequest) -> partitions.EnsurePartitionResponse:
        container = request.container
        log_fields = {"container_id": container.runtime_id, "pod_uid": container.pod.uid, "container": container.name}

        async def confirm_and_ensure() -> tuple[KubeletConfirmation, AssignedPartition]:
            facts, session = wire.container_facts(container), wire.session(request.session)
            self._note_runtime(request)
            ensure = partial(self._state.ensure, facts, session=session, needs_start_hook=self._runtime.ignores_rejected_starts)
            outcome = await self._confirmation.confirm(facts)
            if self.allocations is not None:
                await self.allocations.check_shares(facts.pod, create_check.claims_of(facts))
            queues = (facts.pod.uid, *create_check.claims_of(facts))
            return outcome, await self._calls.workers.run(ensure, queues=queues, lane=Lane.HOOK)

        try:
            _, answer = await self._calls.run("ensure", log_fields, confirm_and_ensure, found=_ensure_log_fields)
        except Superseded:
            self._after_removal()  # a concurrent release may have moved the new partition to the trash
            raise
        except VgpuError as exc:
            self._report_rejection(_pod(container.pod), Reason.PARTITION_REFUSED, exc)
            raise
        if answer.is_new:
            self._after_removal()  # the partition that this one replaced, if any
        return wire.assigned(answer)

    async def check_allocation(self, request: partitions.CheckAllocationRequest) -> partitions.CheckAllocationResponse:
        container = request.container
        if self.allocations is not None:
            minors = {int(node[1]) for device in container.devices if (node := GPU_NODE.match(device.path))}
            check = partial(self.allocations.check_gpus, wire.pod_ref(container.pod), minors)
            await self._calls.run("check_allocation", {"pod_uid": container.pod.uid, "container": container.name}, check)
        return partitions.CheckAllocationResponse()

    async def check_visible_devices(
        self, request: partitions.CheckVisibleDevicesRequest
    ) -> partitions.CheckVisibleDevicesResponse:
        check = partial(self._visible_devices.validate, wire.named_gpus(request))
        log_fields = {"pod_uid": request.pod.uid, "container": request.container}
        verdict = await self._calls.run(
            "check_devices", log_fields, check, found=lambda verdict: {"status": verdict.name.lower()}
        )
        return partitions.CheckVisibleDevicesResponse(are_allowed=verdict is Verdict.ALLOWED, are_kept=verdict is Verdict.KEPT)

    def _note_runtime(self, request: partitions.EnsurePartitionRequest | partitions.RenewSessionRequest) -> None:
        self._runtime = Runtime(name=request.runtime_name, version=request.runtime_version)
        self._on_runtime(self._runtime)

    async def record_start(self, request: partitions.RecordStartRequest) -> partitions.RecordStartResponse:
        log_fields = {"container_id": request.runtime_id, "pid": request.pid}
        try:
            await self._calls.run_on_worker(
                "record_start",
                log_fields,
                lambda: self._record_start(request),
                queues=self._state.queues_of(RuntimeId(request.runtime_id)) or (request.container.pod.uid,),
                lane=Lane.HOOK,
                found=lambda binding: {"pod_uid": binding.pod.uid, "container": binding.container},
            )
        except VgpuError as exc:
            pod = self._state.pod_of(RuntimeId(request.runtime_id)) or _pod(request.container.pod)
            self._report_rejection(pod, Reason.START_REFUSED, exc)
            raise
        self._on_start(RuntimeId(request.runtime_id))
        return partitions.RecordStartResponse()

    def _record_start(self, request: partitions.RecordStartRequest) -> Binding:
        if request.HasField("container"):  # only if nri-plugin knows no partition of it
            started = wire.replayed(request.container)
            if self._state.pod_of(started.runtime_id) is None and started.facts is not None:
                self._synchronization.adopt(started.facts, wire.session(request.session))
        runtime_id = ids.parse_runtime_id(request.runtime_id)
        return self._state.record_start(runtime_id, request.pid, wire.final_spec(request), approves=True)

    async def release(self, request: partitions.ReleasePartitionRequest) -> partitions.ReleasePartitionResponse:
        stages = {
            partitions.ReleasePartitionRequest.STOPPED: self._state.stop,
            partitions.ReleasePartitionRequest.REMOVED: self._state.remove,
        }
        release_stage = stages.get(request.stage)
        if release_stage is None:
            raise MalformedInput(f"stage is {request.stage}; expected STOPPED or REMOVED")
        name = partitions.ReleasePartitionRequest.Stage.Name(request.stage).lower()
        log_fields = {"container_id": request.runtime_id, "stage": name}

        async def note_and_release() -> None:
            runtime_id = ids.parse_runtime_id(request.runtime_id)
            self._report_start_error(runtime_id, request.start_error)
            self._state.note_released(runtime_id)  # before waiting for a running EnsurePartition
            # nri-plugin retries a release, but the runtime starts no container until this hook has returned.
            queues = self._state.queues_of(runtime_id)
            await self._calls.workers.run(lambda: release_stage(runtime_id), queues=queues, lane=Lane.HOOK)

        await self._calls.run("release", log_fields, note_and_release)
        self._after_removal()
        return partitions.ReleasePartitionResponse()

    async def synchronize(self, request: partitions.SynchronizeRequest) -> partitions.SynchronizeResponse:
        containers = self._listed.add(request)
        if containers is None:
            return partitions.SynchronizeResponse()
        answer = await self._calls.run_on_worker(
            "synchronize",
            {"session": request.session, "containers": len(containers)},
            lambda: self._synchronization.synchronize(
                wire.session(request.session), [wire.replayed(container) for container in containers]
            ),
            queues=(),
            lane=Lane.REGISTRATION,  # it records missed starts, for which those containers' processes wait
            found=lambda comparison: {
                "unbound": list(comparison.unbound),
                "drifted": list(comparison.drifted),
                "released": list(comparison.released),
                "unchecked": list(comparison.unchecked),
            },
        )
        self._lease.renew(request.session, is_synchronized=True)
        self._calls.metrics.unbound.inc(len(answer.unbound))
        self._calls.metrics.drifted.inc(len(answer.drifted))
        self._after_removal()
        # The request was megabytes. Its memory is free only after this method has returned.
        asyncio.get_running_loop().call_later(_TRIM_DELAY_S, memory.trim_heap)
        return wire.comparison(answer)

    async def renew(self, request: partitions.RenewSessionRequest) -> partitions.RenewSessionResponse:
        self._note_runtime(request)
        is_known = request.session == self._state.synchronized_session != 0
        self._lease.renew(request.session, is_synchronized=is_known and request.synchronized_since != 0)
        # nri-plugin sends its containers again if the session is not known.
        return partitions.RenewSessionResponse(is_known=is_known and not self._synchronization.is_outdated)

    def __mapping__(self) -> dict[str, Handler]:
        return {
            _SERVICE + "EnsurePartition": unary(
                self.ensure, partitions.EnsurePartitionRequest, partitions.EnsurePartitionResponse
            ),
            _SERVICE + "CheckAllocation": unary(
                self.check_allocation, partitions.CheckAllocationRequest, partitions.CheckAllocationResponse
            ),
            _SERVICE + "CheckVisibleDevices": unary(
                self.check_visible_devices, partitions.CheckVisibleDevicesRequest, partitions.CheckVisibleDevicesResponse
            ),
            _SERVICE + "RecordStart": unary(self.record_start, partitions.RecordStartRequest, partitions.RecordStartResponse),
            _SERVICE + "ReleasePartition": unary(
                self.release, partitions.ReleasePartitionRequest, partitions.ReleasePartitionResponse
            ),
            _SERVICE + "Synchronize": unary(self.synchronize, partitions.SynchronizeRequest, partitions.SynchronizeResponse),
            _SERVICE + "RenewSession": unary(self.renew, partitions.RenewSessionRequest, partitions.RenewSessionResponse),
        }

    def _report_start_error(self, runtime_id: RuntimeId, error: str) -> None:
        """Writes an Event for a start that failed in nri-plugin. If the runtime passes the error on, kubelet has written one."""
        if error and self._runtime.ignores_rejected_starts and (binding := self._state.binding_of(runtime_id)):
            self._calls.recorder.pod(binding.pod, Reason.START_REFUSED, f"the start of {binding} was not validated: {error}")

    def _report_rejection(self, pod: PodRef | None, reason: Reason, error: VgpuError) -> None:
        """Writes an Event on the pod, except for transient errors, which the runtime or kubelet retries."""
        if pod is not None and not isinstance(error, NotReady | Superseded):
            self._calls.recorder.pod(pod, reason, str(error))


def _pod(message: partitions.Pod) -> PodRef | None:
    try:
        return wire.pod_ref(message)
    except MalformedInput:
        return None


def _ensure_log_fields(found: tuple[KubeletConfirmation, AssignedPartition]) -> dict[str, object]:
    outcome, answer = found
    return {"claim_uid": answer.claim_uid, "partition": answer.partition, "is_new": answer.is_new, "kubelet": str(outcome)}
