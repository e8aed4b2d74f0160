"""Computes the allocation, usage and health of each GPU."""

from collections.abc import Iterable
from dataclasses import replace

from vgpu_gpus.health.values import Condition, NodeHealth
from vgpu_gpus.inventory import WHOLE_CORES_PERCENT
from vgpu_gpus.use import GpuSample
from vgpu_monitor.policy.facts import Facts, GpuFacts
from vgpu_monitor.policy.holdings import plugin_uuids
from vgpu_state.claims import ClaimRecord, PreparedGpu, PreparedMig, PreparedResult, PreparedVgpu
from vgpu_state.ids import GpuUuid
from vgpu_state.usage import PhysicalGpuUsage

_Size = tuple[int, int]  # bytes of memory, and percent of compute


def with_lost(now: GpuFacts | None, before: GpuFacts) -> GpuFacts:
    """Returns the current GPUs, plus those of `before` that no longer respond, of which only the name and size are known.

    An unresponsive GPU whose number now belongs to another GPU is omitted, because it was replaced.
    """
    answering = () if now is None else now.gpus
    taken = {gpu.use.uuid for gpu in answering} | {gpu.use.number for gpu in answering}
    unresponsive = [_without_readings(gpu) for gpu in before.gpus if not taken & {gpu.use.uuid, gpu.use.number}]
    return GpuFacts(
        gpus=tuple(sorted((*answering, *unresponsive), key=lambda gpu: gpu.use.index)),
        container_by_pid={} if now is None else now.container_by_pid,
    )


def gpu_usage(facts: Facts) -> tuple[PhysicalGpuUsage, ...]:
    return tuple(_gpu_in_use(gpu, facts) for gpu in facts.gpus.gpus)


def idle_gpus(facts: Facts) -> set[str]:
    """Returns the GPUs without MIG devices that no pod holds or uses. Empty while the allocations are unknown."""
    if facts.claims is None or facts.listed is None:
        return set()
    held: set[str] = {result.gpu_uuid for claim in facts.claims for result in claim.record.results}
    held.update(*map(plugin_uuids, facts.listed))
    in_pods = facts.gpus.container_by_pid.keys()
    unused = (gpu for gpu in facts.gpus.gpus if in_pods.isdisjoint(process.pid for process in gpu.processes or ()))
    return {gpu.use.uuid for gpu in unused if not gpu.migs} - held


def _without_readings(gpu: GpuSample) -> GpuSample:
    use = gpu.use
    named = PhysicalGpuUsage(index=use.index, number=use.number, uuid=use.uuid, model=use.model, memory_bytes=use.memory_bytes)
    return replace(gpu, use=named, processes=None, departed=(), migs=tuple(replace(mig, processes=None) for mig in gpu.migs))


def _gpu_in_use(gpu: GpuSample, facts: Facts) -> PhysicalGpuUsage:
    use = replace(
        gpu.use,
        faults=_faults(gpu.use, facts.health),
        mig_devices=len(gpu.migs),
        mig_memory_bytes=sum(mig.memory_bytes for mig in gpu.migs),
        advertised_devices=_advertised(gpu, facts),
    )
    if facts.claims is None or facts.listed is None:
        return use
    allocated = [_size(result, gpu) for result in _results(gpu.use, (claim.record for claim in facts.claims))]
    allocated += [size for uuid in set().union(*map(plugin_uuids, facts.listed)) if (size := _sizes(gpu).get(uuid)) is not None]
    return replace(
        use,
        memory_given_bytes=None if None in allocated else sum(memory for memory, _ in filter(None, allocated)),
        compute_given_percent=None if None in allocated else sum(cores for _, cores in filter(None, allocated)),
    )


def _advertised(gpu: GpuSample, facts: Facts) -> int | None:
    """Returns how many devices the device plugins advertise for the GPU.

    Returns None if any id cannot be attributed to a GPU: NVML can hide MIG devices, and other plugins do not use UUIDs.
    """
    if facts.advertised is None or facts.advertised.keys() - {uuid for node_gpu in facts.gpus.gpus for uuid in _sizes(node_gpu)}:
        return None
    return sum(facts.advertised.get(uuid, 0) for uuid in _sizes(gpu))


def _faults(gpu: PhysicalGpuUsage, health: NodeHealth | None) -> tuple[str, ...]:
    """Returns why the GPU is unhealthy, which matches its taints. Empty if it is not."""
    device = None if health is None else health.gpus.get(GpuUuid(gpu.uuid))
    return (device.message,) if device is not None and device.condition is Condition.UNHEALTHY else ()


def _results(gpu: PhysicalGpuUsage, records: Iterable[ClaimRecord]) -> list[PreparedResult]:
    return [result for record in records for result in record.results if result.gpu_uuid == gpu.uuid and result.occupies]


def _size(result: PreparedResult, gpu: GpuSample) -> _Size | None:
    """Returns the part of the GPU that this result allocates, or None for a MIG device that NVML hides."""
    match result:
        case PreparedVgpu(consumed=consumed):
            return consumed.memory_bytes, consumed.cores_percent
        case PreparedGpu():
            return _sizes(gpu)[gpu.use.uuid]
        case PreparedMig(mig_uuid=uuid):
            return _sizes(gpu).get(uuid) if uuid else (0, 0)  # Prepare has not created the instance yet


def _sizes(gpu: GpuSample) -> dict[str, _Size]:
    """The size of the GPU and of each of its MIG devices."""
    migs = {mig.uuid: (mig.memory_bytes, mig.cores_percent) for mig in gpu.migs}
    return {gpu.use.uuid: (gpu.use.memory_bytes, WHOLE_CORES_PERCENT), **migs}
