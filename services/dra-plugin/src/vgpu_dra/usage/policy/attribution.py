"""Assigns the parts in the monitor's document to prepared claims. The document is untrusted, so the rest is dropped."""

import re
from collections.abc import Iterable, Mapping
from dataclasses import replace

from vgpu_kube.documents import Document
from vgpu_kube.quantity import parse_quantity
from vgpu_state import driver
from vgpu_state.claims import ClaimRecord, ClaimState, PreparedHotplug, PreparedResult
from vgpu_state.ids import ClaimUid
from vgpu_state.objects.claim_usage import ClaimReading
from vgpu_state.usage import NodeUsage

_NAME = re.compile(r"[A-Za-z0-9.-]{0,253}")


def readings_by_claim(
    use: NodeUsage, records: Iterable[ClaimRecord], devices: Iterable[Document]
) -> dict[ClaimUid, list[ClaimReading]]:
    """The readings of each prepared claim.

    A container's shares of one GPU are one part, which goes to the first of their claims. An extension has no readings, because
    its target's part includes it. Each part gets the size of its GPU, and a share the capacity of its device among the published
    `devices`, because tenants cannot read ResourceSlices. A borrower also gets what the shares leave of that capacity.
    """
    records = list(records)
    by_name = {(record.claim.namespace, record.claim.name): record for record in records if _is_in_use(record)}
    readings: dict[ClaimUid, list[ClaimReading]] = {record.claim.uid: [] for record in by_name.values()}
    sizes = {gpu.uuid: gpu.memory_bytes or None for gpu in use.gpus}
    shared = (device for device in devices if device.get("allowMultipleAllocations") and "memory" in device.get("capacity", ()))
    capacities = {device["name"]: parse_quantity(device["capacity"]["memory"]["value"], field="memory") for device in shared}
    unreserved = _unreserved_bytes(capacities, records)
    for containers, has_exited in ((use.containers, False), (use.exited, True)):
        for container, part in ((owner, part) for owner in containers for part in owner.parts):
            record = by_name.get((container.namespace, part.claim.partition(",")[0]))
            sized = replace(part, gpu_memory_bytes=sizes.get(part.gpu_uuid))
            reading = ClaimReading(
                pod=container.pod,
                pod_uid=container.pod_uid,
                container=container.container,
                part=sized,
                has_exited=has_exited,
                capacity_bytes=capacities.get(part.device),
                unreserved_bytes=unreserved.get(part.device) if part.memory_max_bytes else None,
            )
            if record is not None and result_of(reading, record) is not None and _has_valid_names(reading):
                readings[record.claim.uid].append(reading)
    return readings


def result_of(reading: ClaimReading, record: ClaimRecord) -> PreparedResult | None:
    """The allocated device whose status gets the reading. An attached GPU belongs to the hotplug device."""
    part = reading.part
    for result in record.results:
        if isinstance(result, PreparedHotplug):
            if part.gpu_uuid in result.gpus:
                return result
        elif result.device == part.device == driver.ADMIN_DEVICE:
            return result  # the first, because the status has one entry for all its GPUs
        elif (result.device, result.gpu_uuid) == (part.device, part.gpu_uuid):
            return result
    return None


def _unreserved_bytes(capacities: Mapping[str, int], records: Iterable[ClaimRecord]) -> dict[str, int]:
    """Returns the memory of each device that no share has reserved. Extensions and stale claims count as shares."""
    unreserved = dict(capacities)
    for share in (share for record in records for share in record.vgpus if share.device in unreserved):
        unreserved[share.device] = max(unreserved[share.device] - share.consumed.memory_bytes, 0)
    return unreserved


def _is_in_use(record: ClaimRecord) -> bool:
    return record.state is ClaimState.PREPARED and not record.is_stale and record.extension is None


def _has_valid_names(reading: ClaimReading) -> bool:
    part = reading.part
    names = (reading.pod, reading.pod_uid, reading.container, part.device, part.driver_memory_limit_state)
    return all(_NAME.fullmatch(name) for name in (*names, *part.claim.split(","), *part.extensions))
