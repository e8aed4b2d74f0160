"""Validates the messages of nri-plugin, registry and kubelet and converts them to values, and converts values to responses."""

from collections.abc import Iterable
from typing import Any

from vgpu_daemon.grpc import fields
from vgpu_dra.partitions.policy.create_check import ContainerDeviceNode, ContainerFacts
from vgpu_dra.partitions.policy.start_check import FinalSpec
from vgpu_dra.partitions.values import AssignedPartition, ListedContainer, Registrant, SynchronizeResult
from vgpu_dra.peers.visible_devices import NamedGpus
from vgpu_proto import partitions, registrations
from vgpu_state import grants, ids
from vgpu_state.claims import PodRef
from vgpu_state.container_abi import Mount
from vgpu_state.errors import MalformedInput
from vgpu_state.ids import ClaimUid, ContainerName, PartitionName, RegisterUuid, RuntimeId

_MAX_SHOWN = 253


def container_facts(message: partitions.Container) -> ContainerFacts:
    """The container that is about to be created.

    Raises:
        MalformedInput: naming the field.
    """
    if not message.grants:
        raise MalformedInput(f"container {ids.shown(message.name)} presents no grant ({grants.ENV_PREFIX}…)")
    return ContainerFacts(
        runtime_id=ids.parse_runtime_id(message.runtime_id),
        name=ids.parse_container_name(message.name),
        pod=pod_ref(message.pod),
        runtime_handler=message.pod.runtime_handler,
        grants=_grants(message.grants),
        mounts=tuple(
            Mount(destination=mount.destination, source=mount.source, type=mount.type, options=tuple(mount.options))
            for mount in message.mounts
        ),
        devices=tuple(
            ContainerDeviceNode(path=device.path, major=device.major, minor=device.minor) for device in message.devices
        ),
        allows_all_devices=message.allows_all_devices,
    )


def final_spec(request: partitions.RecordStartRequest) -> FinalSpec:
    """The container that is about to start.

    Raises:
        MalformedInput: naming the field.
    """
    message = request.final_spec
    return FinalSpec(
        facts=container_facts(message.container),
        env={entry.name: entry.value for entry in message.env},
        allowed=tuple((rule.major, rule.minor) for rule in message.allowed),
    )


def pod_ref(message: partitions.Pod) -> PodRef:
    """The pod of a container.

    Raises:
        MalformedInput: naming the field.
    """
    return PodRef(
        uid=ids.parse_pod_uid(message.uid),
        namespace=_bounded(message.namespace, "pod namespace"),
        name=_bounded(message.name, "pod name"),
    )


def named_gpus(request: partitions.CheckVisibleDevicesRequest) -> NamedGpus:
    """Validates the request.

    Raises:
        MalformedInput: the pod's UID is malformed, or the ID of a container that is reported too late.
    """
    return NamedGpus(
        pod=pod_ref(request.pod),
        container=request.container,
        devices=request.devices,
        runtime_handler=request.pod.runtime_handler,
        only_monitors=request.only_monitors,
        created_as=ids.parse_runtime_id(request.runtime_id) if request.is_too_late else None,
    )


def session(number: int) -> int:
    """The NRI session of a call.

    Raises:
        MalformedInput: it is 0, which means that there is no session yet.
    """
    if number == 0:
        raise MalformedInput("session is 0; expected CLOCK_BOOTTIME in ns when nri-plugin registered with the runtime")
    return number


def replayed(message: partitions.Container) -> ListedContainer:
    """Converts one container of a Synchronize call. A malformed one has no `facts`, and does not fail the call."""
    try:
        facts = container_facts(message)
    except MalformedInput:
        facts = None
    return ListedContainer(runtime_id=ids.parse_runtime_id(message.runtime_id), facts=facts, pid=message.pid)


def assigned(value: AssignedPartition) -> partitions.EnsurePartitionResponse:
    return partitions.EnsurePartitionResponse(
        mounts=[
            partitions.Mount(destination=mount.destination, source=mount.source, type=mount.type, options=mount.options)
            for mount in value.mounts
        ],
        env=[partitions.EnvVar(name=name, value=text) for name, text in value.env],
        claim_uid=value.claim_uid,
        partition=value.partition,
        start_hook=value.start_hook,
    )


def comparison(value: SynchronizeResult) -> partitions.SynchronizeResponse:
    return partitions.SynchronizeResponse(
        unbound_runtime_ids=value.unbound, drifted_runtime_ids=value.drifted, released_runtime_ids=value.released
    )


def holder(message: registrations.RecordPidsRequest) -> tuple[ClaimUid, PartitionName, RuntimeId]:
    """Returns the claim, partition and container of a RecordPids call.

    The types are checked, because betterproto keeps a field with the wrong wire type as it was received.

    Raises:
        MalformedInput: naming the field.
    """
    return (
        ids.parse_claim_uid(fields.text(message.claim_uid, "claim_uid")),
        ids.parse_partition_name(fields.text(message.partition, "partition")),
        ids.parse_runtime_id(fields.text(message.runtime_id, "runtime_id")),
    )


def registrant(message: registrations.BindPartitionRequest) -> tuple[RegisterUuid, Registrant]:
    """The UUID with which a container registers, and the container.

    Raises:
        MalformedInput: naming the field.
    """
    pid, container = message.pid, fields.text(message.container_name, "container_name")
    if type(pid) is not int or pid <= 0:
        raise MalformedInput("pid is not a positive number")
    container_identity = Registrant(
        runtime_id=ids.parse_runtime_id(fields.text(message.runtime_id, "runtime_id")),
        pod_uid=ids.parse_pod_uid(fields.text(message.pod_uid, "pod_uid")),
        pid=pid,
        container=ids.parse_container_name(container) if container else ContainerName(""),
    )
    return ids.parse_register_uuid(fields.text(message.register_uuid, "register_uuid")), container_identity


def claim_messages(requested: object) -> list[Any]:
    """The Claim messages of a kubelet call, of either version of the service. The uid of each is text.

    Raises:
        MalformedInput: the field was filled by another wire type.
    """
    if not isinstance(requested, list) or not all(isinstance(getattr(message, "uid", None), str) for message in requested):
        raise MalformedInput("claims is not a list of claims with a uid")
    return requested


def _grants(entries: Iterable[partitions.Grant]) -> tuple[grants.PresentedGrant, ...]:
    listed = list(entries)
    grants.check_count(len(listed))
    presented = tuple(grants.parse_grant(entry.key, entry.value) for entry in listed)
    if len({grant.key for grant in presented}) < len(presented):
        raise MalformedInput("the same grant is presented twice")
    return presented


def _bounded(value: str, field: str) -> str:
    if not value or len(value) > _MAX_SHOWN or not value.isprintable() or "/" in value:
        raise MalformedInput(f"{field} is {ids.shown(value)}; expected 1 to {_MAX_SHOWN} printable characters without a slash")
    return value
