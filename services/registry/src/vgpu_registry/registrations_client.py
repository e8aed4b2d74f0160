"""Calls to dra-plugin, which is the only process that writes bindings and PID lists."""

from collections.abc import Sequence
from dataclasses import dataclass

from vgpu_daemon.grpc.client import PeerSocket
from vgpu_proto.registrations import BindPartitionResponse, RecordPidsRequest, RecordPidsResponse
from vgpu_registry import wire
from vgpu_registry.policy import BindRequest, Caller, PartitionRef
from vgpu_state.files.pids import MAX_PIDS
from vgpu_state.ids import RuntimeId

_RECORD_PIDS = "/vgpu.registrations.v1.Registrations/RecordPids"
_BIND_PARTITION = "/vgpu.registrations.v1.Registrations/BindPartition"
# A third of the time for which a registration is held, so that it can retry after a call that hangs.
_DEADLINE_S = 4.0


@dataclass(frozen=True, slots=True, kw_only=True)
class WrittenList:
    """The list `pids` that dra-plugin has written for these `processes`. It may have two PIDs of each."""

    has_changed: bool
    processes: tuple[int, ...]
    pids: tuple[int, ...]


class RegistrationsClient:
    """The Registrations service of dra-plugin. `max_processes` is how many a PID list holds, by its last response."""

    def __init__(self, dra: PeerSocket) -> None:
        self._dra = dra
        self.max_processes = MAX_PIDS

    async def record_pids(self, partition: PartitionRef, *, runtime_id: RuntimeId) -> WrittenList:
        """Has dra-plugin write the container's current processes to the PID list.

        Raises:
            NotReady: dra-plugin is unavailable or shutting down, or did not answer within 4 s.
            Superseded: `runtime_id` does not hold the partition any more.
            VgpuError: dra-plugin rejected the call for another reason.
        """
        request = wire.record_pids_request(partition, runtime_id=runtime_id, registering=())
        answer = await self._record(request)
        return WrittenList(has_changed=answer.changed is True, processes=tuple(answer.processes), pids=tuple(answer.pids))

    async def register_pids(self, partition: PartitionRef, *, runtime_id: RuntimeId, registering: Sequence[int]) -> bool:
        """Like `record_pids`, with priority for `registering`. Returns whether a borrower still has the container's memory."""
        request = wire.record_pids_request(partition, runtime_id=runtime_id, registering=registering)
        return (await self._record(request)).lacks_memory is True

    async def bind_partition(self, question: BindRequest, *, caller: Caller) -> PartitionRef:
        """Binds the partition of the register UUID to the caller's container, and returns that partition.

        Raises:
            PermissionRefused: the UUID is unknown, or its partition is not for this container.
            PreconditionFailed: another live container has the partition.
            NotReady: dra-plugin is unavailable or shutting down, or did not answer within 4 s.
            Superseded: the container was released.
            VgpuError: dra-plugin rejected the call for another reason.
        """
        request = wire.bind_partition_request(question, caller=caller)
        answer = await self._dra.call(_BIND_PARTITION, request, BindPartitionResponse, deadline_s=_DEADLINE_S)
        return wire.parse_bound(answer)

    async def _record(self, request: RecordPidsRequest) -> RecordPidsResponse:
        answer = await self._dra.call(_RECORD_PIDS, request, RecordPidsResponse, deadline_s=_DEADLINE_S)
        self.max_processes = answer.max_processes
        return answer
