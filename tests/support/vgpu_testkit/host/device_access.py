"""Finds out what the device cgroup of a container allows, on a machine without a GPU driver."""

from vgpu_simulator.containerd.cri import Cri

ALLOWED = "No such device or address"  # ENXIO: the kernel got as far as looking for the driver
DENIED = "Operation not permitted"  # EPERM


async def open_error(cri: Cri, container_id: str, path: str) -> str:
    """The error with which a busybox container fails to open a device node for reading and writing."""
    seen = await cri.exec(container_id, "/bin/sh", "-c", 'test -c "$0" && exec 3<>"$0"', path)
    return seen.stderr.strip().rpartition(": ")[2]
