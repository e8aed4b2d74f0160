"""Keeps the settings in force up to date with the configuration file.

Nothing tells reliably of every way in which a file changes: a ConfigMap changes a link two directories away, NVIDIA's
config-manager removes the file and makes a link of it, people edit it in place. So the file's status is read every second, and
the file only when its status has changed.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from pathlib import Path

import structlog

from vgpu_daemon.faults import Fault
from vgpu_device.settings.parse import Parsed
from vgpu_device.settings.values import Settings
from vgpu_device.settings.yaml_dialect import decode_text
from vgpu_kube.pools.files import file_version
from vgpu_state.errors import MalformedInput

_log = structlog.get_logger()

_LOOK_S = 1.0


class SettingsFile:
    """The settings in force, by the configuration file at `path`. `parse` makes settings of its text.

    A file that is missing or wrong leaves the last good settings in force. If there were none yet, `settings` is None and the
    plugin waits for the file. NVIDIA's plugin ends instead, and is restarted until the file is right. The defaults would not do:
    pods would get whole GPUs that the file says to share or to leave alone.

    `on_change` is called on the event loop after `settings` has changed.
    """

    def __init__(self, path: Path, parse: Callable[[str], Parsed], *, on_change: Callable[[], None]) -> None:
        self._path = path
        self._parse = parse
        self._on_change = on_change
        self._read: tuple[int, ...] | None = None
        self._seen: tuple[int, ...] | None = None
        self._fault = Fault()
        self.settings: Settings | None = None
        self.warnings: tuple[str, ...] = ()

    @property
    def fault(self) -> str | None:
        """What is wrong with the file, with line and key, for a person to repair. None while all is well."""
        return f"configuration file {self._path}: {self._fault.reason}" if self._fault.reason else None

    def load(self) -> None:
        """Reads the file and takes it up if it is good. To be called at the start and on SIGHUP."""
        self._read = self._seen = file_version(self._path)
        try:
            parsed = self._parse(decode_text(self._path.read_bytes()))
        except (MalformedInput, OSError) as exc:
            reason = f"cannot be read: {exc.strerror}" if isinstance(exc, OSError) else str(exc)
            if self._fault.begins(reason):
                _log.error("failed to load configuration file", reason=self.fault)
            return
        is_mended = self._fault.end()
        log_new_warnings(parsed.warnings, known=self.warnings)
        self.warnings = parsed.warnings
        has_changed = parsed.settings != self.settings
        self.settings = parsed.settings
        if has_changed or is_mended:
            _log.info("configuration file loaded")
        if has_changed:
            self._on_change()

    def look(self) -> None:
        """Takes a change up at the second look that finds it: at the first one the file may be half written, or just removed."""
        status = file_version(self._path)
        if status != self._read and status == self._seen:
            self.load()
        self._seen = status

    async def serve(self, *, every_s: float = _LOOK_S) -> None:
        """Looks every `every_s` seconds, until cancelled."""
        while True:
            await asyncio.sleep(every_s)
            self.look()


def log_new_warnings(warnings: Iterable[str], *, known: Iterable[str]) -> None:
    logged = set(known)
    for warning in warnings:
        if warning not in logged:
            _log.warning("setting has no effect", reason=warning)
