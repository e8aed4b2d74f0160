"""The operator's settings for this node, as immutable values."""

from dataclasses import dataclass, field
from pathlib import PurePath

from vgpu_gpus.driver.catalog import CUDA_ONLY, Capabilities
from vgpu_gpus.inventory import Gpu
from vgpu_gpus.owners import Owners
from vgpu_kube.pods.container_rules import ContainerRules
from vgpu_state.claims import ComputePolicy, DeviceKind
from vgpu_state.container_abi import CompatibilityMode, Library
from vgpu_state.errors import MalformedInput
from vgpu_state.ids import DeviceName, GpuUuid, shown
from vgpu_state.layout import Layout
from vgpu_state.units import MIB

_WHOLE_PERCENT = 100
_MAX_RATIO_PERCENT = 1000
MEDIA_SUFFIX = "+me"  # of a MIG profile with the media engines that a GPU has only once

DEFAULT_POLICIES = (ComputePolicy.FIXED, ComputePolicy.BALANCE)  # not NONE: any user could lift the limit of their own claims


@dataclass(frozen=True, slots=True, kw_only=True)
class Ratios:
    """How much of a GPU all its shares may have together, in percent of the GPU. Above 100 the GPU is oversubscribed.

    `pinned` has the GPUs that keep an earlier memory ratio until their shares are unprepared.
    """

    cores_percent: int = 100
    memory_percent: int = 100
    pinned: tuple[tuple[GpuUuid, int], ...] = ()

    def on(self, gpu: GpuUuid) -> Ratios:
        """The ratios by which the shares of this GPU are prepared and limited."""
        return Ratios(cores_percent=self.cores_percent, memory_percent=dict(self.pinned).get(gpu, self.memory_percent))

    def published_bytes(self, gpu: Gpu) -> int:
        """The capacity for the scheduler. On a pinned GPU, new shares must fit under both the earlier and the new ratio."""
        return min(ratios.memory_bytes(gpu.allocatable_bytes) for ratios in (self, self.on(gpu.uuid)))

    @property
    def is_memory_oversubscribed(self) -> bool:
        return self.memory_percent > _WHOLE_PERCENT

    @property
    def share_cores_percent(self) -> int:
        """The most compute that one share can have: never more than the whole GPU, even where it is oversubscribed."""
        return min(self.cores_percent, _WHOLE_PERCENT)

    def memory_bytes(self, gpu_memory_bytes: int) -> int:
        """Returns the memory that all shares of a GPU may have together, rounded down to MiB as in the ResourceSlice."""
        return gpu_memory_bytes * self.memory_percent // _WHOLE_PERCENT // MIB * MIB


@dataclass(frozen=True, slots=True, kw_only=True)
class MigSettings:
    """Whether MIG instances are created on demand, and of which `profiles`. None means every profile without a suffix.

    Without `is_set_by_pool`, `is_dynamic` is the feature gate DynamicMIG, which also applies to nodes that do not use MIG.
    `published` are the placements that claims may hold, whether or not new claims can still get them.
    """

    is_dynamic: bool = False
    is_set_by_pool: bool = False
    profiles: frozenset[str] | None = None
    published: frozenset[DeviceName] = frozenset()

    def offers(self, profile: str) -> bool:
        return self.is_dynamic and (profile.endswith("gb") if self.profiles is None else profile in self.profiles)


@dataclass(frozen=True, slots=True, kw_only=True)
class PublishSettings:
    """The forms in which a GPU is published to the scheduler: as shares, as a whole GPU, or both.

    A scheduler without shared counters cannot see that the two forms exclude each other, so it gets only `kind_without_counters`.
    Without `has_shares`, only whole GPUs are published. `keeps_limits` is whether the node can currently enforce limits; if not,
    shares are published with a taint. With `needs_nri`, claims with shares are never prepared without NRI.

    `kind` restricts the node to one form, without counters. Claims may still hold the other form: of any GPU while
    `is_switching`, and afterwards the devices in `allocated`.

    `has_driver_limits` is the feature gate DriverMemoryLimits. With `is_memory_only`, shares have no enforcement library.
    """

    owners: Owners = field(default_factory=Owners)
    ratios: Ratios = Ratios()
    kind_without_counters: DeviceKind = DeviceKind.VGPU
    has_shares: bool = True
    keeps_limits: bool = True
    needs_nri: bool = True
    is_resizable: bool = True
    has_hotplug: bool = False
    kind: DeviceKind | None = None
    is_switching: bool = False
    allocated: frozenset[DeviceName] = frozenset()
    has_driver_limits: bool = False
    is_memory_only: bool = False
    mig: MigSettings = MigSettings()
    has_admin_device: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeSettings(ContainerRules):
    """What claims and containers may have on this node.

    Without `has_shares`, no claim gets a new share. `compute_policies` and `compatibility` apply only to new claims: a prepared
    claim keeps those of its record. With `shares_loads`, the monitor writes per-process GPU utilization for all containers to
    read. With `throttles_without_cores`, the new claim of a container that sets no cores keeps the policy `balance`.
    With `lends_memory`, a container may borrow up to its maximum.
    """

    host: Layout
    library: Library = Library.BUILTIN  # of new containers; `share_edits.library_of` finds that of an existing one
    ratios: Ratios = Ratios()
    has_shares: bool = True
    shares_loads: bool = False
    compute_policies: tuple[ComputePolicy, ...] = DEFAULT_POLICIES
    compatibility: CompatibilityMode = CompatibilityMode.CLIENT
    share_capabilities: Capabilities = CUDA_ONLY
    hotplug: Owners | None = None  # the owners of the GPUs; None if hotplug is disabled
    is_memory_only: bool = False  # as in PublishSettings; each claim's own class decides how it is prepared
    host_mps_root: PurePath | None = None  # None on a node without components/mps
    owners: Owners = field(default_factory=Owners)
    has_dynamic_mig: bool = False  # whether Prepare creates MIG instances for new claims
    throttles_without_cores: bool = False
    lends_memory: bool = False


def describe_shares_fault(reason: str | None) -> str | None:
    """Returns the message for a node that publishes no shares because of `reason`. None without a reason."""
    return f"GPU shares are unavailable: {reason}" if reason else None


def parse_ratio(text: str) -> int:
    """Parses the percentage of --device-cores-ratio or --device-memory-ratio.

    Raises:
        MalformedInput: it is not an integer from 1 to 1000. A larger value most likely has an extra zero.
    """
    if not text.isascii() or not text.isdigit() or len(text) > 4 or not 1 <= int(text) <= _MAX_RATIO_PERCENT:
        raise MalformedInput(f"{shown(text)}; expected an integer percentage from 1 to {_MAX_RATIO_PERCENT}")
    return int(text)


def parse_compute_policies(text: str) -> tuple[ComputePolicy, ...]:
    """The policies that --compute-policies allows.

    Raises:
        MalformedInput: an entry is not a policy, or `fixed` is missing, which is the default for claims without the annotation.
    """
    words = text.split(",")
    if ComputePolicy.FIXED not in words or not set(words) <= set(ComputePolicy):
        raise MalformedInput(
            f"--compute-policies is {shown(text)}; expected fixed, and optionally balance or none, separated by commas"
        )
    return tuple(policy for policy in ComputePolicy if policy in words)
