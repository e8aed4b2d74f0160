"""The values that the sources return. None stands for a source that could not be read."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from vgpu_gpus.health.values import NodeHealth
from vgpu_gpus.use import GpuSample, MigSample
from vgpu_kube.kubelet.device_lists import ContainerDevices
from vgpu_monitor.policy.driver_limits import DriverMemory
from vgpu_state.claims import Binding, ClaimRecord
from vgpu_state.files.vgpu_config import Limits
from vgpu_state.ids import RuntimeId

VirtualMemory = Mapping[tuple[RuntimeId, int], int]
"""The bytes that a container has allocated outside the GPU, by its runtime id and the GPU's NVML index."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ClaimFacts:
    """A claim, and which containers hold its partitions. `limits` has the content of their limits files by runtime id."""

    record: ClaimRecord
    bindings: tuple[Binding, ...]
    limits: Mapping[RuntimeId, Limits] = field(default_factory=dict)


@dataclass(frozen=True, slots=True, kw_only=True)
class GpuFacts:
    """The GPUs now, and the container of each process on them. Processes in no container of a pod are left out."""

    gpus: tuple[GpuSample, ...]
    container_by_pid: Mapping[int, RuntimeId] = field(default_factory=dict)

    def mig(self, uuid: str) -> tuple[GpuSample, MigSample] | None:
        """A MIG device and its GPU. None if there is no such device, or if NVML hides it."""
        return next(((gpu, mig) for gpu in self.gpus for mig in gpu.migs if mig.uuid == uuid), None)


@dataclass(frozen=True, slots=True, kw_only=True)
class NamedContainer:
    """A container with its names. `attempt` counts how often kubelet has started it before in this pod."""

    namespace: str
    pod: str
    pod_uid: str
    container: str
    attempt: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Facts:
    """A snapshot of all sources. `listed` has the containers' devices according to kubelet."""

    gpus: GpuFacts
    claims: tuple[ClaimFacts, ...] | None
    health: NodeHealth | None
    listed: tuple[ContainerDevices, ...] | None
    names: Mapping[RuntimeId, NamedContainer] | None
    virtual_memory: VirtualMemory | None
    advertised: Mapping[str, int] | None  # how many ids device plugins advertise, by UUID
    driver_memory: DriverMemory | None
