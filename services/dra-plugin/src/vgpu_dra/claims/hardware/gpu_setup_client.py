"""dra-plugin's calls to gpu-setup. They block, so they belong on worker threads."""

import asyncio
import time
from dataclasses import asdict
from pathlib import Path

from vgpu_daemon.grpc.client import PeerSocket
from vgpu_daemon.grpc.status import PeerFailed
from vgpu_gpus.inventory import MigDevice
from vgpu_gpus.setup import SOCKET
from vgpu_gpus.setup.file import ADVICE
from vgpu_proto._gen.gpu_setup.vgpu.gpusetup import v1 as messages
from vgpu_state import ids
from vgpu_state.errors import NotReady
from vgpu_state.ids import ClaimUid, GpuUuid

_SERVICE = "/vgpu.gpusetup.v1.GpuSetup"
# kubelet allows 45 s for Prepare, of which fetching the claim may take 26. gpu-setup finishes slower work for the retry.
_DEADLINE_S = 10.0


class SetupClient:
    """A client of gpu-setup, whose socket is in `directory`.

    All calls are idempotent. When one returns, gpu-setup has updated its file of MIG devices.

    Each call raises NotReady if gpu-setup or the driver is unavailable, or the call timed out. A retry may then succeed.
    """

    def __init__(self, directory: Path) -> None:
        self._socket = directory / SOCKET

    def ensure_instance(self, claim: ClaimUid, gpu: GpuUuid, *, profile_id: int, start: int) -> MigDevice:
        """Returns the claim's MIG device at this placement, and creates it if necessary.

        Raises:
            PreconditionFailed: another instance overlaps the placement, or the GPU is not in MIG mode or has no such placement.
        """
        request = messages.EnsureInstanceRequest(claim_uid=claim, gpu_uuid=gpu, profile_id=profile_id, start=start)
        return MigDevice(**asdict(self._call("EnsureInstance", request, messages.EnsureInstanceResponse)), owner=claim)

    def set_time_slice(self, claim: ClaimUid, gpu: GpuUuid, interval: str) -> None:
        """Sets the GPU's time slice to Default, Short, Medium or Long, until the claim is released.

        Raises:
            PreconditionFailed: another claim has set it, or the GPU does not support it.
        """
        request = messages.SetTimeSliceRequest(claim_uid=claim, gpu_uuid=gpu, interval=interval)
        self._call("SetTimeSlice", request, messages.SetTimeSliceResponse)

    def release(self, claim: ClaimUid) -> None:
        """Destroys the claim's instances and restores its time slices. An unknown claim succeeds.

        Raises:
            NotReady: also while an instance is in use.
        """
        self._call("Release", messages.ReleaseRequest(claim_uid=claim), messages.ReleaseResponse)

    def claims(self) -> frozenset[ClaimUid]:
        """The claims that have something to release."""
        response = self._call("ListClaims", messages.ListClaimsRequest(), messages.ListClaimsResponse)
        return frozenset(map(ids.parse_claim_uid, response.claim_uids))

    def _call[ResponseT](self, method: str, request: object, response_type: type[ResponseT]) -> ResponseT:
        async def call() -> ResponseT:
            async with PeerSocket(str(self._socket), peer="gpu-setup", clock=time.monotonic) as peer:
                return await peer.call(f"{_SERVICE}/{method}", request, response_type, deadline_s=_DEADLINE_S)

        try:
            return asyncio.run(call())
        except PeerFailed as exc:
            raise NotReady(f"gpu-setup failed: {exc}; {ADVICE}") from exc
        except NotReady as exc:
            if str(exc).startswith("gpu-setup "):  # the connection failed; gpu-setup's own errors start otherwise
                raise NotReady(f"{exc}; {ADVICE}") from exc
            raise
