"""Reads and writes the files of the cgroup controller dmem, which limits device memory. Knows no pods or claims.

Each file has one line per region: its name and a number of bytes. NVIDIA's driver R615 registers one region per GPU.

Source: Linux, kernel/cgroup/dmem.c; NVIDIA's open kernel modules 615, memacct.c.
"""

from __future__ import annotations

import os
import re
from pathlib import Path

CONTROLLER = "dmem"
_ADDRESS = re.compile(r"([0-9a-f]+):([0-9a-f]+):([0-9a-f]+)\.([0-9a-f]+)", re.ASCII | re.IGNORECASE)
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


def find_region(regions: dict[str, int] | dict[str, int | None], pci_bus_id: str | None) -> str | None:
    """The region of the NVIDIA GPU at this PCI address. Case and leading zeros do not matter."""
    if (wanted := _address(pci_bus_id or "")) is None:
        return None
    ours = (name for name in regions if name.startswith("nvidia/") and name.endswith("/vidmem"))
    return next((name for name in ours if _address(name.split("/")[1]) == wanted), None)


def ensure_limit(cgroup: Path, region: str, limit_bytes: int) -> int | None:
    """Sets the cgroup's limit, and returns the one that the kernel reports afterwards. None is no limit.

    The kernel ignores a limit below the usage without an error. The limit is then lowered to the usage, so it cannot grow.

    Raises:
        OSError: the cgroup is gone or read-only, dmem is not enabled for it, or the region is not registered.
    """
    found = read_limits(cgroup).get(region)
    for _ in range(_ATTEMPTS):
        if found == limit_bytes:
            break
        wanted = max(limit_bytes, read_usage(cgroup).get(region, 0))
        _write(cgroup / "dmem.max", f"{region} {wanted}")  # newer kernels accept only one line per write
        if (found := read_limits(cgroup).get(region)) == wanted:
            break
    return found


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
    return None if match is None else tuple(int(part, 16) for part in match.groups())


def _read(path: Path) -> dict[str, int | None]:
    try:
        lines = path.read_text().splitlines()
    except OSError:
        return {}
    return {name: int(value) if value.isdigit() else None for name, _, value in (line.partition(" ") for line in lines)}


def _write(path: Path, line: str) -> None:
    fd = os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CLOEXEC)
    try:
        os.write(fd, f"{line}\n".encode())
    finally:
        os.close(fd)
