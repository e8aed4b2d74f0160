"""The gRPC service by which kubelet prepares claims: the DRA service in its versions v1 and v1beta1.

Each claim in a call gets its own result: its devices, or the reason why it was rejected.
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Mapping
from dataclasses import replace
from functools import partial
from itertools import groupby
from types import ModuleType
from typing import Any

import structlog
from grpclib.const import Handler

from vgpu_daemon.grpc import fields
from vgpu_daemon.grpc.server import unary
from vgpu_dra.calls import Calls
from vgpu_dra.claims.hardware.devices import SetupPending
from vgpu_dra.claims.lookup import ClaimLookup
from vgpu_dra.claims.policy.extending import ShrinkPending, TargetMissing, TerminatedTarget
from vgpu_dra.claims.policy.occupancy import DeviceInUse
from vgpu_dra.claims.prepared import PreparedClaims, StillInUse
from vgpu_dra.events.documents import Reason, Severity
from vgpu_dra.kubelet import retries
from vgpu_dra.partitions.node import CudaMissing
from vgpu_dra.partitions.policy.assigner import THROUGH_NRI
from vgpu_dra.peers import wire
from vgpu_dra.tree import cdi_file
from vgpu_gpus.watch import GpusUnknown
from vgpu_kube.allocation import Allocation, parse_allocation, reserved_pods
from vgpu_kube.quantity import shown_bytes
from vgpu_proto import dra_v1, dra_v1beta1
from vgpu_state import ids
from vgpu_state.claims import ClaimRecord, ClaimRef, ComputePolicy, PodRef, PreparedResult
from vgpu_state.errors import MalformedInput, NotReady, StorageFailed, Superseded, VgpuError
from vgpu_state.objects.extensions import ExtensionState

_log = structlog.get_logger()

# The sum stays below kubelet's 45 s timeout for a call. After an error, kubelet waits at least a minute before it retries.
FETCH_S = 26.0  # while the API server is unreachable or slow
TAKE_S = 10.0  # for the GPUs or the driver's files soon after a boot, or until the claim of a deleted pod is unprepared

_MAX_EVENT_PODS = 8  # 256 pods may share a claim, most of them on other nodes


class ClaimCallHandler:
    """Prepares and unprepares the claims of a call, for both versions of the service.

    A call contains all claims of a pod, which may be many. They share one worker thread, so that other pods are not delayed.
    `admit` raises NotReady while the memory of a prepared claim is not free.
    """

    def __init__(  # noqa: PLR0913 - the callbacks are keyword-only
        self,
        claims: PreparedClaims,
        lookup: ClaimLookup,
        calls: Calls,
        *,
        after_removal: Callable[[], None],
        on_new_claim: Callable[[Allocation, tuple[PodRef, ...]], None],
        admit: Callable[[ClaimRecord], Awaitable[None]],
    ) -> None:
        self._admit = admit
        self._claims = claims
        self._lookup = lookup
        self._calls = calls
        self._after_removal = after_removal
        self._on_new_claim = on_new_claim

    async def prepare_all(self, requested: list[Any]) -> dict[str, ClaimRecord | str]:
        """Prepares each claim. Returns its record or its error message, by claim UID.

        `requested` has Claim messages of either API version.
        """
        return await self._run_for_each_claim(requested, "prepare", self._prepare)

    async def unprepare_all(self, requested: list[Any]) -> dict[str, str]:
        """Unprepares each claim. Returns its error message, or "" on success, by claim UID."""
        return await self._run_for_each_claim(requested, "unprepare", self._unprepare)

    async def _prepare(self, ref: ClaimRef, queues: Collection[str]) -> ClaimRecord:
        requested_at_s, deadline_s = self._claims.now_s(), asyncio.get_running_loop().time() + FETCH_S
        doc = await self._retry_until(
            lambda: self._lookup.fetch(ref), f"claim {ref}: the claim source did not respond", deadline_s=deadline_s
        )
        try:
            # This runs on a thread, because parsing a claim with the maximum number of configurations takes a third of a second.
            allocation = await self._calls.workers.run(lambda: parse_allocation(doc, expected_uid=ref.uid), queues=queues)
            for remark in allocation.remarks:
                _log.warning(
                    "invalid claim annotation ignored", claim_uid=ref.uid, claim=f"{ref.namespace}/{ref.name}", reason=remark
                )
                self._calls.recorder.claim(ref, Reason.POLICY_UNKNOWN, remark)
            assignment = THROUGH_NRI
            if not self._claims.keeps_record(allocation):
                self._on_new_claim(allocation, _reserved_pods(doc))
                timeout_message = f"claim {ref}: NVML did not respond"
                await self._retry_until(
                    lambda: self._lookup.refresh_idle_gpus(allocation), timeout_message, deadline_s=deadline_s
                )
                timeout_message = f"claim {ref}: the check for other GPU stacks did not complete"
                await self._retry_until(lambda: self._lookup.check_gpus(allocation), timeout_message, deadline_s=deadline_s)
                timeout_message = f"claim {ref}: nri-plugin has no session, and the claim's pods could not be read"
                assignment = await self._retry_until(
                    lambda: self._lookup.assignment(doc, allocation), timeout_message, deadline_s=deadline_s
                )
                self._lookup.check_health(doc, allocation)
            queues = (*queues, *self._claims.hardware.queues_for(ref.uid, allocation))
            prepare = partial(
                self._claims.prepare, requested_at_s=requested_at_s, assignment=assignment, pods=_reserved_pods(doc)
            )
            try:
                record = await self._prepare_with_retries(partial(prepare, allocation), queues)
            except TargetMissing as exc:
                timeout_message = f"claim {ref}: the claims of its target could not be listed"
                if not await self._retry_until(
                    partial(self._lookup.has_terminated, exc.target.pod), timeout_message, deadline_s=deadline_s
                ):
                    raise
                terminated = TerminatedTarget(pod=exc.target.pod, container=exc.target.container)
                record = await self._prepare_with_retries(partial(prepare, replace(allocation, target=terminated)), queues)
        except VgpuError as exc:
            if isinstance(exc, StorageFailed):
                self._after_removal()  # the files already written are in the trash, and a full disk needs the room
            self._report_rejection(ref, doc, exc)
            raise
        await self._await_memory(record, deadline_s=deadline_s + TAKE_S)
        self._report_extension(record)
        self._report_unshared(allocation, record, doc)
        return record

    async def _prepare_with_retries(self, prepare: Callable[[], ClaimRecord], queues: Collection[str]) -> ClaimRecord:
        transient = (GpusUnknown, CudaMissing, DeviceInUse, SetupPending)
        return await retries.retry_transient(
            lambda: self._calls.workers.run(prepare, queues=queues), over=transient, for_s=TAKE_S
        )

    async def _await_memory(self, record: ClaimRecord, *, deadline_s: float) -> None:
        """Waits until the claim's memory is free. After an error the claim stays prepared, and kubelet's retry waits again."""
        left_s = deadline_s - asyncio.get_running_loop().time()
        await retries.retry_transient(partial(self._admit, record), over=(NotReady,), for_s=left_s)

    def _report_extension(self, record: ClaimRecord) -> None:
        if record.extension is not None and record.extension.state is ExtensionState.ACTIVE:
            target, share = record.extension.target, record.vgpus[0]
            cores = f" and {share.consumed.cores_percent}% of the compute" if record.policy is ComputePolicy.FIXED else ""
            added = f"{shown_bytes(share.consumed.memory_bytes)}{cores} of GPU {share.gpu_uuid}"
            note = f"claim {record.claim} adds {added} to container {target.container}"
            self._calls.recorder.pod(target.pod, Reason.RESIZED, note, Severity.NORMAL)

    def _report_unshared(self, allocation: Allocation, record: ClaimRecord, doc: Mapping[str, Any]) -> None:
        """Warns the pods of a share without a shareID, which the scheduler sets wherever it can share a device."""
        unshared = {result.device for result in allocation.results if not result.share_id and not result.has_admin_access}
        if any(share.device in unshared for share in record.vgpus):
            note = (
                f"claim {record.claim} has a whole GPU instead of a share, because this cluster cannot share a device; upgrade "
                "to Kubernetes 1.36, or enable the feature gate DRAConsumableCapacity"
            )
            for pod in _reserved_pods(doc)[:_MAX_EVENT_PODS]:
                self._calls.recorder.pod(pod, Reason.WHOLE_GPU_ALLOCATED, note)

    def _report_rejection(self, ref: ClaimRef, doc: Mapping[str, Any], error: VgpuError) -> None:
        if isinstance(error, NotReady | Superseded):
            return  # kubelet retries, and may succeed
        self._calls.recorder.claim(ref, Reason.PREPARE_REFUSED, str(error))
        for pod in _reserved_pods(doc)[:_MAX_EVENT_PODS]:
            self._calls.recorder.pod(pod, Reason.PREPARE_REFUSED, str(error))

    async def _retry_until[T](self, query: Callable[[], Awaitable[T]], timeout_message: str, *, deadline_s: float) -> T:
        """Awaits `query`, and retries while it raises NotReady. `deadline_s` is the deadline, on the event loop's clock.

        Raises:
            NotReady: the deadline passed. The message begins with `timeout_message` and ends with the last error.
        """
        left_s = max(deadline_s - asyncio.get_running_loop().time(), 0.0)
        last = ""

        async def attempt() -> T:
            nonlocal last
            try:
                return await query()
            except NotReady as exc:
                last = f": {exc}"
                raise

        try:
            async with asyncio.timeout(left_s):
                return await retries.retry_transient(attempt, over=(NotReady,), for_s=left_s)
        except TimeoutError as exc:
            raise NotReady(f"{timeout_message} within {FETCH_S:g} s{last}") from exc

    async def _unprepare(self, ref: ClaimRef, queues: Collection[str]) -> str:
        queues = (*queues, *self._claims.hardware.queues_for(ref.uid))
        try:
            is_forced = await self._calls.workers.run(lambda: self._claims.unprepare(ref.uid), queues=queues)
        except ShrinkPending as exc:
            self._calls.recorder.pod(exc.target.pod, Reason.SHRINK_PENDING, str(exc))
            raise
        except StillInUse as exc:
            # A force-deleted pod and its claim may be gone from the API server, so `doctor` needs the node's Event.
            self._calls.recorder.node(Reason.STILL_IN_USE, f"claim {ref} {exc.detail}")
            self._calls.recorder.claim(ref, Reason.STILL_IN_USE, f"claim {ref} {exc.detail}")
            raise
        if is_forced:
            self._calls.metrics.events.labels("unprepare_forced").inc()
            note = f"claim {ref} was unprepared after a timeout, although one of its containers may still be running"
            self._calls.recorder.claim(ref, Reason.UNPREPARED_IN_USE, note)
        self._after_removal()
        return ""

    async def _run_for_each_claim(
        self, requested: list[Any], operation: str, act: Callable[[ClaimRef, Collection[str]], Awaitable[Any]]
    ) -> dict[str, Any]:
        messages = {message.uid: message for message in wire.claim_messages(requested)}  # kubelet may name a claim twice
        answers: dict[str, Any] = {}
        first = min(messages, default="")  # a retried call picks the same UID, so both calls share a thread

        async def run_and_store(message: Any) -> None:
            uid = message.uid
            answers[uid] = await self._run_for_claim(message, operation, lambda ref: act(ref, (uid, first)))

        async with asyncio.TaskGroup() as group:
            for message in messages.values():
                group.create_task(run_and_store(message), name=f"{operation} {message.uid}")
        return answers

    async def _run_for_claim(self, message: Any, operation: str, act: Callable[[ClaimRef], Awaitable[Any]]) -> Any:
        log_fields = {"claim_uid": message.uid}

        async def parse_and_act() -> Any:
            ref = ClaimRef(
                namespace=fields.text(message.namespace, "claim namespace"),
                name=fields.text(message.name, "claim name"),
                uid=ids.parse_claim_uid(message.uid),
            )
            log_fields["claim"] = f"{ref.namespace}/{ref.name}"
            return await act(ref)

        try:
            return await self._calls.run(operation, log_fields, parse_and_act)
        except VgpuError as exc:
            return str(exc)
        except Exception:  # noqa: BLE001 - the gRPC boundary, per claim
            # An error in one claim must not fail the other claims of the call. kubelet retries the failed one.
            _log.exception(f"{operation} failed", **log_fields)
            return f"internal error while trying to {operation} claim {message.uid}; see the log of dra-plugin"


class DraService:
    """One version of kubelet's DRAPlugin service. `api` is its generated module: the messages of both have the same names."""

    def __init__(self, node: ClaimCallHandler, api: ModuleType, *, version: str) -> None:
        self._node = node
        self._api: Any = api  # Any: either module
        self._path = f"/k8s.io.kubelet.pkg.apis.dra.{version}.DRAPlugin/"
        self._has_share_ids = version == "v1"

    def __mapping__(self) -> dict[str, Handler]:
        api = self._api
        return {
            self._path + "NodePrepareResources": unary(
                self._prepare, api.NodePrepareResourcesRequest, api.NodePrepareResourcesResponse
            ),
            self._path + "NodeUnprepareResources": unary(
                self._unprepare, api.NodeUnprepareResourcesRequest, api.NodeUnprepareResourcesResponse
            ),
        }

    async def _prepare(self, request: Any) -> Any:
        answers = await self._node.prepare_all(request.claims)
        return self._api.NodePrepareResourcesResponse(
            claims={uid: self._prepare_response(answer) for uid, answer in answers.items()}
        )

    async def _unprepare(self, request: Any) -> Any:
        answers = await self._node.unprepare_all(request.claims)
        return self._api.NodeUnprepareResourcesResponse(
            claims={uid: self._api.NodeUnprepareResourceResponse(error=error) for uid, error in answers.items()}
        )

    def _prepare_response(self, answer: ClaimRecord | str) -> Any:
        if isinstance(answer, str):
            return self._api.NodePrepareResourceResponse(error=answer)
        by_device = groupby(answer.results, key=lambda result: (result.request, result.device, result.share_id))
        return self._api.NodePrepareResourceResponse(devices=[self._device(*results) for _, results in by_device])

    def _device(self, result: PreparedResult, *further: PreparedResult) -> Any:
        """Builds the Device message for one allocated device. `further` are the remaining GPUs of the device `admin`."""
        device = self._api.Device(
            request_names=[ids.main_request(result.request)],
            pool_name=result.pool,
            device_name=result.device,
            cdi_device_ids=[cdi_file.device_id(gpu.cdi_device) for gpu in (result, *further)],
        )
        if self._has_share_ids:
            device.share_id = result.share_id or None
        return device


def services(node: ClaimCallHandler) -> list[DraService]:
    """Returns one service per API version that kubelet may use. Before 1.34, kubelet supports only v1beta1."""
    return [DraService(node, dra_v1, version="v1"), DraService(node, dra_v1beta1, version="v1beta1")]


def _reserved_pods(doc: Mapping[str, Any]) -> tuple[PodRef, ...]:
    try:
        return reserved_pods(doc)
    except MalformedInput:
        return ()  # only a hand-written manifest can have a malformed list, and it must not change the answer
