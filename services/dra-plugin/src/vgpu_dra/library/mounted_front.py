"""The front that a share gets under libcuda's names, so that a program is limited even if it bypasses the preloaded library.

The front has no code. It depends on the built-in library, and then on the driver under another name. So every way to load it
finds the hooks first, also musl, RTLD_DEEPBIND and dlmopen. This module does not write it.
"""

import mmap
import posixpath
from collections.abc import Sequence
from dataclasses import replace

from vgpu_dra.library import elf
from vgpu_state import container_abi
from vgpu_state.container_abi import Mount
from vgpu_state.errors import MalformedInput

_SONAME = "libcuda.so.1"
_DEPENDENCIES = (container_abi.LIBRARY, container_abi.REAL_DRIVER)


def plan_mounts(libraries: Sequence[Mount], *, front: str) -> tuple[Mount, ...]:
    """Returns the driver's mounts with the file `front` in libcuda's places, and libcuda behind it."""
    fronted = (replace(mount, source=front) if _is_driver(mount) else mount for mount in libraries)
    moved = {replace(mount, destination=container_abi.REAL_DRIVER) for mount in libraries if _is_driver(mount)}
    return (*fronted, *moved)


def encode_front(driver: bytes | mmap.mmap) -> bytes:
    """Returns the front for a libcuda with this content.

    It lists the driver's functions, because Triton and others link to libcuda while they run.

    Raises:
        MalformedInput: `driver` is not a shared library.
    """
    functions = elf.read_functions(driver)
    if functions is None:
        raise MalformedInput("it has no table of dynamic symbols")
    # The loader finds the dependencies by name, so it recognizes the library that it has preloaded.
    runpath = ":".join(map(posixpath.dirname, _DEPENDENCIES))
    needed = [posixpath.basename(path) for path in _DEPENDENCIES]
    tags = {elf.DT_SONAME: _SONAME, elf.DT_RUNPATH: runpath}
    return elf.encode_library(driver[:64], needed=needed, tags=tags, exported={}, listed=functions)


def _is_driver(mount: Mount) -> bool:
    return "/libcuda.so" in mount.destination
