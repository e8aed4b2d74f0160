"""Finds out from a GPU's PCI configuration whether it is a virtual GPU, and which driver its hypervisor has.

NVIDIA calls this product vGPU. It is unrelated to the GPU shares that this project allocates.

Source: PCI Local Bus Specification 3.0, 6.7, for the list of capabilities; k8s-device-plugin, internal/vgpu, for the one that
NVIDIA's virtual GPUs have.
"""

from collections.abc import Iterator
from dataclasses import dataclass

_STATUS, _HAS_CAPABILITIES = 0x06, 0x10
_FIRST_CAPABILITY = 0x34
_VENDOR_SPECIFIC = 0x09
_SIGNATURE = b"VF"  # after the capability's id, the offset of the next one, and the length
_RECORDS = 5
_TEXT_BYTES = 10


@dataclass(frozen=True, slots=True, kw_only=True)
class HostDriver:
    """The hypervisor's driver: its version, such as "460.16", and its branch, such as "r460_00"."""

    version: str
    branch: str


def find_host_driver(config: bytes) -> HostDriver | None:
    """Returns the hypervisor's driver from the first 256 bytes of a GPU's configuration, or None if the GPU is not virtual."""
    for capability in _capabilities(config):
        if capability[0] == _VENDOR_SPECIFIC and capability[3:5] == _SIGNATURE:
            return _host_driver(capability)
    return None


def _capabilities(config: bytes) -> Iterator[bytes]:
    """The capabilities, each from its id on, as far as the configuration goes."""
    if len(config) <= _FIRST_CAPABILITY or not config[_STATUS] & _HAS_CAPABILITIES:
        return
    offset, seen = config[_FIRST_CAPABILITY], {0}
    while offset not in seen and offset + _RECORDS <= len(config):
        seen.add(offset)
        yield config[offset : offset + max(config[offset + 2], _RECORDS)]
        offset = config[offset + 1]


def _host_driver(capability: bytes) -> HostDriver:
    """Reads the record number 0. Each record has its number, its length and its data."""
    offset = _RECORDS
    while offset + 1 < len(capability) and capability[offset] != 0 and capability[offset + 1] > 0:
        offset += capability[offset + 1]
    data = capability[offset + 2 :]
    return HostDriver(version=_text(data[:_TEXT_BYTES]), branch=_text(data[_TEXT_BYTES : 2 * _TEXT_BYTES]))


def _text(raw: bytes) -> str:
    return raw.rstrip(b"\0").decode("ascii", errors="replace")
