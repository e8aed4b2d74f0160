"""A disk on which each change takes time on the virtual clock, for the worker threads of the test's own process."""

import asyncio
import os
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any

import pytest

from vgpu_testkit.virtual_time import VirtualTime


@contextmanager
def slow_disk(virtual_time: VirtualTime, *, change_s: float) -> Iterator[None]:
    """Delays each mkdir, file creation and rename of other threads than the caller's."""
    loop, own_thread = asyncio.get_running_loop(), threading.current_thread()

    def change(call: Callable[..., Any], *arguments: Any, **options: Any) -> Any:
        if threading.current_thread() is not own_thread:
            virtual_time.wait_in_thread(loop, partial(asyncio.sleep, change_s))
        return call(*arguments, **options)

    def open_file(call: Callable[..., int], path: Any, flags: int, *arguments: Any, **options: Any) -> int:
        return (partial(change, call) if flags & os.O_CREAT else call)(path, flags, *arguments, **options)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(os, "mkdir", partial(change, os.mkdir))
        patch.setattr(os, "rename", partial(change, os.rename))
        patch.setattr(os, "open", partial(open_file, os.open))
        yield


class VirtualLock:
    """Replaces a `threading.Lock` that is held during slow changes. The clock must run while another thread waits for it."""

    def __init__(self, virtual_time: VirtualTime) -> None:
        self._virtual_time, self._loop, self._lock = virtual_time, asyncio.get_running_loop(), asyncio.Lock()
        self.locked = self._lock.locked

    def __enter__(self) -> None:
        self._virtual_time.wait_in_thread(self._loop, self._lock.acquire)

    def __exit__(self, *_: object) -> None:
        self._loop.call_soon_threadsafe(self._lock.release)
