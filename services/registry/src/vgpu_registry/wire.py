"""Converts between gRPC messages and the values of this service. Every field that comes in is checked."""

from collections.abc import Sequence

from vgpu_daemon.grpc import fields
from vgpu_proto.registrations import BindPartitionRequest, BindPartitionResponse, RecordPidsRequest
from vgpu_proto.registry import ContainerDeviceRequest
from vgpu_registry.policy import BindRequest, Caller, PartitionRef, ReportedIdentity
from vgpu_state import ids
from vgpu_state.errors import MalformedInput
from vgpu_state.ids import RuntimeId


def parse_registration(message: ContainerDeviceRequest) -> ReportedIdentity:
    """Parses the identity that the caller reports.

    Raises:
        MalformedInput: a field is malformed, or there is neither a register_uuid nor both pod_uid and container_name.
    """
    pod_uid = fields.text(message.pod_uid, "pod_uid")
    container = fields.text(message.container_name, "container_name")
    register_uuid = fields.text(message.register_uuid, "register_uuid")
    if not register_uuid and not (pod_uid and container):
        missing = "pod_uid" if not pod_uid else "container_name"
        raise MalformedInput(f"{missing} is empty; expected a register_uuid, or both pod_uid and container_name")
    return ReportedIdentity(
        pod_uid=ids.parse_pod_uid(pod_uid) if pod_uid else None,
        container=ids.parse_container_name(container) if container else None,
        register_uuid=ids.parse_register_uuid(register_uuid) if register_uuid else None,
        is_program=message.wants_verdict is True,
    )


def bind_partition_request(question: BindRequest, *, caller: Caller) -> BindPartitionRequest:
    return BindPartitionRequest(
        register_uuid=question.register_uuid,
        runtime_id=caller.container_id,
        pod_uid=caller.pod_uid,
        container_name=question.container or "",
        pid=caller.pid,
    )


def parse_bound(message: BindPartitionResponse) -> PartitionRef:
    """The partition in an answer of dra-plugin.

    Raises:
        MalformedInput: the answer names no valid partition.
    """
    return PartitionRef(
        ids.parse_claim_uid(fields.text(message.claim_uid, "claim_uid")),
        ids.parse_partition_name(fields.text(message.partition, "partition")),
    )


def record_pids_request(partition: PartitionRef, *, runtime_id: RuntimeId, registering: Sequence[int]) -> RecordPidsRequest:
    return RecordPidsRequest(
        claim_uid=partition.claim_uid,
        partition=partition.name,
        runtime_id=runtime_id,
        registering_pids=list(registering),
    )
