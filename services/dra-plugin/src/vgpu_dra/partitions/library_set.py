"""Checks the files of the enforcement library on this node. A container that cannot use one of them would run without limits."""

from __future__ import annotations

import os
import time
from pathlib import Path, PurePath

from vgpu_dra.library.probe import probe_library
from vgpu_dra.library.verdicts import Verdicts
from vgpu_state.errors import PreconditionFailed, StorageFailed
from vgpu_state.files.library import judge_preload_list
from vgpu_state.layout import Layout

# The version does not tell: vgpu-manager had the same one before and after that day.
_INSTALL = (
    "install the library of vgpu-manager, built after 2026-07-29: add components/library-set to your overlay, or see "
    "docs/operate/enforcement-library.md"
)
_VERDICTS = Verdicts(probe_library, clock=time.monotonic)


def check(agent: Layout) -> None:
    """Returns if the files are on the node, every user can use them, and the library reads our limits.

    Raises:
        PreconditionFailed: not so. The message names the file, and the library that this node needs.
        StorageFailed: a file cannot be read.
    """
    library, preload_list = agent.library, agent.preload_list
    _check_access(library, for_others=0o004)
    _check_access(preload_list, for_others=0o004)
    _check_access(agent.device_client, for_others=0o001)
    if fault := judge_preload_list(_read(preload_list)):
        raise PreconditionFailed(f"{preload_list} {fault}; {_INSTALL}")
    if fault := _VERDICTS.fault_of(Path(library)):
        raise PreconditionFailed(f"{library} {fault}; {_INSTALL}")


def _check_access(path: PurePath, *, for_others: int) -> None:
    """Returns if the file exists, and other users than root may use it."""
    try:
        status = os.stat(path)
    except FileNotFoundError as exc:
        raise PreconditionFailed(f"{path} is missing: the enforcement library is not installed on this node; {_INSTALL}") from exc
    except OSError as exc:
        raise StorageFailed(action="read", path=str(path), error=exc) from exc
    if not status.st_mode & for_others:
        raise PreconditionFailed(f"{path} is not accessible to non-root users; run on this node: chmod 0755 {path}")


def _read(path: PurePath) -> bytes:
    try:
        with open(path, "rb", buffering=0) as file:
            return file.read()
    except OSError as exc:
        raise StorageFailed(action="read", path=str(path), error=exc) from exc
