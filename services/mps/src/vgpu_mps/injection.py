"""Prevents clients from naming a library for the MPS server to load.

At initialization, libcuda loads the library that the file /dev/shm/cuda_injection_path_shm names, if the file has the process's
UID. The server shares that directory with its clients, and runs with their UID.
Source: libcuda and nvidia-cuda-mps-server of the drivers 535.261.03 and 550.163.01.
"""

import fcntl
import os
import struct
from contextlib import suppress
from pathlib import Path

import structlog

from vgpu_state.durable import storage
from vgpu_state.errors import NotReady

_log = structlog.get_logger()

_NAME = "cuda_injection_path_shm"
_FS_IOC_SETFLAGS, _FS_IMMUTABLE_FL = 0x40086602, 0x10  # include/uapi/linux/fs.h, on 64-bit Linux


def ensure_blocked(shared: Path) -> None:
    """Occupies the name in the tmpfs `shared` with an immutable directory, which libcuda cannot open.

    A mount over the name would not do: a client can delete a mount point of another namespace. Without the immutable flag, only
    the sticky bit of `shared` protects the name, and root ignores that.

    Raises:
        StorageFailed: the directory cannot be created.
        NotReady: a client has replaced it before it became immutable.
    """
    path = shared / _NAME
    with storage("block library injection at", path):
        if path.is_symlink() or not path.is_dir():
            with suppress(FileNotFoundError):
                path.unlink()
            path.mkdir(mode=0o500)
        fd = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC)
        try:
            _protect(fd, path)
            if not os.path.samestat(os.fstat(fd), path.lstat()):
                raise NotReady(f"an MPS client has replaced {path}; stop that client if this recurs")
        finally:
            os.close(fd)


def _protect(fd: int, path: Path) -> None:
    if os.fstat(fd).st_uid != os.geteuid():  # its owner could delete it despite the sticky bit
        os.fchown(fd, os.geteuid(), os.getegid())
    try:
        fcntl.ioctl(fd, _FS_IOC_SETFLAGS, struct.pack("l", _FS_IMMUTABLE_FL))
    except OSError as exc:
        reason = f"cannot make it immutable: {exc.strerror}; upgrade to Linux 6.0 or newer, or run MPS clients as non-root"
        _log.warning("MPS server can load a library that a root client names", path=str(path), reason=reason)
