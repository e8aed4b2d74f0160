"""Encodes and decodes the results in claim.json."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, assert_never

from vgpu_state import ids, jsonshape
from vgpu_state.objects.results import (
    Consumed,
    DeviceKind,
    Grant,
    PreparedGpu,
    PreparedHotplug,
    PreparedMig,
    PreparedResult,
    PreparedVgpu,
)

_HOTPLUG = "hotplug"


def encode_result(result: PreparedResult) -> dict[str, Any]:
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
        case PreparedVgpu(consumed=consumed, grant=grant):
            return doc | {
                "consumed": {"cores": consumed.cores_percent, "memory_bytes": consumed.memory_bytes},
                "grant": {"key": grant.key, "nonce": grant.nonce},
            }
        case PreparedGpu(has_admin_access=has_admin_access):
            return doc | {"kind": DeviceKind.GPU.value, "admin_access": has_admin_access}
        case PreparedMig(mig_uuid=mig_uuid, is_dynamic=is_dynamic):
            return doc | {"kind": DeviceKind.MIG.value, "mig_uuid": mig_uuid} | ({"dynamic": True} if is_dynamic else {})
        case never:
            assert_never(never)


def decode_result(doc: Mapping[str, Any]) -> PreparedResult:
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
    # The first form has no field `kind`, because all its results are shares.
    match DeviceKind(jsonshape.text(doc, "kind")) if "kind" in doc else DeviceKind.VGPU:
        case DeviceKind.VGPU:
            return PreparedVgpu(**common, consumed=_decode_consumed(doc), grant=_decode_grant(doc))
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


def _decode_grant(doc: Mapping[str, Any]) -> Grant:
    grant = jsonshape.mapping(doc, "grant")
    return Grant(key=ids.parse_grant_key(jsonshape.text(grant, "key")), nonce=ids.parse_nonce(jsonshape.text(grant, "nonce")))
