"""Encodes and decodes health.json, which preserves the devices' taints across restarts.

Shape: a JSON object {schema, boot_id, driver_load, gpus: {uuid: device}, migs: {uuid: device}}, where a device is {critical_xid,
benign_xid, needs_reset, has_ecc_error, recovery_action, excused_action, is_lost, is_unmonitored, uncorrected_errors, recoveries}.
A value that is not known is null. Poll counters are not stored: each process counts its own. With gpu-setup, the object also has
counted_until_us. A device has driver_fault only while that applies.

A stored file may lack driver_load, migs, needs_reset, excused_action, recoveries, driver_fault and counted_until_us, so each of
these has a default here.
"""

import json
from collections.abc import Mapping
from typing import Any

from vgpu_gpus.health.values import DeviceHealth, NodeHealth
from vgpu_gpus.readings import NO_RECOVERY
from vgpu_state import ids, jsonshape
from vgpu_state.errors import VgpuError
from vgpu_state.objects import driver_faults

SCHEMA = 1
MAX_BYTES = 1 << 20


class HealthUnusable(VgpuError):
    """Raised when the file is corrupt or has another schema. Earlier taints are unknown then. Claims are still served."""


def encode_health(node: NodeHealth) -> bytes:
    """The file's bytes. Equal values give equal bytes."""
    doc = {
        "schema": SCHEMA,
        "boot_id": node.boot_id,
        "driver_load": node.driver_load,
        "gpus": {uuid: _encode_device(gpu) for uuid, gpu in node.gpus.items()},
        "migs": {uuid: _encode_device(mig) for uuid, mig in node.migs.items()},
    }
    if node.counted_until_us is not None:
        doc["counted_until_us"] = node.counted_until_us
    return json.dumps(doc, indent=2, sort_keys=True).encode()


def decode_health(raw: bytes) -> NodeHealth:
    """The health that the file holds.

    Raises:
        HealthUnusable: not JSON, a field missing or of another type, or another schema.
    """
    try:
        doc = jsonshape.parse_versioned(raw, schema=SCHEMA)
        gpus = jsonshape.mapping(doc, "gpus")
        migs = jsonshape.mapping({"migs": {}, **doc}, "migs")
        return NodeHealth(
            boot_id=jsonshape.text(doc, "boot_id"),
            driver_load=jsonshape.whole_or_none(doc, "driver_load"),
            counted_until_us=jsonshape.whole_or_none(doc, "counted_until_us"),
            gpus={ids.parse_gpu_uuid(uuid): _decode_device(jsonshape.mapping(gpus, uuid)) for uuid in gpus},
            migs={ids.parse_mig_uuid(uuid): _decode_device(jsonshape.mapping(migs, uuid)) for uuid in migs},
        )
    except (ValueError, VgpuError) as exc:
        raise HealthUnusable(f"the saved GPU health state is unusable: {exc}") from exc


def _encode_device(device: DeviceHealth) -> dict[str, Any]:
    return {
        "critical_xid": device.critical_xid,
        "benign_xid": device.benign_xid,
        "needs_reset": device.needs_reset,
        "has_ecc_error": device.has_ecc_error,
        "recovery_action": device.recovery_action,
        "excused_action": device.excused_action,
        "is_lost": device.is_lost,
        "is_unmonitored": device.is_unmonitored,
        "uncorrected_errors": device.uncorrected_errors,
        "recoveries": device.recoveries,
        **({"driver_fault": device.driver_fault} if device.driver_fault else {}),
    }


def _decode_device(stored: Mapping[str, Any]) -> DeviceHealth:
    doc = {"needs_reset": False, "excused_action": NO_RECOVERY, "recoveries": 0, **stored}
    return DeviceHealth(
        critical_xid=_required_whole_or_none(doc, "critical_xid"),
        benign_xid=_required_whole_or_none(doc, "benign_xid"),
        needs_reset=jsonshape.flag(doc, "needs_reset"),
        has_ecc_error=jsonshape.flag(doc, "has_ecc_error"),
        recovery_action=jsonshape.whole(doc, "recovery_action"),
        excused_action=jsonshape.whole(doc, "excused_action"),
        is_lost=jsonshape.flag(doc, "is_lost"),
        is_unmonitored=jsonshape.flag(doc, "is_unmonitored"),
        uncorrected_errors=_required_whole_or_none(doc, "uncorrected_errors"),
        recoveries=jsonshape.whole(doc, "recoveries"),
        driver_fault=driver_faults.find_by_value(doc.get("driver_fault")),
    )


def _required_whole_or_none(doc: Mapping[str, Any], field: str) -> int | None:
    return None if doc.get(field, 0) is None else jsonshape.whole(doc, field)
