"""Reads and writes the files of the cgroup controller dmem, which limits device memory. Knows no pods or claims.

Each file has one line per region: its name and a number of bytes. NVIDIA's driver R615 registers one region per GPU.

Source: Linux, kernel/cgroup/dmem.c; NVIDIA's open kernel modules 615, memacct.c.
"""

import os
import re
from collections.abc import Iterable
from pathlib import Path

CONTROLLER = "dmem"
_ADDRESS = re.compile(r"([0-9a-f]+):([0-9a-f]+):([0-9a-f]+)(?:\.([0-9a-f]+))?", re.ASCII | re.IGNORECASE)
_ATTEMPTS = 8  # usage can change between a read and a write


def read_regions(root: Path) -> dict[str, int]:
    """The size of each region, from the root cgroup. Empty if the kernel has no dmem controller."""
    return {name: size for name, size in _read(root / "dmem.capacity").items() if size is not None}


def read_limits(cgroup: Path) -> dict[str, int | None]:
    """The cgroup's own limit in each region. None is no limit. Empty if the cgroup is gone, or dmem is not enabled for it."""
    return _read(cgroup / "dmem.max")


def read_usage(cgroup: Path) -> dict[str, int]:
    """The bytes that the cgroup and those below it use in each region. Empty as for `read_limits`."""
    return {name: used for name, used in _read(cgroup / "dmem.current").items() if used is not None}


def find_region(regions: Iterable[str], pci_bus_id: str | None) -> str | None:
    """The region of the NVIDIA GPU at this PCI address. Case, leading zeros and an omitted function 0 do not matter."""
    if (wanted := _address(pci_bus_id or "")) is None:
        return None
    ours = (name for name in regions if name.startswith("nvidia/") and name.endswith("/vidmem"))
    return next((name for name in ours if _address(name.split("/")[1]) == wanted), None)


def ensure_limit(cgroup: Path, region: str, limit_bytes: int) -> bool:
    """Sets the cgroup's limit and reads it back. Returns whether the usage can no longer grow above it.

    Up to Linux 7.2, a limit below the usage is ignored without an error. The limit is then lowered to the usage instead, and a
    later call lowers it further.

    Raises:
        OSError: the cgroup is gone or read-only, dmem is not enabled for it, or the region is not registered.
    """
    wanted = limit_bytes
    for _ in range(_ATTEMPTS):
        if read_limits(cgroup).get(region) == wanted:
            return True
        _write(cgroup / "dmem.max", f"{region} {wanted}")  # since Linux 7.3, a write can have only one line
        if read_limits(cgroup).get(region) == wanted:
            return True
        wanted = max(limit_bytes, read_usage(cgroup).get(region, 0))
    return False


def ensure_enabled(cgroup: Path) -> None:
    """Enables dmem for the children of the cgroup.

    Raises:
        OSError: the cgroup is gone or read-only, has processes of its own, or does not have the controller itself.
    """
    control = cgroup / "cgroup.subtree_control"
    if CONTROLLER not in control.read_text().split():
        _write(control, f"+{CONTROLLER}")


def _address(text: str) -> tuple[int, ...] | None:
    match = _ADDRESS.fullmatch(text)
    return None if match is None else tuple(int(part, 16) for part in match.groups("0"))


def _read(path: Path) -> dict[str, int | None]:
    try:
        lines = path.read_text().splitlines()
    except OSError:
        return {}
    return {name: int(value) if value.isdigit() else None for name, _, value in (line.partition(" ") for line in lines)}


def _write(path: Path, line: str) -> None:
    fd = os.open(path, os.O_WRONLY | os.O_APPEND | os.O_NONBLOCK | os.O_CLOEXEC)  # a blocking write may wait for reclaim
    try:
        os.write(fd, f"{line}\n".encode())
    finally:
        os.close(fd)
