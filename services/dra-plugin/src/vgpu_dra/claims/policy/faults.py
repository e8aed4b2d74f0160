"""Decides whether the faults of its devices keep a new claim from being prepared. Pure.

The scheduler may allocate a device before its taint is published. Prepare applies the same taints and tolerations, so that the
result does not depend on that order.
"""

from collections.abc import Mapping
from dataclasses import asdict
from typing import Any

from vgpu_dra.claims.policy.matching import describe
from vgpu_gpus.health import taints
from vgpu_gpus.health.values import DeviceHealth
from vgpu_gpus.inventory import RESCHEDULE_ADVICE, Device, Inventory
from vgpu_kube import fields
from vgpu_kube.allocation import AllocatedResult, Allocation
from vgpu_kube.scheduling.nodes import untolerated
from vgpu_state.errors import PreconditionFailed
from vgpu_state.ids import GpuUuid, MigUuid


def allocated_devices(allocation: Allocation, inventory: Inventory) -> dict[AllocatedResult, Device]:
    """Returns the device of each result that names one of the node's GPUs or MIG devices."""
    devices = inventory.devices()
    return {result: devices[result.device] for result in allocation.results if result.device in devices}


def check_healthy(
    doc: Mapping[str, Any], allocation: Allocation, inventory: Inventory, health: Mapping[GpuUuid | MigUuid, DeviceHealth]
) -> None:
    """Checks that the claim `doc` tolerates each fault of its devices. Admin access needs no toleration.

    Raises:
        PreconditionFailed: it does not.
    """
    faulty = {uuid: state for uuid, state in health.items() if _fault_taints(state)}
    if not faulty:
        return
    for result, device in allocated_devices(allocation, inventory).items():
        for uuid in sorted({device.gpu.uuid, device.uuid} & faulty.keys()):
            if not result.has_admin_access and untolerated(_fault_taints(faulty[uuid]), _tolerations(doc, result)):
                raise PreconditionFailed(
                    f"{describe(result, allocation)}: {uuid} is unhealthy: {faulty[uuid].message}; {RESCHEDULE_ADVICE}"
                )


def _fault_taints(health: DeviceHealth) -> list[dict[str, Any]]:
    # `gpu-lost` is on every GPU while one of them hangs. `Inventory.check_reachable` rejects those that are really lost.
    return [asdict(taint) for taint in taints.blocking_taints(health.taints) if taint.key != taints.LOST]


def _tolerations(doc: Mapping[str, Any], result: AllocatedResult) -> list[Any]:
    """Returns the tolerations of the result's request. Source: resource.k8s.io/v1, DeviceRequestAllocationResult."""
    results = fields.sequence(doc, "status", "allocation", "devices", "results")
    own = (written for written in results if written.get("request") == result.request)
    return [toleration for written in own for toleration in fields.sequence(written, "tolerations")]
