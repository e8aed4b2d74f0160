"""Checks the files of the external library on this node. A container that cannot use one of them would run without limits."""

import os
import time
from pathlib import Path, PurePath

from vgpu_dra.library.probe import probe_library
from vgpu_dra.library.verdicts import VerdictCache
from vgpu_state.errors import PreconditionFailed, StorageFailed, VgpuError
from vgpu_state.files.library import validate_preload_list
from vgpu_state.layout import Layout

# The message names a date, because vgpu-manager had the same version number before and after it.
_INSTALL = (
    "install the library of vgpu-manager, built after 2026-07-29: add components/library-set "
    "(Helm: librarySet.image=IMAGE), or see docs/operate/enforcement-library.md"
)
_VERDICTS = VerdictCache(probe_library, clock=time.monotonic)


def check(agent: Layout) -> None:
    """Checks that the files are on the node, every user can use them, and the library reads our limits.

    Raises:
        PreconditionFailed: a check failed. The message names the file, and the library that this node needs.
        StorageFailed: a file cannot be read.
    """
    library, preload_list = agent.library, agent.preload_list
    _check_access(library, bits=0o444)
    _check_access(preload_list, bits=0o444)
    _check_access(agent.device_client, bits=0o111)
    if fault := validate_preload_list(_read(preload_list)):
        raise PreconditionFailed(f"{preload_list} {fault}; {_INSTALL}")
    if fault := _VERDICTS.fault_of(Path(library)):
        raise PreconditionFailed(f"{library} {fault}; {_INSTALL}")


def accepted_digest() -> str:
    """The SHA-256 of the library that `check` accepted last, in hexadecimal. Empty if there is none. Does no I/O."""
    return _VERDICTS.accepted_digest.hex()


def reports_missing_file(error: VgpuError | None) -> bool:
    """Returns whether `check` raised this error for a file that does not exist."""
    # A class of its own would change the label `outcome` of the operations that fail with it.
    return isinstance(error, PreconditionFailed) and isinstance(error.__cause__, FileNotFoundError)


def _check_access(path: PurePath, *, bits: int) -> None:
    """Checks that the file exists and has all permission `bits`. A container's user may be its owner, or in its group."""
    try:
        status = os.stat(path)
    except FileNotFoundError as exc:
        raise PreconditionFailed(f"{path} is missing: the enforcement library is not installed on this node; {_INSTALL}") from exc
    except OSError as exc:
        raise StorageFailed(action="read", path=str(path), error=exc) from exc
    if status.st_mode & bits != bits:
        raise PreconditionFailed(f"{path} is not accessible to all users; run on this node: chmod 0755 {path}")


def _read(path: PurePath) -> bytes:
    try:
        with open(path, "rb", buffering=0) as file:
            return file.read()
    except OSError as exc:
        raise StorageFailed(action="read", path=str(path), error=exc) from exc
