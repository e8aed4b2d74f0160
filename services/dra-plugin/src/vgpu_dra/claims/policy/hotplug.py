"""Decides whether a claim can have the hotplug device, and which GPUs can be attached through it. Pure."""

from vgpu_dra.partitions.policy.assigner import PrepareMode
from vgpu_gpus.inventory import RESCHEDULE_ADVICE, Inventory
from vgpu_gpus.owners import Owner, Owners
from vgpu_kube.allocation import Allocation
from vgpu_state import driver
from vgpu_state.claims import ClaimRecord, Enforcement
from vgpu_state.errors import MalformedInput, PreconditionFailed
from vgpu_state.ids import GpuUuid


def attachable_gpus(allocation: Allocation, inventory: Inventory, owners: Owners | None) -> tuple[GpuUuid, ...]:
    """The GPUs that dra-plugin can share. `owners` is None where hotplug is disabled.

    Raises:
        PreconditionFailed: hotplug is disabled.
        MalformedInput: the claim has other devices too. Their containers would get every GPU, without gates.
    """
    if owners is None:
        raise PreconditionFailed(
            f"claim {allocation.claim} requests GPU hotplug, which is disabled on this node; {RESCHEDULE_ADVICE}"
        )
    if any(result.device != driver.HOTPLUG_DEVICE for result in allocation.results):
        raise MalformedInput(f"claim {allocation.claim} mixes the class {driver.HOTPLUG_CLASS} with GPUs; use two claims")
    ours = (gpu for gpu in inventory.gpus if owners.owner_of(gpu) is Owner.DRA_PLUGIN)
    return tuple(gpu.uuid for gpu in ours if gpu.has_slot and gpu.memory_bytes and not gpu.is_mig)


def check_nri_requirement(record: ClaimRecord, assignment: PrepareMode) -> None:
    """Raises PreconditionFailed if a claim that needs NRI would be eager.

    Only NRI can mount device gates. And for a memory-only share, which has no library, only NRI can stop a second pod from using
    an eager partition.
    """
    if assignment.reason is not None and (record.is_hotplug or record.enforcement is Enforcement.DRIVER):
        feature = "GPU hotplug" if record.is_hotplug else "a memory-only share"
        raise PreconditionFailed(
            f"claim {record.claim} requests {feature}, which requires NRI; the pod starts when nri-plugin is available"
        )
