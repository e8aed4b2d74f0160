"""Validates the enforcement library by the bytes of its file. No I/O.

A container's loader skips a preloaded library that it cannot load. A library older than our limits file takes its limits from the
environment. In both cases the container silently gets the whole GPU.
"""

import re
import struct

from vgpu_state import container_abi
from vgpu_state.files import vgpu_config

# Source: elf(5), Elf64_Ehdr. Of its fields are unpacked: magic, class, byte order | machine | offset, size and number of the
# section headers, which are the last part of a file.
_HEAD = struct.Struct("<4sBB12xH20xQ10xHH2x")
_MAGIC, _64_BIT, _LITTLE_ENDIAN = b"\x7fELF", 2, 1
_MACHINES = {"x86_64": 62, "aarch64": 183}


def validate_library(library: bytes, *, machine: str) -> str | None:
    """Returns what is wrong with the library on this architecture (as in `uname -m`). None if its bytes show no defect."""
    if fault := validate_elf(library, machine=machine):
        return fault
    if machine in _MACHINES and not vgpu_config.is_named_in(library):
        return "is too old for this driver's limits file format, and would ignore the limits"
    return None


def validate_preload_list(content: bytes) -> str | None:
    """What is wrong with an ld.so.preload. None if it makes the loader load the library."""
    if container_abi.LIBRARY not in re.split(r"[ \t\n:]", re.sub("#.*", "", content.decode(errors="replace"))):
        return f"does not list {container_abi.LIBRARY}, so no program would load it"
    return None


def validate_elf(library: bytes, *, machine: str) -> str | None:
    """Why a machine of this kind cannot load the library or program. None if it is complete and built for the machine."""
    if len(library) < _HEAD.size:
        return "is corrupt"
    magic, width, order, built_for, sections, section_bytes, count = _HEAD.unpack_from(library)
    if (magic, width, order) != (_MAGIC, _64_BIT, _LITTLE_ENDIAN) or len(library) < sections + section_bytes * count:
        return "is corrupt"
    if built_for != _MACHINES.get(machine, built_for):
        return f"is not built for this architecture ({machine})"
    return None
