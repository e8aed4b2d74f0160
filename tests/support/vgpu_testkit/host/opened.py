"""Detects with inotify whether any process opens a file, even if it closes the file at once."""

import ctypes
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

_IN_OPEN = 0x20  # include/uapi/linux/inotify.h
_LONGEST_EVENT = 4096


@contextmanager
def watch_opens(file: Path) -> Iterator[Callable[[], bool]]:
    """The value says whether the file has been opened since. A descriptor with O_PATH does not open a file."""
    libc = ctypes.CDLL(None, use_errno=True)
    events = libc.inotify_init1(os.O_NONBLOCK | os.O_CLOEXEC)
    assert libc.inotify_add_watch(events, os.fsencode(file), _IN_OPEN) >= 0, os.strerror(ctypes.get_errno())

    def is_opened() -> bool:
        try:
            return bool(os.read(events, _LONGEST_EVENT))
        except BlockingIOError:
            return False

    try:
        yield is_opened
    finally:
        os.close(events)
