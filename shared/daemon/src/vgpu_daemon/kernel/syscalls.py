"""System calls and constants that some builds of Python lack, although the kernel has them.

conda's and uv's Pythons are compiled against old headers, so their `os`, `fcntl` and `signal` miss these names. Every Python
takes the same route through libc. The library's probe imports this module, so it imports little.

Source of the numbers: linux/memfd.h, linux/fcntl.h, asm-generic/unistd.h.
"""

import ctypes
import fcntl
import os

F_SEAL_SHRINK, F_SEAL_GROW, F_SEAL_WRITE = 2, 4, 8

_MFD_CLOEXEC, _MFD_ALLOW_SEALING = 1, 2
_F_ADD_SEALS = 1033
_PIDFD_SEND_SIGNAL, _PIDFD_OPEN = 424, 434  # the same on amd64 and arm64; glibc has wrappers only since 2.36


def memfd_create(name: str) -> int:
    """Creates an empty file in memory that accepts seals. Its descriptor is closed on exec."""
    return call_libc("memfd_create", name.encode(), _MFD_CLOEXEC | _MFD_ALLOW_SEALING)


def add_seals(fd: int, seals: int) -> None:
    """Applies the `F_SEAL_*` bits to a file of `memfd_create`."""
    fcntl.fcntl(fd, _F_ADD_SEALS, seals)


def pidfd_open(pid: int) -> int:
    """Opens a descriptor that refers to the process, even if its PID is reused. It is closed on exec."""
    return call_libc("syscall", *map(ctypes.c_long, (_PIDFD_OPEN, pid, 0)))


def pidfd_send_signal(pidfd: int, number: int) -> None:
    """Sends a signal to the process of `pidfd_open`."""
    call_libc("syscall", *map(ctypes.c_long, (_PIDFD_SEND_SIGNAL, pidfd, number, 0, 0)))


def call_libc(function: str, *arguments: object) -> int:
    """Calls a function of libc that reports failure by a negative result and errno, and raises OSError then."""
    result: int = getattr(ctypes.CDLL(None, use_errno=True), function)(*arguments)
    if result < 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))
    return result
