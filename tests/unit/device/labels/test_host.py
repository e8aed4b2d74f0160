"""What is read of the machine for the labels."""

from pathlib import Path

import pytest

from vgpu_device.labels.features import Host
from vgpu_device.labels.host import read_host
from vgpu_device.labels.hypervisor import HostDriver, find_host_driver
from vgpu_testkit.dra.values import h100


def configuration(*, capabilities: dict[int, bytes], first: int, status: int = 0x10) -> bytes:
    """The first 256 bytes of a PCI device's configuration. `capabilities` has the bytes at each place."""
    raw = bytearray(256)
    raw[0x06], raw[0x34] = status, first
    for place, capability in capabilities.items():
        raw[place : place + len(capability)] = capability
    return bytes(raw)


# Another capability, then NVIDIA's: id, next, length, "VF", a record to skip, the record 0 with version and branch.
POWER = bytes([0x01, 0xC8, 0x00])
DRIVER = b"460.16".ljust(10, b"\0") + b"r460_00".ljust(10, b"\0")
VIRTUAL = bytes([0x09, 0x00, 0x1E]) + b"VF" + bytes([0x05, 0x03, 0xFF]) + bytes([0x00, 0x16]) + DRIVER


def test_a_virtual_gpu_names_the_driver_of_its_hypervisor() -> None:
    config = configuration(capabilities={0x60: POWER, 0xC8: VIRTUAL}, first=0x60)

    assert find_host_driver(config) == HostDriver(version="460.16", branch="r460_00")


@pytest.mark.parametrize(
    "config",
    [
        b"",
        bytes(64),
        configuration(capabilities={0xC8: VIRTUAL}, first=0xC8, status=0),
        configuration(capabilities={0x60: POWER}, first=0x60),
        configuration(capabilities={0x60: bytes([0x01, 0x60, 0x00])}, first=0x60),
        configuration(capabilities={0xC8: bytes([0x09, 0x00, 0x14, 0x01])}, first=0xC8),
        configuration(capabilities={}, first=0xFF),
    ],
    ids=["unreadable", "cut", "no capabilities", "another", "loop", "another vendor's", "at the end"],
)
def test_any_other_configuration_is_of_a_real_gpu(config: bytes) -> None:
    assert find_host_driver(config) is None


def test_the_machine_is_read_from_sysfs(tmp_path: Path) -> None:
    (tmp_path / "class/dmi/id").mkdir(parents=True)
    (tmp_path / "class/dmi/id/product_name").write_text("DGXH100\n")
    for gpu, pci_class in ((h100(0), "0x030200\n"), (h100(1), "0x030000\n")):
        device = tmp_path / f"bus/pci/devices/{gpu.traits.pci_bus_id}"
        device.mkdir(parents=True)
        (device / "class").write_text(pci_class)
    (device / "config").write_bytes(configuration(capabilities={0xC8: VIRTUAL}, first=0xC8))

    assert read_host([h100(0), h100(1)], sys_root=tmp_path) == Host(
        machine="DGXH100",
        pci_classes=frozenset({0x0302, 0x0300}),
        hypervisor_driver=HostDriver(version="460.16", branch="r460_00"),
    )


def test_a_machine_that_tells_nothing_is_unknown(tmp_path: Path) -> None:
    assert read_host([h100(0)], sys_root=tmp_path) == Host(machine="unknown", pci_classes=frozenset(), hypervisor_driver=None)
