"""The MIG instances of one GPU, read again only when the driver's directories have changed.

A walk over the instances takes about ten NVML calls for each, and seconds on a busy GPU. The driver creates a directory below
/proc/driver/nvidia/capabilities for each instance, whoever creates it.
Source: open-gpu-kernel-modules, kernel-open/nvidia/nv-caps.c.
"""

from __future__ import annotations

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
    """A successor has the same name and may have the same inode number, but has a later `ctime_ns`."""

    path: Path
    inode: int
    ctime_ns: int
    is_marked: bool


class LayoutReader:
    """For one load of the driver. It keeps no handle, so it outlives a session. The caller holds the GPU's lock.

    `needs_new_session`: the session has opened instances that an administrator may want to destroy, which open handles can
    prevent, or it lists other instances than the driver has. Source: NVIDIA/DCGM issue 276; NVIDIA/libcudacxx issue 224.
    """

    def __init__(self) -> None:
        self.needs_new_session = False
        self._profiles: Profiles | None = None
        self._walked: frozenset[_Directory] | None = None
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
        is_complete = bool(layout.placements) and {one.path for one in directories} == _expected(layout, capabilities)
        if layout.instances and directories != self._walked:
            has_others = self._walked is None or any(one.path.parent == capabilities and not one.is_marked for one in directories)
            self.needs_new_session |= has_others or not is_complete
        self._walked, self._layout = directories, layout if is_complete else None
        return layout

    def forget(self) -> None:
        """Makes the next `read` walk the instances."""
        self._layout = None


def _read_directories(capabilities: Path) -> frozenset[_Directory]:
    """Empty if they cannot be read. The GPU's own directory is among them, so that no layout matches then."""
    try:
        paths = [capabilities, *capabilities.glob("gi[0-9]*"), *capabilities.glob("gi[0-9]*/ci[0-9]*")]
        found = {path: path.stat() for path in paths}
    except OSError:
        return frozenset()
    return frozenset(
        _Directory(path, one.st_ino, one.st_ctime_ns, bool(one.st_mode & stat.S_ISVTX)) for path, one in found.items()
    )


def _expected(layout: MigLayout, capabilities: Path) -> set[Path]:
    return {
        capabilities,
        *(capabilities / f"gi{one.id}" for one in layout.instances),
        *(capabilities / f"gi{one.gpu_instance}/ci{one.compute_instance}" for one in layout.migs.cores_percent),
    }
