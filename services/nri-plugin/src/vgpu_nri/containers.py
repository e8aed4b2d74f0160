"""The values of this service: a container as the runtime describes it, and what dra-plugin wants to change in it."""

from dataclasses import dataclass, field
from enum import Enum, StrEnum

from vgpu_state.container_abi import Mount


class ContainerState(Enum):
    """The state of a container, with the numbers of NRI."""

    UNKNOWN = 0  # during CreateContainer, when the runtime has not stored the container yet
    CREATED = 1
    PAUSED = 2
    RUNNING = 3
    STOPPED = 4


class Stage(StrEnum):
    """How far a container's termination has progressed: it is stopped, or removed. A removed container is also stopped."""

    STOPPED = "stopped"
    REMOVED = "removed"


@dataclass(frozen=True, slots=True, kw_only=True)
class Pod:
    uid: str = ""
    namespace: str = ""
    name: str = ""
    runtime_handler: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Device:
    """A device node of the container. `type` is "c", "b" or "p"."""

    path: str
    type: str
    major: int
    minor: int


@dataclass(frozen=True, slots=True, kw_only=True)
class DeviceRule:
    """A rule of the device cgroup. A number is None when the rule is for all numbers."""

    is_allowed: bool
    type: str
    major: int | None
    minor: int | None


@dataclass(frozen=True, slots=True, kw_only=True)
class VgpuContainer:
    """A container whose env has at least one grant. Its fields are not validated here: dra-plugin does that.

    `grants` are the env entries as (key, value). The values are secret, so they are left out of the repr.
    """

    runtime_id: str
    name: str
    pod: Pod
    grants: tuple[tuple[str, str], ...] = field(repr=False)
    mounts: tuple[Mount, ...] = ()
    devices: tuple[Device, ...] = ()
    device_rules: tuple[DeviceRule, ...] = ()
    cgroup_path: str = ""
    pid: int = 0
    state: ContainerState = ContainerState.UNKNOWN


@dataclass(frozen=True, slots=True, kw_only=True)
class UnclaimedGpus:
    """A container without a claim, to which NVIDIA's runtime would give `devices`. A device plugin may have allocated them.

    `is_too_late` means that the container has been created with them. `only_monitors` means that it needs only NVML.
    """

    runtime_id: str
    pod: Pod
    container: str
    devices: str
    only_monitors: bool = False
    is_too_late: bool = False

    @property
    def has_nvidia_runtime(self) -> bool:
        """Whether the pod has chosen NVIDIA's runtime. Other pods get GPUs only where that is the default."""
        return "nvidia" in self.pod.runtime_handler


@dataclass(frozen=True, slots=True, kw_only=True)
class ContainerListPart:
    """One part of the runtime's list of pods and containers. `unclaimed` has only running containers."""

    vgpus: tuple[VgpuContainer, ...]
    unclaimed: tuple[UnclaimedGpus, ...]
    pod_uids: frozenset[str]
    has_more: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class HookTarget:
    """The container that an NRI call is about.

    * `vgpu` describes it if it has a share: its environment has a grant. It is None if the runtime sent no environment.
    * `with_gpus` describes it if it is being created with whole GPUs or MIG devices: NVIDIA's device nodes, but no grant.
    * `unclaimed` describes it if it has neither, and its environment names GPUs.
    * `limit_env` has the environment variables on which a share's limits or the library's workarounds depend.
    """

    runtime_id: str
    vgpu: VgpuContainer | None
    limit_env: tuple[tuple[str, str], ...] = ()
    with_gpus: VgpuContainer | None = None
    unclaimed: UnclaimedGpus | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Adjustment:
    """The partition of a container, and the mounts and env that the runtime must add for it.

    `start_hook` is the path in the container of an OCI startContainer hook, or empty.
    """

    mounts: tuple[Mount, ...]
    env: tuple[tuple[str, str], ...]
    claim_uid: str
    partition: str
    start_hook: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class SynchronizeReport:
    """The differences that dra-plugin found between the live containers and its bindings, as runtime ids.

    `unbound` containers run without a binding. The limits file of `drifted` ones differs from their grants. `released` ones had a
    binding, and are no longer running.
    """

    unbound: tuple[str, ...]
    drifted: tuple[str, ...]
    released: tuple[str, ...]
