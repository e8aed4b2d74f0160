"""A lock that a process holds for its whole life, so that two instances never do the same job."""

import asyncio
import fcntl
import os
from collections.abc import Callable
from functools import partial
from pathlib import Path

from vgpu_daemon import backoff
from vgpu_daemon.kernel import inotify
from vgpu_daemon.run import StartFailed
from vgpu_daemon.waiting import is_set_within

_RETRY_S = 0.1  # on a node that has no inotify watch left
# The kernel reports that a file was closed before it releases the lock. So each report is followed by attempts with a backoff.
_FIRST_PAUSE_S, _LONGEST_PAUSE_S = 0.01, 10.0


async def hold_for_life(path: Path, *, on_wait: Callable[[], None]) -> int:
    """Takes an exclusive flock on `path` (made if missing, mode 0600) and returns its descriptor, which must stay open.

    While another process holds the lock, calls `on_wait` once and sleeps until the file is closed. The kernel closes it when its
    holder exits for any reason.

    Raises:
        StartFailed: the file cannot be made or opened.
    """
    try:
        fd = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC | os.O_NOFOLLOW, 0o600)
    except OSError as exc:
        raise StartFailed(f"cannot open lock {path}: {exc.strerror}") from exc
    try:
        if not _try_lock(fd):
            on_wait()
            await _wait_for_lock(fd, path)
    except BaseException:
        os.close(fd)
        raise
    return fd


async def hold_unless_stopped(path: Path, stop: asyncio.Event, *, on_wait: Callable[[], None]) -> int | None:
    """As `hold_for_life`, but returns None when `stop` is set before the lock is free.

    Raises:
        StartFailed: the file cannot be made or opened. It comes in an exception group.
    """
    async with asyncio.TaskGroup() as racing:
        taking = racing.create_task(hold_for_life(path, on_wait=on_wait), name="lock")
        stopping = racing.create_task(stop.wait(), name="stop")
        await asyncio.wait((taking, stopping), return_when=asyncio.FIRST_COMPLETED)
        stopping.cancel()
        taking.cancel()  # has no effect if the lock has been taken meanwhile
    return None if taking.cancelled() else taking.result()


def _try_lock(fd: int) -> bool:
    try:
        fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


async def _wait_for_lock(fd: int, path: Path) -> None:
    """Takes the lock once it is free. A blocking flock on a thread would be shorter, but cannot be cancelled."""
    new_pauses = partial(backoff.delays_s, first_s=_FIRST_PAUSE_S, longest_s=_LONGEST_PAUSE_S)
    closed, pauses_s = asyncio.Event(), new_pauses()
    with inotify.watching(inotify.IN_CLOSE, on_event=closed.set) as watch:
        is_watching = watch(path)
        while not _try_lock(fd):
            if await is_set_within(closed, next(pauses_s) if is_watching else _RETRY_S):
                closed.clear()
                pauses_s = new_pauses()
                await asyncio.sleep(next(pauses_s))
