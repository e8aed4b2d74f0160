"""Which MIG devices a GPU publishes when its instances are created on demand, in which order, and with which taints. Pure.

A placement is a profile at one start position. It is published whether or not its instance exists, so Prepare and Unprepare
change no ResourceSlice. The GPU's counters stop overlapping placements from being allocated together. The scheduler charges
nothing for an allocated device that is no longer published, so a placement that must get no new claims is tainted instead.
"""

from collections.abc import Collection, Sequence
from dataclasses import dataclass

from vgpu_dra.settings import MEDIA_SUFFIX, MigSettings, PublishSettings
from vgpu_dra.slices.policy.features import Features
from vgpu_dra.slices.policy.slice_documents import Document
from vgpu_gpus.health.taints import Taint, TaintEffect, Taints, blocking_taints, join
from vgpu_gpus.inventory import RESCHEDULE_ADVICE, Gpu, Inventory, MigDevice
from vgpu_gpus.owners import Owner
from vgpu_gpus.setup.placements import MigPlacement
from vgpu_kube.allocation import Allocation
from vgpu_kube.mig import ALL_MEDIA_SUFFIX, is_placement
from vgpu_state import driver
from vgpu_state.errors import PreconditionFailed
from vgpu_state.ids import DeviceName, shown

MIG_MANAGER_LABEL = "nvidia.com/mig.config"
# Source: mig-parted, deployments/systemd/config-default.yaml. The name of any other layout does not show what it contains.
_LAYOUTS_WITHOUT_INSTANCES = ("", "all-enabled", "all-disabled")
_RETIRED = Taint(key=driver.MIG_RETIRED_TAINT, value="", effect=TaintEffect.NO_SCHEDULE)
_BLOCKED = Taint(key=driver.MIG_BLOCKED_TAINT, value="", effect=TaintEffect.NO_SCHEDULE)
_PAGE = "docs/operate/mig.md"


@dataclass(frozen=True, slots=True, kw_only=True)
class MigEntry:
    """One device of a GPU's MIG slice: a placement, or an instance that gpu-setup did not create."""

    name: DeviceName
    shape: MigPlacement
    taints: tuple[Taint, ...]
    is_retired: bool = False

    @property
    def has_media_engines(self) -> bool:
        return self.shape.profile.endswith(MEDIA_SUFFIX)


@dataclass(frozen=True, slots=True, kw_only=True)
class DynamicMigProblem:
    """Why a node does not publish the placements that its pool requests. `reason` is the value of a metric's label."""

    reason: str
    message: str


def plan_entries(gpu: Gpu, *, settings: MigSettings, taints: Taints, used: Collection[DeviceName]) -> tuple[MigEntry, ...]:
    """The devices of the GPU's MIG slice, in the order in which the scheduler should try them. Empty if the GPU is static.

    The scheduler takes the first fit. So the smallest profile comes first, and the highest start: the large profiles can only
    start at the low memory slices.
    """
    static = {gpu.mig_device(mig): mig for mig in gpu.mig_devices if mig.owner is None}
    held = {*settings.published, *(gpu.mig_device(mig) for mig in gpu.mig_devices), *(used if settings.is_dynamic else ())}
    entries = [
        _placement_entry(gpu, placement, settings, taints)
        for placement in gpu.mig_placements
        if (name := gpu.mig_device(placement)) not in static and (settings.offers(placement.profile) or name in held)
    ]
    if entries:
        entries += [MigEntry(name=name, shape=mig, taints=_health(gpu, mig, taints)) for name, mig in static.items()]
    return tuple(sorted(entries, key=_rank))


def find_obstacle(
    inventory: Inventory, *, settings: PublishSettings, features: Features, layout: str
) -> DynamicMigProblem | None:
    """Why the node must stay static. `layout` is the value of MIG Manager's label. None also if the pool is static."""
    gpus = _mig_gpus(inventory, settings)
    if not settings.mig.is_dynamic or not (gpus or settings.mig.is_set_by_pool):
        return None
    if not (features.has_counters and features.has_taints):
        return _obstacle(
            "cluster",
            "the cluster lacks shared counters or device taints; use Kubernetes 1.36.2 or newer, with the feature gates "
            "DRAPartitionableDevices and DRADeviceTaints",
        )
    if layout not in _LAYOUTS_WITHOUT_INSTANCES:
        return _obstacle(
            "mig-manager", f"{_owned_by_manager(layout)}; drain the node, set the label to all-enabled, and uncordon it"
        )
    return None


def find_gap(inventory: Inventory, *, settings: PublishSettings) -> DynamicMigProblem | None:
    """Which requested placements a dynamic node lacks. It publishes the others."""
    gpus, mig = _mig_gpus(inventory, settings), settings.mig
    if not mig.is_dynamic or not (gpus or mig.is_set_by_pool):
        return None
    if not gpus:
        return _obstacle(
            "mig-mode", "no GPU of dra-plugin is in MIG mode; drain the node, run `nvidia-smi -mig 1`, and uncordon it"
        )
    if unknown := [gpu.uuid for gpu in gpus if not gpu.mig_placements]:
        return _obstacle(
            "gpu-setup",
            f"gpu-setup reports no placements for {', '.join(unknown)}; add components/gpu-setup "
            "(Helm: components.gpu-setup=true), or check its pod on this node",
        )
    known = dict.fromkeys(placement.profile for gpu in gpus for placement in gpu.mig_placements)
    if missing := sorted((mig.profiles or frozenset()) - known.keys()):
        return _obstacle(
            "profiles", f"migProfiles lists {', '.join(missing)}, but the GPUs of this node have only {', '.join(known)}"
        )
    return None


def check_claim(allocation: Allocation, inventory: Inventory, *, layout: str) -> None:
    """Rejects a new claim that needs a MIG instance if MIG Manager has taken over the node since the allocation.

    Raises:
        PreconditionFailed: MIG Manager owns the instances.
    """
    if layout in _LAYOUTS_WITHOUT_INSTANCES:
        return
    devices = inventory.devices()
    for result in allocation.results:
        if (device := devices.get(result.device)) and device.placement and not device.mig:
            raise PreconditionFailed(
                f"claim {allocation.claim} request {result.request}: cannot create MIG device {result.device}: "
                f"{_owned_by_manager(layout)}; {RESCHEDULE_ADVICE}"
            )


def placement_names(specs: Sequence[Document]) -> frozenset[DeviceName]:
    """The placements in these specs of ResourceSlices."""
    devices = (device for spec in specs for device in spec.get("devices") or ())
    return frozenset(device["name"] for device in devices if is_placement(device.get("attributes") or {}))


def _placement_entry(gpu: Gpu, placement: MigPlacement, settings: MigSettings, taints: Taints) -> MigEntry:
    is_retired = not settings.offers(placement.profile)
    blocked = (_BLOCKED,) if _is_blocked(gpu, placement) else ()
    all_taints = (*_health(gpu, placement, taints), *blocked, *((_RETIRED,) if is_retired else ()))
    return MigEntry(name=gpu.mig_device(placement), shape=placement, taints=all_taints, is_retired=is_retired)


def _is_blocked(gpu: Gpu, placement: MigPlacement) -> bool:
    """Returns whether an existing instance blocks the placement.

    An instance with +me.all also takes the media engines of the memory slices that are still free.

    Source: NVIDIA Multi-Instance GPU User Guide, "Supported MIG Profiles".
    """
    needs_engines = any((placement.decoders, placement.encoders, placement.jpeg_engines, placement.ofa_engines))
    lacks_engines = needs_engines and any(mig.profile.endswith(ALL_MEDIA_SUFFIX) for mig in gpu.mig_devices)
    return lacks_engines or not gpu.blocked_slices.isdisjoint(placement.slices)


def _health(gpu: Gpu, shape: MigPlacement, taints: Taints) -> tuple[Taint, ...]:
    """Returns the taints of the GPU and of the device's own instance, and the blocking taints of overlapping instances.

    An instance's errors are stored under its UUID, so they disappear with the instance.
    """
    groups = [taints.get(gpu.uuid, ())]
    for mig in gpu.mig_devices:
        if gpu.mig_device(mig) == gpu.mig_device(shape):
            groups.append(taints.get(mig.uuid, ()))
        elif not set(mig.slices).isdisjoint(shape.slices):
            groups.append(blocking_taints(taints.get(mig.uuid, ())))
    return join(*groups)


def _rank(entry: MigEntry) -> tuple[int, int, bool, bool, int]:
    """Returns the sort key. At equal size, the GPU's only media engines come last, and an existing instance first."""
    shape = entry.shape
    return shape.memory_bytes, shape.multiprocessors, entry.has_media_engines, not isinstance(shape, MigDevice), -shape.start


def _mig_gpus(inventory: Inventory, settings: PublishSettings) -> list[Gpu]:
    return [gpu for gpu in inventory.gpus if gpu.is_mig and settings.owners.owner_of(gpu) is Owner.DRA_PLUGIN]


def _owned_by_manager(layout: str) -> str:
    return f"the node label {MIG_MANAGER_LABEL} is {shown(layout)}, so MIG Manager owns the instances"


def _obstacle(reason: str, problem: str) -> DynamicMigProblem:
    return DynamicMigProblem(reason=reason, message=f"dynamic MIG is enabled, but {problem}: {_PAGE}")
