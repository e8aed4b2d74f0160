"""The gRPC service vgpu.registrations.v1, through which registry reports the processes of containers."""

from collections.abc import Awaitable, Callable

from vgpu_daemon.workers import Lane
from vgpu_dra.calls import Calls
from vgpu_dra.partitions.operations import Partitions, RecordedPids
from vgpu_dra.partitions.registered import RegisteredProcesses
from vgpu_dra.partitions.registration import EagerBindings
from vgpu_dra.peers import wire
from vgpu_proto import registrations
from vgpu_state.ids import RuntimeId


class RegistrationsService(registrations.RegistrationsBase):
    """Serves RecordPids and BindPartition.

    `gpu_users` gives the PIDs of all processes of the node that use a GPU. `on_registration` runs before a new process of a
    container may read its limits, and returns whether the memory of its shares is not free yet. `registered` is None
    without borrowing.
    """

    def __init__(  # noqa: PLR0913 - the last two are keyword-only
        self,
        partitions: Partitions,
        bindings: EagerBindings,
        gpu_users: Callable[[], frozenset[int]],
        calls: Calls,
        *,
        on_registration: Callable[[RuntimeId], Awaitable[bool]],
        registered: RegisteredProcesses | None,
    ) -> None:
        self._registered = registered
        self._on_registration = on_registration
        self._partitions = partitions
        self._bindings = bindings
        self._gpu_users = gpu_users
        self._calls = calls

    async def record_pids(self, record_pids_request: registrations.RecordPidsRequest) -> registrations.RecordPidsResponse:
        uid, partition, runtime_id = wire.holder(record_pids_request)
        registering = record_pids_request.registering_pids

        def record() -> RecordedPids:
            recorded = self._partitions.record_pids(
                uid, partition, runtime_id, gpu_users=self._gpu_users(), registering=registering
            )
            if self._registered is not None:
                self._registered.add(runtime_id, registering)
            return recorded

        recorded = await self._calls.run_on_worker(
            "record_pids",
            {"claim_uid": uid, "partition": partition, "container_id": runtime_id},
            record,
            queues=(uid, *self._partitions.queues_of(runtime_id)),
            lane=Lane.REGISTRATION,
            found=lambda recorded: {"changed": recorded.has_changed},
        )
        lacks_memory = bool(registering) and await self._on_registration(runtime_id)
        return registrations.RecordPidsResponse(
            changed=recorded.has_changed,
            max_processes=self._partitions.max_listed_processes,
            lacks_memory=lacks_memory,
            processes=[] if registering else list(recorded.processes),
            pids=[] if registering else list(recorded.pids),
        )

    async def bind_partition(
        self, bind_partition_request: registrations.BindPartitionRequest
    ) -> registrations.BindPartitionResponse:
        register_uuid, registrant = wire.registrant(bind_partition_request)
        uid, name = await self._calls.run_on_worker(
            "bind_partition",
            {
                "container_id": registrant.runtime_id,
                "pod_uid": registrant.pod_uid,
                "container": registrant.container,
                "pid": registrant.pid,
            },
            lambda: self._bindings.bind(register_uuid, registrant),
            queues=self._bindings.queues_of(register_uuid, registrant),
            lane=Lane.REGISTRATION,
            found=lambda bound: {"claim_uid": bound[0], "partition": bound[1]},
        )
        return registrations.BindPartitionResponse(claim_uid=uid, partition=name)
