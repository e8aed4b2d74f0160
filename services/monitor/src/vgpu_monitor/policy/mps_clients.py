"""The utilization of MPS clients, whose work NVML attributes to the MPS server.

They are recognized by their GPU's compute mode, EXCLUSIVE_PROCESS. That covers the daemons of claims, of device-plugin and of
NVIDIA's device plugin. Source: NVIDIA's Multi-Process Service guide, "Limitations".
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace

from vgpu_gpus.inventory import WHOLE_CORES_PERCENT
from vgpu_gpus.use import GpuSample
from vgpu_monitor.policy.facts import GpuFacts
from vgpu_state.usage import ContainerUsage, DeviceUsage


def with_mps_utilization(containers: Sequence[ContainerUsage], gpus: GpuFacts) -> Iterator[ContainerUsage]:
    """Gives each MPS client the GPU's utilization if no other container holds that GPU, and an unknown one otherwise."""
    holders = Counter(part.gpu_uuid for container in containers for part in container.parts if not part.has_admin_access)
    exclusive = {gpu.use.uuid: gpu for gpu in gpus.gpus if gpu.is_exclusive}
    for container in containers:
        parts = (_corrected(part, exclusive.get(part.gpu_uuid), holders[part.gpu_uuid]) for part in container.parts)
        yield replace(container, parts=tuple(parts))


def _corrected(part: DeviceUsage, exclusive: GpuSample | None, holders: int) -> DeviceUsage:
    # A process that has samples of its own is not a client.
    if exclusive is None or not part.processes or part.compute_used_percent != 0:
        return part
    is_alone = holders == 1 and not part.has_admin_access
    return replace(part, compute_used_percent=_gpu_percent(exclusive) if is_alone else None)


def _gpu_percent(gpu: GpuSample) -> int | None:
    """Returns the GPU's utilization. NVML's value covers at most a second, so the server's samples add earlier bursts."""
    return min(max(gpu.sampled_percent, gpu.use.compute_used_percent or 0), WHOLE_CORES_PERCENT) or gpu.use.compute_used_percent
