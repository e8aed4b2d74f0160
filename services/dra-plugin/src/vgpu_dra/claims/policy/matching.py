"""Matches a claim's allocation with the node's devices, and with the claim's record. Pure."""

from typing import assert_never

from vgpu_gpus.inventory import RESCHEDULE_ADVICE, Device, Gpu, Inventory
from vgpu_gpus.owners import Owner, Owners
from vgpu_kube.allocation import AllocatedResult, Allocation
from vgpu_state import driver, grants
from vgpu_state.claims import ClaimRecord, DeviceKind, PreparedGpu, PreparedMig, PreparedResult, PreparedVgpu
from vgpu_state.errors import PreconditionFailed
from vgpu_state.ids import GrantKey


def find_device(result: AllocatedResult, *, where: str, inventory: Inventory) -> Device:
    """The device of an allocation result.

    Raises:
        PreconditionFailed: the node does not have it, or it cannot be used as the result says.
    """
    devices = inventory.devices()
    device = devices.get(result.device)
    if device is None:
        kind = result.device.partition("-")[0]
        existing = (name for name, candidate in devices.items() if candidate.mig or not candidate.placement)
        known = ", ".join(name for name in existing if name.startswith(f"{kind}-")) or "none"
        raise PreconditionFailed(f"{where}: device {result.device} is not on this node, which has {known}; {RESCHEDULE_ADVICE}")
    if result.has_admin_access and device.kind is not DeviceKind.GPU:
        raise PreconditionFailed(
            f"{where}: {result.device} is requested with adminAccess, which only whole GPUs and the device admin support; "
            "remove adminAccess, or see docs/reference/device-attributes.md#the-admin-device"
        )
    if device.gpu.is_mig and device.kind is not DeviceKind.MIG and not result.has_admin_access:
        raise PreconditionFailed(
            f"{where}: GPU {device.gpu.uuid} is in MIG mode, where only its MIG devices can be used; {RESCHEDULE_ADVICE}"
        )
    return device


def admin_gpus(inventory: Inventory, owners: Owners) -> tuple[Gpu, ...]:
    """The GPUs that the device `admin` gives access to: all but those of another GPU stack."""
    return tuple(gpu for gpu in inventory.gpus if owners.owner_of(gpu) is not Owner.OTHER)


def describe(result: AllocatedResult, allocation: Allocation) -> str:
    """Names the claim and the request, as the prefix of an error message."""
    return f"claim {allocation.claim} request {result.request}"


def grant_key(result: AllocatedResult, allocation: Allocation) -> GrantKey:
    return grants.grant_key(
        claim_uid=allocation.claim.uid,
        request=result.request,
        pool=result.pool,
        device=result.device,
        share_id=result.share_id,
    )


def is_allocated(existing: ClaimRecord, allocation: Allocation, inventory: Inventory) -> bool:
    """Whether the record has the devices and shares of the allocation.

    Capacities that the claim does not name are not compared: they mean the whole GPU, whose ratios may have changed since.

    Raises:
        PreconditionFailed: as `find_device`.
    """
    if (existing.extension and existing.extension.target) != allocation.target:
        return False
    if any(result.device == driver.HOTPLUG_DEVICE for result in allocation.results):
        return list(existing.vgpu_by_key()) == [grant_key(result, allocation) for result in allocation.results]
    if {result.request for result in existing.results if _is_admin(result)} != {
        result.request for result in allocation.results if _is_admin(result)
    }:
        return False
    recorded, allocated = (
        [result for result in existing.results if not _is_admin(result)],
        [result for result in allocation.results if not _is_admin(result)],
    )
    return len(recorded) == len(allocated) and all(
        _is_same(prepared, result, find_device(result, where=describe(result, allocation), inventory=inventory))
        for prepared, result in zip(recorded, allocated, strict=True)
    )


def _is_admin(result: PreparedResult | AllocatedResult) -> bool:
    return result.device == driver.ADMIN_DEVICE


def _is_same(prepared: PreparedResult, result: AllocatedResult, device: Device) -> bool:
    place = (prepared.request, prepared.pool, prepared.device, prepared.share_id, prepared.gpu_uuid, prepared.kind)
    if place != (result.request, result.pool, result.device, result.share_id, device.gpu.uuid, device.kind):
        return False
    match prepared:
        case PreparedVgpu(consumed=consumed):
            return result.cores_percent in (None, consumed.cores_percent) and result.memory_bytes in (None, consumed.memory_bytes)
        case PreparedGpu(has_admin_access=has_admin_access):
            return has_admin_access == result.has_admin_access
        case PreparedMig(is_dynamic=True):
            return device.placement is not None  # the instance is created again if it is gone
        case PreparedMig(mig_uuid=mig_uuid):
            return device.mig is not None and device.mig.uuid == mig_uuid
        case never:
            assert_never(never)
