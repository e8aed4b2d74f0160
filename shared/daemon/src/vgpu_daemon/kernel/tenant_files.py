"""Opens files in directories where tenants may write, and so may put anything: a link, a pipe, or a device node of the host.

Opening a device node can do harm by itself: whoever opens and closes /dev/watchdog may reboot the node. So a file is looked at
first, by a descriptor that does not open it (O_PATH), and what is opened afterwards is the very same file.
"""

from __future__ import annotations

import errno
import os
import stat
from pathlib import Path


def open_regular(path: Path | str, *, place: int | None = None) -> int:
    """A descriptor to read a regular file. A relative path begins at the directory `place`. Its last part may be no link.

    Raises:
        OSError: there is no such file, it is no regular one, or it cannot be read.
    """
    found = os.open(path, os.O_PATH | os.O_NOFOLLOW | os.O_CLOEXEC, dir_fd=place)
    try:
        status, same = os.fstat(found), f"/proc/self/fd/{found}"
        if not stat.S_ISREG(status.st_mode):
            raise OSError(errno.EINVAL, "not a regular file", str(path))
        if not os.path.samestat(os.stat(same), status):
            raise OSError(errno.EINVAL, "/proc/self is not this process", str(path))
        return os.open(same, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
    finally:
        os.close(found)
