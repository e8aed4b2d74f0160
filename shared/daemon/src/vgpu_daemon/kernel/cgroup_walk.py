"""Walks a cgroup subtree of any depth.

A container may be allowed to make cgroups. It must not be able to hide processes from us by nesting them too deep, nor to crash
us. So the walk opens one directory at a time, relative to the last: a path may be longer than the kernel accepts, and a tree may
have more levels than Python's stack or the limit of open files allows.
"""

import enum
import errno
import os
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

MAX_DIRECTORIES = 10_000  # a full node has a few thousand; of a container with more, only the first are read
GONE = frozenset({errno.ENOENT, errno.ENODEV})  # ENODEV: a file of a cgroup that was removed after it was opened
_DIRECTORY = os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC


class Step(enum.Enum):
    """What a walk does after a directory: visit those in it, skip them, or end."""

    DESCEND = enum.auto()
    SKIP = enum.auto()
    STOP = enum.auto()


@dataclass(frozen=True, slots=True)
class _Level:
    """A directory between the top and the current one: its device and inode, and its subdirectories still to be visited."""

    identity: tuple[int, int]
    pending: list[str]


class _Position:
    """The current directory of a walk: its descriptor, the names that lead to it, and what is left to visit on each level."""

    def __init__(self, fd: int, at_most: int) -> None:
        self.fd = fd
        self.names: list[str] = []
        self.is_complete = True
        self._left = at_most - 1
        self._levels: list[_Level] = []

    def enter(self, *, descend: bool) -> None:
        """Notes the subdirectories of the current directory for a visit, up to the limit of the walk."""
        pending: list[str] = []
        self._levels.append(_Level(_identity(self.fd), pending))
        if not descend:
            return
        try:
            with os.scandir(self.fd) as entries:
                for name in (entry.name for entry in entries if entry.is_dir(follow_symlinks=False)):
                    if not self._left:
                        self.is_complete = False
                        break
                    self._left -= 1
                    pending.append(name)
        except OSError as exc:
            self._missed(exc)

    def advance(self) -> bool:
        """Moves to the next directory to visit. False when there is none left.

        Raises:
            OSError: a parent directory cannot be opened any more.
        """
        while self._levels:
            pending = self._levels[-1].pending
            if pending:
                if self._down(pending.pop()):
                    return True
                continue
            self._levels.pop()
            if self._levels and not self._up():
                return False
        return False

    def _down(self, name: str) -> bool:
        try:
            self._go(name)
        except OSError as exc:
            self._missed(exc)
            return False
        self.names.append(name)
        return True

    def _up(self) -> bool:
        self._go("..")
        self.names.pop()
        if _identity(self.fd) != self._levels[-1].identity:
            self.is_complete = False  # the directory was moved, so its parent is not part of this walk
            return False
        return True

    def _go(self, name: str) -> None:
        fd = os.open(name, _DIRECTORY | os.O_NOFOLLOW, dir_fd=self.fd)
        os.close(self.fd)
        self.fd = fd

    def _missed(self, error: OSError) -> None:
        self.is_complete &= error.errno in GONE  # a directory that was removed has no processes to miss


def walk(top: Path, visit: Callable[[int, Sequence[str]], Step], *, at_most: int = MAX_DIRECTORIES) -> bool:
    """Visits `top` and the directories below it, each before its subdirectories.

    `visit` gets an open descriptor of the directory, and the names that lead to it from `top`. Both are valid during the call
    only.

    Returns:
        Whether the walk is complete. False after an error other than "removed", or when there are more than `at_most`
        directories.
    """
    try:
        at = _Position(os.open(top, _DIRECTORY), at_most)
    except OSError as exc:
        return exc.errno in GONE
    try:
        is_further = True
        while is_further:
            step = visit(at.fd, at.names)
            if step is Step.STOP:
                break
            at.enter(descend=step is Step.DESCEND)
            is_further = at.advance()
    except OSError:
        return False
    finally:
        os.close(at.fd)
    return at.is_complete


def _identity(fd: int) -> tuple[int, int]:
    status = os.fstat(fd)
    return status.st_dev, status.st_ino
