"""Keeps the node's labels up to date, in a file for node-feature-discovery or in another `Target`."""

import asyncio
import random
import threading
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Protocol

import structlog

from vgpu_daemon import backoff, sockets
from vgpu_daemon.faults import Fault
from vgpu_daemon.waiting import is_set_within
from vgpu_state import durable
from vgpu_state.errors import NotReady, VgpuError

_log = structlog.get_logger()

_TIMESTAMP = "nvidia.com/gfd.timestamp"
_RECHECK_S = 300.0  # the labels may have been removed, as kubelet does when it registers the node again


class Target(Protocol):
    """Where the labels are written."""

    async def ensure(self, labels: Mapping[str, str]) -> bool:
        """Replaces our labels with these. Returns whether anything had to be written. Raises VgpuError."""

    def leave(self) -> None:
        """Called when the plugin exits."""


class FeaturesFile:
    """The file from which node-feature-discovery reads labels. It is removed when the plugin exits, and the labels soon after.

    During an update, the new instance replaces the file with its own, which the old instance does not remove.
    """

    def __init__(self, path: Path, *, clock: Callable[[], float] = time.time) -> None:
        self._path = path
        self._clock = clock
        self._writing = threading.Lock()
        self._is_left = False
        self._own: tuple[int, int] | None = None

    async def ensure(self, labels: Mapping[str, str]) -> bool:
        return await asyncio.to_thread(self._replace, labels)

    def leave(self) -> None:
        with self._writing, suppress(VgpuError):
            self._is_left = True
            if self._own is not None and sockets.is_same(self._path, self._own):
                durable.remove_file(self._path)

    def _replace(self, labels: Mapping[str, str]) -> bool:
        lines = [f"{name}={value}\n" for name, value in sorted(labels.items())]
        with self._writing:
            # The thread of a cancelled write keeps running, and must not recreate the file.
            if self._is_left or (self._own is not None and self._lines() == lines):
                return False
            stamped = "".join((*lines, f"{_TIMESTAMP}={int(self._clock())}\n"))
            durable.replace_file_unsynced(self._path, stamped.encode(), mode=0o644)
            with suppress(OSError):  # it was removed in the meantime
                self._own = sockets.identity(self._path)
            return True

    def _lines(self) -> list[str] | None:
        """The labels in the file without the timestamp. None if there is no readable file."""
        try:
            written = self._path.read_text(errors="replace").splitlines(keepends=True)
        except OSError:
            return None
        return [line for line in written if not line.startswith(_TIMESTAMP)]


class LabelWriter:
    """Keeps the labels at `target` equal to what `plan` returns.

    `plan` may read files. It raises NotReady while the GPUs are not known; call `write_soon` when they are.
    """

    def __init__(self, plan: Callable[[], Mapping[str, str]], target: Target) -> None:
        self._plan = plan
        self._target = target
        self._is_wanted = asyncio.Event()
        self._fault = Fault()

    @property
    def fault(self) -> str | None:
        """A message for the operator about why the labels are not written. None while they are."""
        return f"cannot write the node labels: {self._fault.reason}" if self._fault.reason else None

    def write_soon(self) -> None:
        """Schedules a write. Call it on the event loop when the GPUs or the settings have changed."""
        self._is_wanted.set()

    async def serve(self) -> None:
        """Writes the labels now and after each change, until cancelled."""
        delays = backoff.delays_s()
        try:
            while True:
                self._is_wanted.clear()
                if await self._write():
                    delays, pause_s = backoff.delays_s(), _RECHECK_S
                else:
                    pause_s = backoff.jittered_s(next(delays), chance=random.random())
                await is_set_within(self._is_wanted, pause_s)
        finally:
            self._target.leave()

    async def _write(self) -> bool:
        """Writes the labels if necessary, and returns whether they are up to date."""
        try:
            labels = await asyncio.to_thread(self._plan)
            if await self._target.ensure(labels):
                _log.info("node labels written", labels=len(labels))
        except NotReady:
            return False
        except VgpuError as exc:
            if self._fault.begins(str(exc)):
                _log.warning("failed to write node labels", reason=str(exc))
            return False
        self._fault.end()
        return True
