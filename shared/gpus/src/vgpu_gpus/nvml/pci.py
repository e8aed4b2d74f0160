"""Reads the GPUs' PCI attributes and the driver's state from sysfs. Source: Documentation/ABI/testing/sysfs-bus-pci."""

import glob
import re
from pathlib import Path

_NVML_FORM = re.compile(r"0000([0-9A-Fa-f]{4}:[0-9A-Fa-f]{2}:[0-9A-Fa-f]{2}\.[0-7])\Z")
_ROOT_FORM = re.compile(r"pci[0-9a-f]{4}:[0-9a-f]{2}\Z")


def bus_id(nvml: str) -> str | None:
    """The kernel's spelling of NVML's address: "00000000:1B:00.0" is "0000:1b:00.0". None for a domain of more than 4 digits."""
    match = _NVML_FORM.match(nvml)
    return match[1].lower() if match else None


def root_complex(device: str, *, sys_root: Path) -> str | None:
    """The PCIe root complex above the device, such as "pci0000:15"."""
    try:
        path = (sys_root / "bus/pci/devices" / device).readlink()
    except OSError:  # no such device: a mock, or a kernel without sysfs
        return None
    return next((part for part in path.parts if _ROOT_FORM.match(part)), None)


def numa_node(device: str, *, sys_root: Path) -> int | None:
    """The NUMA node of the device's slot. None where the kernel knows none, which it writes as -1."""
    try:
        number = int((sys_root / "bus/pci/devices" / device / "numa_node").read_text())
    except OSError, ValueError:
        return None
    return number if number >= 0 else None


def driven_gpus(*, sys_root: Path) -> frozenset[str]:
    """Returns the PCI addresses of the GPUs that are bound to the NVIDIA driver, even those that it still initializes."""
    return frozenset(glob.glob("*:*:*.*", root_dir=sys_root / "bus/pci/drivers/nvidia"))


def driver_load(*, sys_root: Path) -> int | None:
    """Returns a number that changes with each load of the NVIDIA driver within one boot. None if it is not loaded.

    The kernel gives each new sysfs entry the next inode number. An entry's timestamps do not show when it was created.
    """
    try:
        return (sys_root / "module/nvidia").stat().st_ino
    except OSError:
        return None
