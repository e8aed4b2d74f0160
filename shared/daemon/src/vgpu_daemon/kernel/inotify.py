"""Wakes the event loop when something happens to a file. The caller finds out what has happened.

Source of the numbers: include/uapi/linux/inotify.h.
"""

import asyncio
import ctypes
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import PurePath

IN_ATTRIB = 0x4
IN_CLOSE = 0x18


@contextmanager
def watching(events: int, *, on_event: Callable[[], None]) -> Iterator[Callable[[PurePath], bool]]:
    """Yields a function that watches a file, or a directory's entries. It returns False if the node has no watch left."""
    libc, loop = ctypes.CDLL(None), asyncio.get_running_loop()
    fd = libc.inotify_init1(os.O_NONBLOCK | os.O_CLOEXEC)
    if fd < 0:
        yield lambda _: False
        return

    def report() -> None:
        with suppress(BlockingIOError):
            os.read(fd, 1 << 16)
        on_event()

    loop.add_reader(fd, report)
    try:
        yield lambda path: libc.inotify_add_watch(fd, os.fsencode(path), events) >= 0
    finally:
        loop.remove_reader(fd)
        os.close(fd)
