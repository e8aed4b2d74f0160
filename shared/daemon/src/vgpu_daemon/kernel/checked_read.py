"""Reads a kernel file for a check that passes when the file is absent, so a transient error must not count as absence."""

import errno
from pathlib import Path

from vgpu_state.errors import NotReady

_TRANSIENT = frozenset({errno.EMFILE, errno.ENFILE, errno.ENOMEM, errno.EIO})


def read_for_check(path: Path) -> str:
    """The file's content. Empty if the process is gone, or the kernel does not provide the file.

    Raises:
        NotReady: the read failed for a reason that says nothing about the file.
    """
    try:
        return path.read_bytes().decode(errors="replace")
    except OSError as exc:
        if exc.errno in _TRANSIENT:
            raise NotReady(f"cannot read {path}: {exc.strerror}; if this persists, restart this service's container") from exc
        return ""
