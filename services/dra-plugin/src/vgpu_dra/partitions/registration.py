"""The call BindPartition: a container that registers becomes the holder of an eager partition, without any help from NRI.

The register UUID identifies the partition, and the kernel identifies the caller's container. The container's mounts are validated
as they are for a start that NRI reports.
"""

from collections.abc import Callable
from dataclasses import replace

import structlog

from vgpu_dra.partitions.holders import PartitionHolders
from vgpu_dra.partitions.policy import eager
from vgpu_dra.partitions.policy.assigner import GrantedShares
from vgpu_dra.partitions.values import Registrant
from vgpu_dra.tree.ledger import Ledger
from vgpu_gpus.edits import Edits
from vgpu_kube.pods.shared_partitions import ONE_HOLDER
from vgpu_state.claims import Binding, ClaimRecord, ClaimState, EagerPartition, HolderState
from vgpu_state.errors import NotReady, PermissionRefused, PreconditionFailed, Superseded
from vgpu_state.ids import ClaimUid, ContainerName, PartitionName, RegisterUuid

_log = structlog.get_logger()
_NO_SESSION = 0  # no NRI session has reported the container


class EagerBindings:
    """Binds eager partitions to the containers that register for them."""

    def __init__(self, *, ledger: Ledger, holders: PartitionHolders, clock: Callable[[], float]) -> None:
        self._ledger = ledger
        self._holders = holders
        self._clock = clock

    def bind(self, register_uuid: RegisterUuid, who: Registrant) -> tuple[ClaimUid, PartitionName]:
        """Makes the container the holder of the partition, which is returned. A repeated call writes nothing.

        Raises:
            PermissionRefused: no partition has this UUID, it is for other containers, or the process is not in the container.
            PreconditionFailed: a live container holds the partition, or this container does not see the vGPU files.
            NotReady: the process has exited, or a previous instance of the same container is still running.
            Superseded: the container was released.
            StorageFailed: the disk failed.
        """
        uid = self._claim_of(register_uuid)
        with self._ledger.claim(uid):
            record, partition = self._partition(uid, register_uuid)
            holder = self._ledger.bindings(uid).get(partition.name)
            if holder is not None and holder.runtime_id == who.runtime_id:
                if holder.state is HolderState.STOPPED:
                    raise Superseded(f"{holder} was stopped")
                if holder.is_started:
                    return uid, partition.name
            self._check_candidate(record, partition, who)
            if self._ledger.was_released(who.runtime_id, now_s=self._clock()):
                raise Superseded(f"container {who.runtime_id[:12]} was released")
            named = holder.container if holder is not None and holder.runtime_id == who.runtime_id else partition.sole_container
            newcomer = self._started(record, partition, who, named=who.container or named)
            if holder is not None and holder.runtime_id != who.runtime_id:
                self._check_ended(holder, newcomer, what=f"requests {', '.join(partition.requests)} of claim {record.claim}")
            granted = GrantedShares(record=record, results=eager.partition_results(record, partition))
            self._holders.checked_settings((granted,), who.pid, adjustment=lambda _: Edits(), who=newcomer)
            self._holders.write_started(uid, partition.name, newcomer, who.pid)
            self._holders.check_not_released(who.runtime_id, (uid,), partition.name)
            _log.info(
                "partition bound by registration",
                claim_uid=uid,
                partition=partition.name,
                container_id=who.runtime_id,
                pod_uid=who.pod_uid,
                replaced=holder and holder.runtime_id,
            )
            return uid, partition.name

    def queues_of(self, register_uuid: RegisterUuid, who: Registrant) -> tuple[str, ...]:
        """Returns the worker queues for this call: the UIDs of the pod and of the partition's claim (see `Workers.run`)."""
        uid = self._ledger.claim_registered_by(register_uuid)
        return (who.pod_uid,) if uid is None else (who.pod_uid, uid)

    def _claim_of(self, register_uuid: RegisterUuid) -> ClaimUid:
        uid = self._ledger.claim_registered_by(register_uuid)
        if uid is None:
            raise PermissionRefused("no partition on this node has this register UUID")
        return uid

    def _partition(self, uid: ClaimUid, register_uuid: RegisterUuid) -> tuple[ClaimRecord, EagerPartition]:
        record = self._ledger.records.get(uid)
        if record is not None and record.state is ClaimState.PREPARED:
            for partition in record.eager_partitions:
                if partition.register_uuid == register_uuid:
                    return record, partition
        raise PermissionRefused(f"claim {uid} is no longer prepared on this node")

    def _check_candidate(self, record: ClaimRecord, partition: EagerPartition, who: Registrant) -> None:
        if not eager.is_candidate(record, partition, who.pod_uid, who.container):
            name = f"container {who.container} " if who.container else "a container "
            raise PermissionRefused(
                f"{name}({who.runtime_id[:12]}) of pod {who.pod_uid} registers for a partition of claim {record.claim} that was "
                f"created for {eager.candidates(record, partition)} ({eager.assignment_of(record).pod.uid})"
            )

    def _check_ended(self, holder: Binding, newcomer: Binding, *, what: str) -> None:
        if newcomer.container and holder.container == newcomer.container:
            # It is unknown which instance is newer, so only one without processes is replaced.
            if self._holders.still_runs(holder):
                raise NotReady(
                    f"{newcomer} ({newcomer.runtime_id[:12]}): its previous instance {holder.runtime_id[:12]} is still running"
                )
        elif self._holders.is_live(holder):
            raise PreconditionFailed(f"{newcomer} registers for {what}, which {holder} holds; {ONE_HOLDER}")

    def _started(self, record: ClaimRecord, partition: EagerPartition, who: Registrant, *, named: ContainerName) -> Binding:
        binding = Binding(
            pod=eager.assignment_of(record).pod,
            container=named,
            runtime_id=who.runtime_id,
            session=_NO_SESSION,
            cgroup="",
            state=HolderState.CREATED,
            grants=tuple(result.grant.key for result in eager.partition_results(record, partition)),
        )
        return replace(binding, cgroup=self._holders.cgroup_of(binding, who.pid))
