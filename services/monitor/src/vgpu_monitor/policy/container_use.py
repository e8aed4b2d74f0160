"""Computes the limits and the usage of each container that has a GPU or a part of one."""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import replace

from vgpu_gpus.inventory import WHOLE_CORES_PERCENT
from vgpu_gpus.use import ProcessUsage
from vgpu_monitor.policy.driver_limits import DmemReading, with_reading
from vgpu_monitor.policy.facts import ClaimFacts, Facts, GpuFacts
from vgpu_monitor.policy.holdings import ContainerAllocation, ContainerIdentity, container_allocations
from vgpu_monitor.policy.mps_clients import with_mps_utilization
from vgpu_state.files.vgpu_config import Slot
from vgpu_state.ids import RuntimeId
from vgpu_state.usage import ContainerUsage, DeviceUsage

_Enforced = Mapping[tuple[RuntimeId, str], Slot]
"""The limits that the enforcement library reads, by the container and the GPU."""


def container_usage(facts: Facts) -> tuple[ContainerUsage, ...]:
    """The containers that have a device now, sorted by namespace, pod and name."""
    by_holder: dict[ContainerIdentity, list[ContainerAllocation]] = {}
    for holding in container_allocations(facts):
        by_holder.setdefault(holding.holder, []).append(holding)
    enforced = _enforced(facts.claims or ())
    containers = [_container(holder, held, facts, enforced) for holder, held in by_holder.items()]
    return tuple(
        sorted(
            with_mps_utilization(containers, facts.gpus),
            key=lambda container: (container.namespace, container.pod, container.container),
        )
    )


def _enforced(claims: Iterable[ClaimFacts]) -> _Enforced:
    return {
        (runtime_id, slot.uuid): slot
        for claim in claims
        for runtime_id, limits in claim.limits.items()
        for slot in limits.slots.values()
    }


def _container(
    holder: ContainerIdentity, held: Iterable[ContainerAllocation], facts: Facts, enforced: _Enforced
) -> ContainerUsage:
    by_device: dict[tuple[str, str], list[ContainerAllocation]] = {}
    for holding in held:
        by_device.setdefault((holding.part.gpu_uuid, holding.mig_uuid), []).append(holding)
    return ContainerUsage(
        namespace=holder.namespace,
        pod=holder.pod,
        pod_uid=holder.pod_uid,
        container=holder.container,
        parts=tuple(_part(holder, of_device, facts, enforced) for of_device in by_device.values()),
    )


def _part(holder: ContainerIdentity, of_device: Sequence[ContainerAllocation], facts: Facts, enforced: _Enforced) -> DeviceUsage:
    """Returns the container's allocation and usage on one device. It reports the enforced limits, not the allocated ones."""
    part, mig_uuid = _merged([holding.part for holding in of_device]), of_device[0].mig_uuid
    if holder.runtime_id is not None:
        key = holder.runtime_id, part.gpu_uuid
        slot, reading = enforced.get(key), (facts.driver_memory or {}).get(key)
        if slot is not None:
            part = _limited(part, slot)
        if reading is not None and any(holding.is_driver_limited for holding in of_device):
            expected = None if slot is None else _expected_kernel_bytes(part, slot, reading)
            releasing = sum(holding.releasing_bytes for holding in of_device)
            part = with_reading(part, reading, expected_bytes=expected, releasing_bytes=releasing)
    return replace(
        _with_usage(part, _processes(holder, part.gpu_uuid, mig_uuid, facts.gpus), _departed(holder, part.gpu_uuid, facts.gpus)),
        virtual_memory_used_bytes=_virtual_memory(holder, part.gpu_uuid, facts),
    )


def _merged(parts: Collection[DeviceUsage]) -> DeviceUsage:
    """Merges the shares of one GPU. The enforcement library adds them up, so usage cannot be attributed to a single share.

    The largest maximum applies, if it is above their sum.
    """
    first, *_ = parts
    memory = [part.memory_limit_bytes for part in parts if part.memory_limit_bytes is not None]
    compute = [part.compute_limit_percent for part in parts if part.compute_limit_percent is not None]
    maximum = max(part.memory_max_bytes or 0 for part in parts)
    return replace(
        first,
        claim=",".join(dict.fromkeys(part.claim for part in parts)),
        memory_limit_bytes=sum(memory) if memory else None,
        memory_max_bytes=maximum if maximum > sum(memory) else None,
        compute_limit_percent=min(sum(compute), WHOLE_CORES_PERCENT) if compute else None,
        extensions=tuple(sorted(name for part in parts for name in part.extensions)),
    )


def _limited(part: DeviceUsage, slot: Slot) -> DeviceUsage:
    """Returns the part with the limits of its slot. A borrower's slot moves, so its `memory_limit_bytes` stays the share."""
    unlimited = part.compute_limit_percent and WHOLE_CORES_PERCENT
    is_borrower = part.memory_max_bytes is not None
    return replace(
        part,
        memory_limit_bytes=part.memory_limit_bytes if is_borrower else slot.memory_bytes,
        memory_current_limit_bytes=slot.memory_bytes if is_borrower else None,
        compute_limit_percent=slot.cores_percent if slot.limits_cores else unlimited,
        is_compute_limit_soft=slot.ceiling_percent > slot.cores_percent if slot.limits_cores else part.is_compute_limit_soft,
    )


def _expected_kernel_bytes(part: DeviceUsage, slot: Slot, reading: DmemReading) -> int:
    """Returns the limit that the kernel should have: a borrower's maximum if the node lends, and otherwise that of the slot.

    No file says whether the node lends. A slot above the share shows it, and so does a kernel that has the maximum.
    """
    maximum = part.memory_max_bytes
    if maximum and (slot.memory_bytes > (part.memory_limit_bytes or 0) or reading.limit_bytes == maximum):
        return maximum
    return slot.real_memory_bytes


def _processes(holder: ContainerIdentity, gpu_uuid: str, mig_uuid: str, gpus: GpuFacts) -> list[ProcessUsage] | None:
    """The container's processes on the device. None where they are not known."""
    if mig_uuid:
        gpu_and_mig = gpus.mig(mig_uuid)
        processes = None if gpu_and_mig is None else gpu_and_mig[1].processes
    else:
        processes = next((gpu.processes for gpu in gpus.gpus if gpu.use.uuid == gpu_uuid), None)
    if processes is None or holder.runtime_id is None:
        return None
    return [process for process in processes if gpus.container_by_pid.get(process.pid) == holder.runtime_id]


def _departed(holder: ContainerIdentity, gpu_uuid: str, gpus: GpuFacts) -> list[ProcessUsage]:
    """The container's processes that computed since the last poll, and have left the GPU."""
    departed = (process for gpu in gpus.gpus if gpu.use.uuid == gpu_uuid for process in gpu.departed)
    return [process for process in departed if gpus.container_by_pid.get(process.pid) == holder.runtime_id]


def _virtual_memory(holder: ContainerIdentity, gpu_uuid: str, facts: Facts) -> int | None:
    index = next((gpu.use.index for gpu in facts.gpus.gpus if gpu.use.uuid == gpu_uuid), None)
    if index is None or holder.runtime_id is None:
        return None
    return (facts.virtual_memory or {}).get((holder.runtime_id, index))


def _with_usage(part: DeviceUsage, processes: Collection[ProcessUsage] | None, departed: Iterable[ProcessUsage]) -> DeviceUsage:
    if processes is None:
        return part
    return replace(
        part,
        memory_used_bytes=_sum(process.memory_bytes for process in processes),
        compute_used_percent=_sum(process.compute_percent for process in (*processes, *departed)),
        processes=len(processes),
    )


def _sum(values: Iterable[int | None]) -> int | None:
    """Returns the sum, or None if any value is unknown."""
    known = list(values)
    return None if None in known else sum(value for value in known if value is not None)
