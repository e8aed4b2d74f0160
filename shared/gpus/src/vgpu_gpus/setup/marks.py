"""The mark that distinguishes gpu-setup's GPU instances from all others.

An instance that an administrator creates at the same placement has the same ID and UUID, so these prove nothing. The mark is the
sticky bit of the instance's directory below /proc/driver/nvidia/capabilities, where that bit has no effect. The kernel keeps the
mode as long as the directory exists, and the driver creates a new directory for each instance.
Source: Linux, fs/proc/generic.c, proc_notify_change; open-gpu-kernel-modules, kernel-open/nvidia/nv-caps.c.
"""

import stat
from pathlib import Path

from vgpu_state.errors import NotReady

_ADVICE = "gpu-setup must run in a privileged container, with the kernel's /proc writable at --proc-root"


def mark(instances: Path, instance_id: int) -> None:
    """Marks the GPU instance. `instances` is the GPU's directory.

    Raises:
        NotReady: the mode cannot be changed.
    """
    directory = instances / f"gi{instance_id}"
    try:
        directory.chmod(stat.S_IMODE(directory.stat().st_mode) | stat.S_ISVTX)
    except OSError as exc:
        raise NotReady(f"cannot change the mode of {directory}: {exc.strerror}; {_ADVICE}") from exc


def read_marks(instances: Path) -> dict[int, bool]:
    """Whether each GPU instance that the kernel driver has is marked, by ID.

    Raises:
        NotReady: the directory cannot be read.
    """
    try:
        return {
            int(directory.name[2:]): bool(directory.stat().st_mode & stat.S_ISVTX) for directory in instances.glob("gi[0-9]*")
        }
    except OSError as exc:
        raise NotReady(f"cannot read {instances}: {exc.strerror}") from exc


def has_marks(instances: Path) -> bool:
    """Whether gpu-setup may have an instance on the GPU. True also if an instance disappears while the directory is read."""
    try:
        return any(read_marks(instances).values())
    except NotReady:
        return True
