"""The MIG instances of one GPU, read again only when the driver's directories have changed.

A walk over the instances takes about ten NVML calls for each, and seconds on a busy GPU. The driver creates a directory below
/proc/driver/nvidia/capabilities for each instance, whichever process creates it.
Source: open-gpu-kernel-modules, kernel-open/nvidia/nv-caps.c.
"""

import stat
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple

from vgpu_gpus.nvml import mig
from vgpu_gpus.setup import instances
from vgpu_gpus.setup.instances import GpuInstance, Profiles
from vgpu_gpus.setup.placements import MigPlacement


@dataclass(frozen=True, slots=True, kw_only=True)
class MigLayout:
    placements: tuple[MigPlacement, ...]
    instances: tuple[GpuInstance, ...]
    migs: mig.MigListing


class _Directory(NamedTuple):
    """Identifies an instance's directory. A recreated one may have the same name and inode, but has a later `ctime_ns`."""

    path: Path
    inode: int
    ctime_ns: int
    is_marked: bool


class LayoutReader:
    """Reads and caches a GPU's layout, for one load of the driver.

    It keeps no handle, so it outlives a session. The caller holds the GPU's lock.

    `needs_new_session`: the session has opened instances that an administrator may want to destroy, which open handles can
    prevent, or it lists other instances than the driver has. Source: NVIDIA/DCGM issue 276; NVIDIA/libcudacxx issue 224.
    """

    def __init__(self) -> None:
        self.needs_new_session = False
        self._profiles: Profiles | None = None
        self._walked: frozenset[_Directory] | None = None
        self._opened: set[int] = set()  # the IDs of the instances in the last walk
        self._layout: MigLayout | None = None

    def read(self, gpu: Any, capabilities: Path, *, gpu_memory_bytes: int) -> MigLayout:  # Any: pynvml's opaque pointer
        """The layout now. `capabilities` is the GPU's directory.

        Raises:
            NVMLError: a call failed.
        """
        directories = _read_directories(capabilities)
        if self._layout is not None and directories == self._walked:
            return self._layout
        self._layout = None
        if self._profiles is None or not self._profiles.placements:
            self._profiles = instances.read_profiles(gpu, gpu_memory_bytes=gpu_memory_bytes)
        layout = MigLayout(
            placements=self._profiles.placements,
            instances=instances.read_instances(gpu, self._profiles),
            migs=mig.list_mig_devices(gpu, kinds=self._profiles.kinds, gpu_memory_bytes=gpu_memory_bytes, instances=capabilities),
        )
        is_complete = bool(layout.placements) and {directory.path for directory in directories} == _expected(layout, capabilities)
        opened = {instance.id for instance in layout.instances}
        # NVML may list an instance only in a later walk than the first that saw its directory.
        if opened and (directories != self._walked or opened != self._opened):
            has_others = self._walked is None or any(
                directory.path.parent == capabilities and not directory.is_marked for directory in directories
            )
            self.needs_new_session |= has_others or not is_complete
        self._walked, self._opened, self._layout = directories, opened, layout if is_complete else None
        return layout

    def forget(self) -> None:
        """Makes the next `read` walk the instances."""
        self._layout = None


def _read_directories(capabilities: Path) -> frozenset[_Directory]:
    """Returns the GPU's own directory and those of its instances. Empty, which matches no layout, if they cannot be read."""
    try:
        paths = [capabilities, *capabilities.glob("gi[0-9]*"), *capabilities.glob("gi[0-9]*/ci[0-9]*")]
        statuses = {path: path.stat() for path in paths}
    except OSError:
        return frozenset()
    return frozenset(
        _Directory(path, status.st_ino, status.st_ctime_ns, bool(status.st_mode & stat.S_ISVTX))
        for path, status in statuses.items()
    )


def _expected(layout: MigLayout, capabilities: Path) -> set[Path]:
    return {
        capabilities,
        *(capabilities / f"gi{instance.id}" for instance in layout.instances),
        *(capabilities / f"gi{device.gpu_instance}/ci{device.compute_instance}" for device in layout.migs.cores_percent),
    }
