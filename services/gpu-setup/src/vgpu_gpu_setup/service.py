"""The gRPC service vgpu.gpusetup.v1. An operation runs to completion even if its caller disconnects."""

import time
from collections.abc import Callable
from dataclasses import asdict
from functools import partial

import structlog

from vgpu_daemon.workers import Workers
from vgpu_gpu_setup.operations import Operations
from vgpu_proto._gen.gpu_setup.vgpu.gpusetup import v1 as messages
from vgpu_state import ids
from vgpu_state.errors import VgpuError

_log = structlog.get_logger()


class SetupService(messages.GpuSetupBase):
    def __init__(self, operations: Operations, workers: Workers) -> None:
        self._operations = operations
        self._workers = workers

    async def ensure_instance(self, ensure_instance_request: messages.EnsureInstanceRequest) -> messages.EnsureInstanceResponse:
        request = ensure_instance_request
        claim, gpu = ids.parse_claim_uid(request.claim_uid), ids.parse_gpu_uuid(request.gpu_uuid)
        place = {"profile_id": request.profile_id, "start": request.start}
        work = partial(self._operations.ensure_instance, claim, gpu, **place)
        fields = asdict(await self._run("create", work, claim, gpu, **place))
        del fields["owner"]
        return messages.EnsureInstanceResponse(**fields)

    async def set_time_slice(self, set_time_slice_request: messages.SetTimeSliceRequest) -> messages.SetTimeSliceResponse:
        request = set_time_slice_request
        claim, gpu = ids.parse_claim_uid(request.claim_uid), ids.parse_gpu_uuid(request.gpu_uuid)
        work = partial(self._operations.set_time_slice, claim, gpu, request.interval)
        await self._run("time_slice", work, claim, gpu, interval=request.interval[:80])
        return messages.SetTimeSliceResponse()

    async def release(self, release_request: messages.ReleaseRequest) -> messages.ReleaseResponse:
        claim = ids.parse_claim_uid(release_request.claim_uid)
        await self._run("release", partial(self._operations.release, claim), claim, None)
        return messages.ReleaseResponse()

    async def list_claims(self, list_claims_request: messages.ListClaimsRequest) -> messages.ListClaimsResponse:
        return messages.ListClaimsResponse(claim_uids=sorted(self._operations.claims()))

    async def _run[T](self, operation: str, work: Callable[[], T], claim: str, gpu: str | None, **keys: object) -> T:
        began_s = time.monotonic()
        log = _log.bind(operation=operation, claim_uid=claim, gpu=gpu, **keys)
        try:
            # Queued by claim too, so that a release never overtakes a creation whose caller has disconnected.
            result = await self._workers.run(work, queues=(claim,) if gpu is None else (claim, gpu))
        except VgpuError as exc:
            log.warning("operation failed", reason=str(exc), duration_ms=round((time.monotonic() - began_s) * 1000))
            raise
        log.info("operation finished", duration_ms=round((time.monotonic() - began_s) * 1000))
        return result
