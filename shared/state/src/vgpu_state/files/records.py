"""Encodes and decodes claim.json, the record of a claim.

The file is a JSON object {schema, min_reader, sha256, payload}. `sha256` is the hash of the payload, written compactly with
sorted keys. A version of this software that is older than `min_reader` must not use the record, because it would lose the fields
that it does not know. So a record is written in the oldest form that can hold it:

1. shares of GPUs with the compute policy `fixed`
2. also whole GPUs, MIG devices and the other policies
3. also eager claims, and containers whose processes do not register
4. also extensions, and claims for the hotplug device
5. also shares that the GPU driver limits; if the library limits them too, older versions may still use the record
6. also dynamic MIG devices, the device `admin`, time-slicing and MPS
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Mapping
from typing import Any

from vgpu_state import driver, ids, jsonshape
from vgpu_state.claims import (
    AssignmentMode,
    ClaimRecord,
    ClaimRef,
    ClaimState,
    ComputePolicy,
    ContainerKind,
    EagerAssignment,
    EagerContainer,
    EagerPartition,
    EagerReason,
    Enforcement,
    PodRef,
)
from vgpu_state.container_abi import CompatibilityMode
from vgpu_state.errors import VgpuError
from vgpu_state.objects.extensions import Extension, ExtensionState, Target
from vgpu_state.objects.results_format import decode_result, encode_result
from vgpu_state.objects.sharing import ClaimSharing, decode_sharing, encode_sharing

READER = 6
_SHARES_ONLY = 1
_EVERY_KIND = 2
_EVERY_ASSIGNMENT = 3
_RESIZING = 4
_DRIVER_LIMITS = 5
_DEVICE_SETUP = 6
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
        "results": [encode_result(r) for r in record.results],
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
        payload["stale"] = True  # an older version does not need it, so the form stays
    form = min_reader = _form(record)
    if record.enforcement is not Enforcement.LIBRARY:
        payload["enforcement"], form = record.enforcement.value, max(form, _DRIVER_LIMITS)
    envelope = {"schema": form, "min_reader": min_reader, "sha256": _checksum(payload), "payload": payload}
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
    except (ValueError, RecursionError, VgpuError):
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
        results=tuple(decode_result(r) for r in jsonshape.mappings(payload, "results")),
        sharing=decode_sharing(jsonshape.mapping(payload, "sharing")) if "sharing" in payload else ClaimSharing(),
    )


def _claim_ref(payload: Mapping[str, Any]) -> ClaimRef:
    claim = jsonshape.mapping(payload, "claim")
    return ClaimRef(
        namespace=jsonshape.text(claim, "namespace"),
        name=jsonshape.text(claim, "name"),
        uid=ids.parse_claim_uid(jsonshape.text(claim, "uid")),
    )


def _form(record: ClaimRecord) -> int:
    if record.dynamic_migs or record.sharing or any(result.device == driver.ADMIN_DEVICE for result in record.results):
        return _DEVICE_SETUP
    if record.enforcement is Enforcement.DRIVER:
        return _DRIVER_LIMITS
    if record.extension is not None or record.is_hotplug:
        return _RESIZING
    if record.eager is not None or record.compatibility is not CompatibilityMode.CLIENT:
        return _EVERY_ASSIGNMENT
    is_shares_only = record.policy is ComputePolicy.FIXED and len(record.vgpus) == len(record.results)
    return _SHARES_ONLY if is_shares_only else _EVERY_KIND


def _decode_compatibility(payload: Mapping[str, Any]) -> CompatibilityMode:
    if "compatibility_mode" not in payload:
        return CompatibilityMode.CLIENT
    return CompatibilityMode(jsonshape.whole(payload, "compatibility_mode"))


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
                "containers": [{"name": c.name, "kind": c.kind.value} for c in partition.containers],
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
        partitions=tuple(_decode_partition(p) for p in jsonshape.mappings(doc, "partitions")),
    )


def _decode_partition(doc: Mapping[str, Any]) -> EagerPartition:
    register_uuid = jsonshape.text(doc, "register_uuid")
    return EagerPartition(
        name=ids.parse_partition_name(jsonshape.text(doc, "name")),
        containers=tuple(
            EagerContainer(
                name=ids.parse_container_name(jsonshape.text(c, "name")), kind=ContainerKind(jsonshape.text(c, "kind"))
            )
            for c in jsonshape.mappings(doc, "containers")
        ),
        requests=tuple(ids.parse_request_name(r) for r in jsonshape.texts(doc, "requests")),
        register_uuid=ids.parse_register_uuid(register_uuid) if register_uuid else None,
    )


def _checksum(payload: Mapping[str, Any]) -> str:
    return hashlib.sha256(json.dumps(payload, separators=(",", ":"), sort_keys=True).encode()).hexdigest()
