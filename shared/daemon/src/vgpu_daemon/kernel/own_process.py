"""This process's interpreter, kernel attributes and exit. The supervisor uses it, so it imports no asyncio and no library."""

import ctypes
import os
import signal
import sys

TYPE_CHECKING = False  # the supervisor does not import typing
if TYPE_CHECKING:
    from typing import NoReturn

_PR_SET_PDEATHSIG, _PR_SET_DUMPABLE = 1, 4  # include/uapi/linux/prctl.h


def interpreter() -> list[str]:
    """Returns the command that starts Python at this process's optimization level. The images have byte code for no other."""
    return [sys.executable, *["-O"] * sys.flags.optimize]


def make_non_dumpable() -> None:
    """Makes this process non-dumpable, so that containers cannot reach the node through its /proc/<pid>/root, fd and environ.

    A container may have the host's /proc mounted. If it runs as root, it has no fewer capabilities than this process, and the
    kernel would let it in.
    """
    ctypes.CDLL(None).prctl(_PR_SET_DUMPABLE, 0, 0, 0, 0)


def die_with_parent() -> None:
    """Makes the kernel kill this process when its parent exits."""
    ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)


def exit_now(code: int) -> NoReturn:
    """Exits at once, without waiting for threads."""
    sys.stdout.flush()
    sys.stderr.flush()
    os._exit(code)
