"""Finds out on which GPUs the driver can enforce memory limits, and what a node lacks for that."""

import os
from dataclasses import replace
from pathlib import Path

from vgpu_daemon.kernel import dmem
from vgpu_daemon.kernel.procfs import has_only_cgroup_v2
from vgpu_gpus.inventory import Gpu, Inventory
from vgpu_gpus.readings import GpuSnapshot
from vgpu_state.errors import NotReady, PreconditionFailed

PAGE = "docs/operate/driver-memory-limits.md"
_FIRST_DRIVER = 615
# What a node needs, by the label of the metric.
_REQUIREMENTS = {
    "cgroup_v2": "cgroup v2",
    "dmem_controller": "the cgroup controller dmem",
    "driver_615": f"NVIDIA driver {_FIRST_DRIVER} or newer",
    "gpu_region": "a GPU in dmem.capacity",
    "feature_gate": "the feature gate DriverMemoryLimits",
    "writable_cgroup": "a writable cgroup mount",
}


class DriverSupport:
    """Checks the node's support for dmem limits, reading the root cgroup at each call. `is_enabled` is the feature gate."""

    def __init__(self, cgroup_root: Path, *, is_enabled: bool) -> None:
        self.root = cgroup_root
        self.is_enabled = is_enabled

    def mark(self, snapshot: GpuSnapshot) -> GpuSnapshot:
        """Returns the GPU snapshot with `Inventory.driver_limited` set."""
        if not self.is_enabled or any(self.missing(snapshot.inventory).values()):
            return snapshot
        limited = frozenset(gpu.uuid for gpu in self._with_region(snapshot.inventory))
        return replace(snapshot, inventory=replace(snapshot.inventory, driver_limited=limited))

    def missing(self, inventory: Inventory) -> dict[str, bool]:
        """For each requirement, whether the node lacks it."""
        has_v2, major = has_only_cgroup_v2(self.root), inventory.driver_version.partition(".")[0]
        return {
            "cgroup_v2": not has_v2,
            "dmem_controller": not (self.root / "dmem.capacity").exists(),
            "driver_615": not (major.isdigit() and int(major) >= _FIRST_DRIVER),
            "gpu_region": not self._with_region(inventory),
            "feature_gate": not self.is_enabled,
            "writable_cgroup": not os.access(self.root / "cgroup.subtree_control" if has_v2 else self.root, os.W_OK),
        }

    def region_of(self, gpu: Gpu) -> str:
        """The GPU's name in the dmem files.

        Raises:
            NotReady: it has none now, as during a reset.
        """
        region = dmem.find_region(dmem.read_regions(self.root), gpu.traits.pci_bus_id)
        if region is None:
            raise NotReady(
                f"the driver cannot limit the memory of GPU {gpu.uuid}: it is not in {self.root}/dmem.capacity; if the GPU is "
                f"not being reset, restart dra-plugin and recreate the GPU's pods ({PAGE})"
            )
        return region

    def check_regions(self, inventory: Inventory) -> None:
        """Checks that the driver can still limit each reachable GPU that it could limit before.

        Raises:
            PreconditionFailed: it cannot.
        """
        try:
            for gpu in inventory.gpus:
                if gpu.uuid in inventory.driver_limited - inventory.lost and not gpu.is_mig:
                    self.region_of(gpu)
        except NotReady as exc:
            raise PreconditionFailed(str(exc)) from exc

    def check_memory_only(self, inventory: Inventory) -> None:
        """Checks that the driver limits a GPU of this node.

        Raises:
            PreconditionFailed: it limits none. The message says what the node lacks.
        """
        if lacking := [_REQUIREMENTS[name] for name, is_missing in self.missing(inventory).items() if is_missing]:
            raise PreconditionFailed(
                f"this node's pool has memoryOnlyShares, but the node lacks {', '.join(lacking)}; move it to another pool, or "
                f"see {PAGE}"
            )

    def _with_region(self, inventory: Inventory) -> list[Gpu]:
        regions = dmem.read_regions(self.root)
        return [gpu for gpu in inventory.gpus if not gpu.is_mig and dmem.find_region(regions, gpu.traits.pci_bus_id)]
