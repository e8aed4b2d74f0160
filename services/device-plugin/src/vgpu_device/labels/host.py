"""Reads the facts about the machine for the node's labels from sysfs."""

from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from vgpu_device.labels.features import Host
from vgpu_device.labels.hypervisor import find_host_driver
from vgpu_gpus.inventory import Gpu

_CONFIG_BYTES = 256  # the kernel shows only the first 64 to a process without CAP_SYS_ADMIN


def read_host(gpus: Iterable[Gpu], *, sys_root: Path = Path("/sys")) -> Host:
    """The facts about this machine. What cannot be read is left out."""
    devices = [sys_root / "bus/pci/devices" / gpu.traits.pci_bus_id for gpu in gpus if gpu.traits.pci_bus_id is not None]
    machine = ""
    with suppress(OSError):
        machine = (sys_root / "class/dmi/id/product_name").read_text(errors="replace").strip()
    drivers = (find_host_driver(_read_config(device)) for device in devices)
    return Host(
        machine=machine or "unknown",
        pci_classes=frozenset(pci_class for device in devices if (pci_class := _read_class(device)) is not None),
        hypervisor_driver=next((driver for driver in drivers if driver is not None), None),
    )


def _read_class(device: Path) -> int | None:
    """Class and subclass, such as 0x0302 of "0x030200". Source: Documentation/ABI/testing/sysfs-bus-pci."""
    try:
        return int((device / "class").read_text(), 16) >> 8
    except OSError, ValueError:
        return None


def _read_config(device: Path) -> bytes:
    try:
        with (device / "config").open("rb") as file:
            return file.read(_CONFIG_BYTES)
    except OSError:
        return b""
