"""Replaces the simulated nvidia-smi, which holds a copy of the node's state, while containers may be mounting it."""

import ctypes
import os
from pathlib import Path

_KEPT_VERSIONS = 64  # as in native/nvml/store.c
_AT_FDCWD, _RENAME_EXCHANGE = -100, 2
_LIBC = ctypes.CDLL(None)


def replace_smi(path: Path, content: bytes) -> None:
    """Replaces the program in one step. The caller holds the state's lock.

    runc rejects a container if a file is deleted while it mounts it, so the latest versions stay under other names.
    """
    with path.with_name(".nvidia-smi.count").open("ab") as count:
        count.write(b".")
        kept = path.with_name(f".nvidia-smi.{count.tell() % _KEPT_VERSIONS}")
    kept.unlink(missing_ok=True)
    kept.write_bytes(content)
    kept.chmod(0o755)
    if _LIBC.renameat2(_AT_FDCWD, os.fsencode(kept), _AT_FDCWD, os.fsencode(path), _RENAME_EXCHANGE) != 0:
        kept.rename(path)  # not every file system can exchange files
