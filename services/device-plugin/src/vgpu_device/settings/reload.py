"""Reloads the settings when the configuration file changes.

No notification covers every way in which a file changes. A ConfigMap changes a link two directories away, NVIDIA's config-manager
replaces the file with a link, and people edit it in place. So the file's status is polled every second, and the file is read only
when its status has changed.
"""

import asyncio
from collections.abc import Callable, Iterable
from pathlib import Path

import structlog

from vgpu_daemon.faults import Fault
from vgpu_device.settings.parse import Parsed
from vgpu_device.settings.values import Settings
from vgpu_kube.pools.files import file_version
from vgpu_state.errors import MalformedInput

_log = structlog.get_logger()

_POLL_S = 1.0


class SettingsFile:
    """The settings in effect, from the configuration file at `path`. `parse` converts its content to settings.

    If the file is missing or invalid, the last valid settings stay in effect. If there were none yet, `settings` is None and the
    plugin waits for the file. NVIDIA's plugin exits instead, and is restarted until the file is valid. The defaults are no
    substitute: pods would get whole GPUs that the file shares or excludes.

    `on_change` is called on the event loop after `settings` has changed.
    """

    def __init__(self, path: Path, parse: Callable[[bytes], Parsed], *, on_change: Callable[[], None]) -> None:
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
        """A message for the operator about what is wrong with the file, with line and key. None while it is valid."""
        return f"configuration file {self._path}: {self._fault.reason}" if self._fault.reason else None

    def load(self) -> None:
        """Reads the file, and applies it if it is valid. Call it at startup and on SIGHUP."""
        self._read = self._seen = file_version(self._path)
        try:
            parsed = self._parse(self._path.read_bytes())
        except (MalformedInput, OSError) as exc:
            reason = f"cannot be read: {exc.strerror}" if isinstance(exc, OSError) else str(exc)
            if self._fault.begins(reason):
                _log.error("failed to load configuration file", reason=self.fault)
            return
        has_recovered = self._fault.end()
        log_new_warnings(parsed.warnings, known=self.warnings)
        self.warnings = parsed.warnings
        has_changed = parsed.settings != self.settings
        self.settings = parsed.settings
        if has_changed or has_recovered:
            _log.info("configuration file loaded")
        if has_changed:
            self._on_change()

    def poll(self) -> None:
        """Applies a change at the second poll that finds it. At the first, the file may be half written or being replaced."""
        status = file_version(self._path)
        if status != self._read and status == self._seen:
            self.load()
        self._seen = status

    async def serve(self, *, every_s: float = _POLL_S) -> None:
        """Polls every `every_s` seconds, until cancelled."""
        while True:
            await asyncio.sleep(every_s)
            self.poll()


def log_new_warnings(warnings: Iterable[str], *, known: Iterable[str]) -> None:
    logged = set(known)
    for warning in warnings:
        if warning not in logged:
            _log.warning("setting has no effect", reason=warning)
