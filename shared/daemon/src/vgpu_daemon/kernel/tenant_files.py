"""Opens files in directories where tenants may write, and so may put anything: a link, a pipe, or a device node of the host.

Opening a device node can do harm by itself: opening and closing /dev/watchdog may reboot the node. So a file's type is checked
first through an O_PATH descriptor, which does not open it. The same file is then opened through that descriptor.
"""

import errno
import os
import stat
from pathlib import Path


def open_regular(path: Path | str, *, place: int | None = None) -> int:
    """Opens a regular file for reading, without following a final link. A relative path starts at the directory `place`.

    Raises:
        OSError: the file is missing, is not a regular file, or cannot be read.
    """
    path_fd = os.open(path, os.O_PATH | os.O_NOFOLLOW | os.O_CLOEXEC, dir_fd=place)
    try:
        status, fd_link = os.fstat(path_fd), f"/proc/self/fd/{path_fd}"
        if not stat.S_ISREG(status.st_mode):
            raise OSError(errno.EINVAL, "not a regular file", str(path))
        if not os.path.samestat(os.stat(fd_link), status):
            raise OSError(errno.EINVAL, "/proc/self is not this process", str(path))
        return os.open(fd_link, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
    finally:
        os.close(path_fd)
