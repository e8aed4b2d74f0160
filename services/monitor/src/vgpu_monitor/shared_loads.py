"""Publishes the GPUs' utilization per process in a file, so that each container's external library need not query the driver.

It runs only with `--shared-loads`. If it stops, the library notices after five seconds, and queries the driver itself.
"""

import fcntl
import os
import struct
import threading
import time
from collections.abc import Callable, Collection
from pathlib import Path

import structlog

from vgpu_daemon.faults import Fault
from vgpu_gpus.nvml.library import NvmlLibrary
from vgpu_gpus.nvml.load import GpuLoad, read_loads
from vgpu_state import durable
from vgpu_state.errors import VgpuError
from vgpu_state.files import sm_util

_log = structlog.get_logger()

_PERIOD_S = 0.08  # the library polls at the same rate
_PAUSE_S = 1.0
_SPAN_US = 1_000_000
_LOCK = struct.Struct("@hhqqi4x")  # struct flock: type, whence, start, length, pid


class UtilizationPublisher:
    """Updates the file in `folder` from a separate thread, because a call may hang in the driver."""

    def __init__(
        self,
        folder: Path,
        library: NvmlLibrary,
        *,
        clock: Callable[[], float] = time.time,
        idle_indexes: Callable[[], Collection[int]],
    ) -> None:
        self._idle_indexes = idle_indexes
        self._folder = folder
        self._library = library
        self._clock = clock
        self._fault = Fault()

    def start(self) -> None:
        threading.Thread(target=self._run, name="shared-loads", daemon=True).start()

    def write(self, file: int) -> None:
        """Writes the utilization of all GPUs that are not idle, once.

        Raises:
            NotReady: NVML is unavailable now.
            OSError: the file cannot be written.
        """
        since_us = int(self._clock() * 1_000_000) - _SPAN_US
        for load in read_loads(self._library, since_us, idle_indexes=self._idle_indexes()):
            _write_part(file, load, since_us)

    def _run(self) -> None:
        while True:
            time.sleep(_PAUSE_S)  # also before the first attempt, because another thread opens the NVML session
            try:
                self._write_periodically()
            except (VgpuError, OSError) as exc:
                if self._fault.begins(str(exc)):
                    _log.warning("failed to share GPU utilization", reason=str(exc))

    def _write_periodically(self) -> None:
        file = open_file(self._folder)
        try:
            while True:
                self.write(file)
                self._fault.end()
                time.sleep(_PERIOD_S)
        finally:
            os.close(file)


def open_file(folder: Path) -> int:
    """Opens the file at its full size, and returns the descriptor. An existing file is reused, because programs have mapped it.

    Raises:
        StorageFailed: the file cannot be created.
        OSError: it cannot be opened.
    """
    path = folder / sm_util.NAME
    if not path.exists() or path.stat().st_size != sm_util.FILE_BYTES:
        # Replaced by a rename, because truncating it would crash every program that has mapped it.
        durable.replace_file(path, bytes(sm_util.FILE_BYTES), mode=0o644)
    return os.open(path, os.O_RDWR | os.O_NOFOLLOW | os.O_CLOEXEC)


def _write_part(file: int, load: GpuLoad, since_us: int) -> None:
    """Writes one GPU's section. If a container is reading it, the write is skipped until the next period."""
    parts = sm_util.encode_part(load.index, since_us=since_us, loads=load.loads, compute=load.compute, graphics=load.graphics)
    lock_at = sm_util.lock_at(load.index)
    try:
        fcntl.fcntl(file, fcntl.F_OFD_SETLK, _LOCK.pack(fcntl.F_WRLCK, os.SEEK_SET, lock_at, 1, 0))
    except BlockingIOError, PermissionError:
        return
    try:
        for offset, raw in parts.items():
            os.pwrite(file, raw, offset)
    finally:
        fcntl.fcntl(file, fcntl.F_OFD_SETLK, _LOCK.pack(fcntl.F_UNLCK, os.SEEK_SET, lock_at, 1, 0))
