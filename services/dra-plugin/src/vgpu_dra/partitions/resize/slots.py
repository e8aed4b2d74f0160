"""Computes the slots of a container that has, or had, extensions or a loan. Pure."""

from collections.abc import Mapping, Sequence
from dataclasses import replace

from vgpu_dra.partitions.policy import limits
from vgpu_dra.partitions.policy.assigner import GrantedShares
from vgpu_dra.partitions.resize import gates
from vgpu_dra.settings import Ratios
from vgpu_gpus.inventory import Gpu, Inventory
from vgpu_state.claims import ClaimRecord, ClaimState
from vgpu_state.errors import PreconditionFailed
from vgpu_state.files import vgpu_config
from vgpu_state.files.vgpu_config import Slot
from vgpu_state.objects.extensions import ExtensionState


def plan_slots(
    found: bytes, own: Sequence[GrantedShares], extensions: Sequence[ClaimRecord], *, inventory: Inventory, ratios: Ratios
) -> dict[int, Slot]:
    """The slots that extensions affect or have affected in the limits file `found`, by index. Other slots are never rewritten.

    Raises:
        LimitsUnusable: the file is invalid.
        PreconditionFailed: another GPU has the slot of a GPU to attach.
    """
    # By UUID: the file keeps the indexes that NVML had when the container was created.
    index_by_uuid = {slot.uuid: index for index, slot in vgpu_config.decode_limits(found).slots.items()}
    added = [GrantedShares(record=record, results=record.vgpus) for record in extensions if _is_in_force(record, inventory)]
    extended = {result.gpu_uuid for extension in added for result in extension.results}
    planned: dict[int, Slot] = {}
    for gpu in inventory.gpus:
        index = index_by_uuid.get(gpu.uuid)
        if index is None and gpu.uuid in extended and gpu in gates.gated_gpus(own, inventory):
            if not gpu.has_slot or gpu.index in (*index_by_uuid.values(), *planned):
                raise PreconditionFailed(
                    f"GPU {gpu.uuid} cannot be attached: the GPUs were renumbered after the container started; restart it"
                )
            index = gpu.index
        if index is not None and (gpu.uuid in extended or vgpu_config.was_rewritten(found, index)):
            planned[index] = _slot(gpu, own, added, ratios)
    return planned


def with_loans(
    planned: Mapping[int, Slot], found: bytes, *, maxima: Mapping[str, int], loans: Mapping[str, int]
) -> dict[int, Slot]:
    """Returns the `planned` slots with the container's loans added, up to its maximum on each GPU.

    `maxima` and the new `loans` are in bytes, by GPU. On any other GPU, the limit in the file `found` stays.
    """
    slots = dict(planned)
    for index, current in vgpu_config.decode_limits(found).slots.items():
        share = planned.get(index, current)
        if (max_bytes := maxima.get(current.uuid, 0)) > share.memory_bytes and (index in planned or current.uuid in loans):
            wanted_bytes = share.memory_bytes + loans[current.uuid] if current.uuid in loans else current.memory_bytes
            limit_bytes = max(share.memory_bytes, min(wanted_bytes, max_bytes))
            # With a smaller resident part, the library would turn the loan into managed memory.
            slots[index] = replace(share, memory_bytes=limit_bytes, real_memory_bytes=limit_bytes)
    return slots


def _is_in_force(record: ClaimRecord, inventory: Inventory) -> bool:
    """Returns whether the extension is in force. One from an earlier boot is, as long as `occupancy` reserves its share."""
    is_active = record.extension is not None and record.extension.state is ExtensionState.ACTIVE
    return (
        is_active
        and record.state is ClaimState.PREPARED
        and (not record.is_stale or inventory.has_same_device(record.results[0]))
    )


def _slot(gpu: Gpu, own: Sequence[GrantedShares], added: Sequence[GrantedShares], ratios: Ratios) -> Slot:
    floor, total = limits.slot_on(gpu, own, ratios=ratios), limits.slot_on(gpu, (*own, *added), ratios=ratios)
    if total is None:  # detached; the enforcement library takes a zeroed slot, or 0 cores, as "no limit"
        return Slot(uuid=gpu.uuid, memory_bytes=0, real_memory_bytes=0, cores_percent=1, ceiling_percent=1)
    if floor is not None and not 0 < floor.cores_percent == floor.ceiling_percent:  # only a fixed compute limit can change
        return replace(total, cores_percent=floor.cores_percent, ceiling_percent=floor.ceiling_percent)
    return total
