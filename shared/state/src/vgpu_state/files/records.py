"""Encodes and decodes claim.json, the record of a claim.

The file is a JSON object {schema, min_reader, sha256, payload}. `sha256` is the hash of the payload, written compactly with
sorted keys. A version of this software that is older than `min_reader` must not use the record, because it would lose the fields
that it does not know. Each version of the format only added optional fields, so one decoder reads them all: docs/dev/state.md.
"""

import hashlib
import json
from collections.abc import Mapping
from typing import Any, assert_never

from vgpu_state import ids, jsonshape
from vgpu_state.claims import (
    AssignmentMode,
    ClaimRecord,
    ClaimRef,
    ClaimState,
    ComputePolicy,
    Consumed,
    ContainerKind,
    DeviceKind,
    EagerAssignment,
    EagerContainer,
    EagerPartition,
    EagerReason,
    Enforcement,
    Grant,
    PodRef,
    PreparedGpu,
    PreparedHotplug,
    PreparedMig,
    PreparedResult,
    PreparedVgpu,
    ShareSettings,
)
from vgpu_state.container_abi import CompatibilityMode
from vgpu_state.errors import VgpuError
from vgpu_state.objects.extensions import Extension, ExtensionState, Target
from vgpu_state.objects.sharing import ClaimSharing, decode_sharing, encode_sharing

READER = 8  # the version that is written, and the newest that is read
_HOTPLUG = "hotplug"
MAX_BYTES = 1 << 20  # far more than a record needs: a claim has at most 32 results of some 600 bytes


class RecordUnusable(VgpuError):
    """Raised when claim.json is corrupt, or needs a newer version of this software. The claim is then quarantined."""


def encode_record(record: ClaimRecord) -> bytes:
    """The file's bytes. Equal records give equal bytes."""
    payload: dict[str, Any] = {
        "claim": {"namespace": record.claim.namespace, "name": record.claim.name, "uid": record.claim.uid},
        "boot_id": record.boot_id,
        "state": record.state.value,
        "mode": record.mode.value,
        "results": [_encode_result(result) for result in record.results],
    }
    if record.policy is not ComputePolicy.FIXED:
        payload["compute_policy"] = record.policy.value
    if record.compatibility is not CompatibilityMode.CLIENT:
        payload["compatibility_mode"] = record.compatibility.value
    if record.eager is not None:
        payload["eager"] = _encode_eager(record.eager)
    if record.extension is not None:
        payload["extension"] = _encode_extension(record.extension)
    if record.sharing:
        payload["sharing"] = encode_sharing(record.sharing)
    if record.is_stale:
        payload["stale"] = True
    payload |= _encode_limits(record)
    envelope = {"schema": READER, "min_reader": READER, "sha256": _checksum(payload), "payload": payload}
    return json.dumps(envelope, indent=2, sort_keys=True).encode()


def decode_record(raw: bytes) -> ClaimRecord:
    """The record.

    Raises:
        RecordUnusable: not JSON, a field missing or of another type, a wrong checksum, or a newer schema.
    """
    try:
        return _decode(raw)
    except (ValueError, RecursionError, VgpuError) as exc:
        if isinstance(exc, RecordUnusable):
            raise
        raise RecordUnusable(f"claim record is corrupt: {exc}") from exc


def decode_claim_ref(raw: bytes) -> ClaimRef | None:
    """The claim that a record belongs to, even if the record is of a newer version or corrupt. None when it cannot be read."""
    try:
        envelope = json.loads(raw)
        return _claim_ref(jsonshape.mapping(envelope, "payload")) if isinstance(envelope, dict) else None
    except ValueError, RecursionError, VgpuError:
        return None


def _decode(raw: bytes) -> ClaimRecord:
    envelope = json.loads(raw)
    if not isinstance(envelope, dict):
        raise jsonshape.ShapeError("the document is not an object")
    min_reader = jsonshape.whole(envelope, "min_reader")
    if min_reader > READER:
        raise RecordUnusable(f"claim record needs a reader of version {min_reader}, this one is {READER}: upgrade again")
    payload = jsonshape.mapping(envelope, "payload")
    if jsonshape.text(envelope, "sha256") != _checksum(payload):
        raise RecordUnusable("claim record is corrupt: checksum mismatch")
    return ClaimRecord(
        claim=_claim_ref(payload),
        boot_id=jsonshape.text(payload, "boot_id"),
        state=ClaimState(jsonshape.text(payload, "state")),
        policy=ComputePolicy(jsonshape.text(payload, "compute_policy")) if "compute_policy" in payload else ComputePolicy.FIXED,
        compatibility=_decode_compatibility(payload),
        eager=_decode_eager(payload),
        extension=_decode_extension(payload) if "extension" in payload else None,
        enforcement=Enforcement(jsonshape.text(payload, "enforcement")) if "enforcement" in payload else Enforcement.LIBRARY,
        is_stale="stale" in payload and jsonshape.flag(payload, "stale"),
        results=tuple(_decode_result(result) for result in jsonshape.mappings(payload, "results")),
        sharing=decode_sharing(jsonshape.mapping(payload, "sharing")) if "sharing" in payload else ClaimSharing(),
        max_memory_bytes=jsonshape.whole_or_none(payload, "max_memory_bytes"),
    )


def _claim_ref(payload: Mapping[str, Any]) -> ClaimRef:
    claim = jsonshape.mapping(payload, "claim")
    return ClaimRef(
        namespace=jsonshape.text(claim, "namespace"),
        name=jsonshape.text(claim, "name"),
        uid=ids.parse_claim_uid(jsonshape.text(claim, "uid")),
    )


def _encode_limits(record: ClaimRecord) -> dict[str, Any]:
    fields: dict[str, Any] = {}
    if record.enforcement is not Enforcement.LIBRARY:
        fields["enforcement"] = record.enforcement.value
    if record.max_memory_bytes is not None:
        fields["max_memory_bytes"] = record.max_memory_bytes
    return fields


def _decode_compatibility(payload: Mapping[str, Any]) -> CompatibilityMode:
    if "compatibility_mode" not in payload:
        return CompatibilityMode.CLIENT
    return CompatibilityMode(jsonshape.whole(payload, "compatibility_mode"))


def _encode_result(result: PreparedResult) -> dict[str, Any]:
    doc = {
        "request": result.request,
        "pool": result.pool,
        "device": result.device,
        "share_id": result.share_id,
        "gpu_uuid": result.gpu_uuid,
        "cdi_device": result.cdi_device,
    }
    match result:
        case PreparedHotplug(gpus=gpus, grant=grant):
            return doc | {"kind": _HOTPLUG, "gpus": list(gpus), "grant": {"key": grant.key, "nonce": grant.nonce}}
        case PreparedVgpu(consumed=consumed, grant=grant, own=own):
            return doc | {
                "consumed": {"cores": consumed.cores_percent, "memory_bytes": consumed.memory_bytes},
                "grant": {"key": grant.key, "nonce": grant.nonce},
                **({"own": {"compute_policy": own.policy.value, "max_memory_bytes": own.max_memory_bytes}} if own else {}),
            }
        case PreparedGpu(has_admin_access=has_admin_access):
            return doc | {"kind": DeviceKind.GPU.value, "admin_access": has_admin_access}
        case PreparedMig(mig_uuid=mig_uuid, is_dynamic=is_dynamic):
            return doc | {"kind": DeviceKind.MIG.value, "mig_uuid": mig_uuid} | ({"dynamic": True} if is_dynamic else {})
        case never:
            assert_never(never)


def _decode_result(doc: Mapping[str, Any]) -> PreparedResult:
    common: dict[str, Any] = {
        "request": ids.parse_request_name(jsonshape.text(doc, "request")),
        "pool": ids.parse_pool_name(jsonshape.text(doc, "pool")),
        "device": ids.parse_device_name(jsonshape.text(doc, "device")),
        "share_id": ids.parse_share_id(jsonshape.text(doc, "share_id")),
        "cdi_device": jsonshape.text(doc, "cdi_device"),
    }
    if doc.get("kind") == _HOTPLUG:
        return PreparedHotplug(
            **common, gpus=tuple(map(ids.parse_gpu_uuid, jsonshape.texts(doc, "gpus"))), grant=_decode_grant(doc)
        )
    common["gpu_uuid"] = ids.parse_gpu_uuid(jsonshape.text(doc, "gpu_uuid"))
    # A share has no field `kind`.
    match DeviceKind(jsonshape.text(doc, "kind")) if "kind" in doc else DeviceKind.VGPU:
        case DeviceKind.VGPU:
            own = _decode_settings(jsonshape.mapping(doc, "own")) if "own" in doc else None
            return PreparedVgpu(**common, consumed=_decode_consumed(doc), grant=_decode_grant(doc), own=own)
        case DeviceKind.GPU:
            return PreparedGpu(**common, has_admin_access=jsonshape.flag(doc, "admin_access"))
        case DeviceKind.MIG:
            is_dynamic, uuid = "dynamic" in doc and jsonshape.flag(doc, "dynamic"), jsonshape.text(doc, "mig_uuid")
            mig_uuid = ids.MigUuid("") if is_dynamic and not uuid else ids.parse_mig_uuid(uuid)
            return PreparedMig(**common, mig_uuid=mig_uuid, is_dynamic=is_dynamic)
        case never:
            assert_never(never)


def _decode_consumed(doc: Mapping[str, Any]) -> Consumed:
    consumed = jsonshape.mapping(doc, "consumed")
    return Consumed(cores_percent=jsonshape.whole(consumed, "cores"), memory_bytes=jsonshape.whole(consumed, "memory_bytes"))


def _decode_settings(doc: Mapping[str, Any]) -> ShareSettings:
    policy = ComputePolicy(jsonshape.text(doc, "compute_policy"))
    return ShareSettings(policy=policy, max_memory_bytes=jsonshape.whole_or_none(doc, "max_memory_bytes"))


def _decode_grant(doc: Mapping[str, Any]) -> Grant:
    grant = jsonshape.mapping(doc, "grant")
    return Grant(key=ids.parse_grant_key(jsonshape.text(grant, "key")), nonce=ids.parse_nonce(jsonshape.text(grant, "nonce")))


def _encode_pod(pod: PodRef) -> dict[str, Any]:
    return {"uid": pod.uid, "namespace": pod.namespace, "name": pod.name}


def _decode_pod(pod: Mapping[str, Any]) -> PodRef:
    uid = ids.parse_pod_uid(jsonshape.text(pod, "uid"))
    return PodRef(uid=uid, namespace=jsonshape.text(pod, "namespace"), name=jsonshape.text(pod, "name"))


def _encode_extension(extension: Extension) -> dict[str, Any]:
    target = extension.target
    return {"pod": _encode_pod(target.pod), "container": target.container, "home": extension.home, "state": extension.state.value}


def _decode_extension(payload: Mapping[str, Any]) -> Extension:
    if ["kind" in result for result in jsonshape.mappings(payload, "results")] != [False]:
        raise jsonshape.ShapeError("an extension must have exactly one share")
    doc = jsonshape.mapping(payload, "extension")
    container = ids.parse_container_name(jsonshape.text(doc, "container"))
    return Extension(
        target=Target(pod=_decode_pod(jsonshape.mapping(doc, "pod")), container=container),
        home=ids.parse_claim_uid(jsonshape.text(doc, "home")),
        state=ExtensionState(jsonshape.text(doc, "state")),
    )


def _encode_eager(eager: EagerAssignment) -> dict[str, Any]:
    return {
        "reason": eager.reason.value,
        "pod": _encode_pod(eager.pod),
        "partitions": [
            {
                "name": partition.name,
                "containers": [{"name": container.name, "kind": container.kind.value} for container in partition.containers],
                "requests": list(partition.requests),
                "register_uuid": partition.register_uuid or "",
            }
            for partition in eager.partitions
        ],
    }


def _decode_eager(payload: Mapping[str, Any]) -> EagerAssignment | None:
    if AssignmentMode(jsonshape.text(payload, "mode")) is AssignmentMode.LAZY:
        return None
    doc = jsonshape.mapping(payload, "eager")
    return EagerAssignment(
        reason=EagerReason(jsonshape.text(doc, "reason")),
        pod=_decode_pod(jsonshape.mapping(doc, "pod")),
        partitions=tuple(_decode_partition(partition) for partition in jsonshape.mappings(doc, "partitions")),
    )


def _decode_partition(doc: Mapping[str, Any]) -> EagerPartition:
    register_uuid = jsonshape.text(doc, "register_uuid")
    return EagerPartition(
        name=ids.parse_partition_name(jsonshape.text(doc, "name")),
        containers=tuple(
            EagerContainer(
                name=ids.parse_container_name(jsonshape.text(container, "name")),
                kind=ContainerKind(jsonshape.text(container, "kind")),
            )
            for container in jsonshape.mappings(doc, "containers")
        ),
        requests=tuple(ids.parse_request_name(request) for request in jsonshape.texts(doc, "requests")),
        register_uuid=ids.parse_register_uuid(register_uuid) if register_uuid else None,
    )


def _checksum(payload: Mapping[str, Any]) -> str:
    return hashlib.sha256(json.dumps(payload, separators=(",", ":"), sort_keys=True).encode()).hexdigest()
