"""Keeps the usage history across restarts of the monitor. A file that cannot be read or written is only logged.

The file is below /run, so a reboot starts a new history. The trend is not saved.
"""

import asyncio
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path, PurePosixPath

import structlog

from vgpu_daemon.faults import Fault
from vgpu_monitor.policy.history import Records
from vgpu_monitor.policy.history_format import decode_history, encode_history
from vgpu_state import durable
from vgpu_state.errors import VgpuError
from vgpu_state.reader import read_file

_log = structlog.get_logger()

_MAX_BYTES = 16 << 20
_LAST_SAVE_TIMEOUT_S = 2.0  # less than the pod's termination grace period


class HistoryFile:
    """The file at `path`. One thread reads and writes it, so saves happen in order."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._executor = ThreadPoolExecutor(1, thread_name_prefix="history")
        self._saved: Records = {}
        self._fault = Fault()

    async def load(self) -> Records:
        """The saved records. Empty if there is no usable file; the next save replaces it."""
        return await asyncio.wrap_future(self._executor.submit(self._read))

    async def serve(self, current: Callable[[], Records], *, every_s: float) -> None:
        """Saves the current records periodically, until cancelled."""
        while True:
            await asyncio.sleep(every_s)
            await asyncio.wrap_future(self._executor.submit(self._write, current()))

    async def save_last(self, records: Records) -> None:
        """Saves before the process exits. Does not wait long for a disk that hangs."""
        await asyncio.wait((asyncio.wrap_future(self._executor.submit(self._write, records)),), timeout=_LAST_SAVE_TIMEOUT_S)

    def _read(self) -> Records:
        try:
            raw = read_file(PurePosixPath(self._path), limit=_MAX_BYTES)
            self._saved = {} if raw is None else decode_history(raw)
        except VgpuError as exc:
            _log.warning("failed to read usage history, starting a new one", path=str(self._path), reason=str(exc))
        return self._saved

    def _write(self, records: Records) -> None:
        if records == self._saved:
            return
        try:
            # No fsync: a power cut empties /run anyway.
            durable.replace_file_unsynced(self._path, encode_history(records), mode=0o600)
        except VgpuError as exc:
            if self._fault.begins(str(exc)):
                _log.warning("failed to save usage history, a restart will lose it", path=str(self._path), reason=str(exc))
            return
        self._saved = records
        self._fault.end()
