"""Chooses the temporary directory for simulated nodes, whose sockets and programs do not work in every directory."""

import os
import re
from pathlib import Path

# A node's Unix sockets lie deep in the directory, and their paths may have 107 bytes. make and LD_PRELOAD split at spaces.
_SHORT_AND_PLAIN = re.compile(r"/[A-Za-z0-9_./-]{1,7}")
_FALLBACKS = ("/tmp", "/var/tmp", "/dev/shm")


class NoScratchDirectory(Exception):
    """Raised when no temporary directory is usable; says how to provide one."""


def find_scratch_directory() -> Path:
    """Returns TMPDIR if a node can run there, else the first standard directory where it can.

    Raises:
        NoScratchDirectory: each is unwritable or mounted with noexec.
    """
    for directory in (os.environ.get("TMPDIR", "").rstrip("/"), *_FALLBACKS):
        if _SHORT_AND_PLAIN.fullmatch(directory) and _can_hold_programs(directory):
            return Path(directory)
    raise NoScratchDirectory(
        f"a writable temporary directory without noexec is required, and {', '.join(_FALLBACKS)} are not: "
        "set TMPDIR to one whose path has at most 8 characters"
    )


def _can_hold_programs(directory: str) -> bool:
    return os.path.isdir(directory) and os.access(directory, os.W_OK) and not os.statvfs(directory).f_flag & os.ST_NOEXEC
