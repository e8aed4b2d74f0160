"""Validates the built-in library against each driver that the node has while dra-plugin runs. No claim waits for it."""

import asyncio
import os
import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from pathlib import Path

import structlog

from vgpu_daemon import backoff
from vgpu_daemon.workers import Workers
from vgpu_dra.library.hook_check import Hooked, HookVerdict, Inconclusive, NotHooked
from vgpu_state.errors import NotReady

_log = structlog.get_logger()

_LONGEST_RETRY_S = 600.0
_DRIVER_POLL_S = 1.0  # while the node has no driver, because shares are published as soon as it has one


@dataclass(frozen=True, slots=True, kw_only=True)
class DriverFile:
    """The libcuda that containers get. `identity` changes with its content."""

    path: Path
    version: str
    identity: tuple[int, int]

    @classmethod
    def at(cls, path: Path, version: str) -> DriverFile | None:
        """Returns None if the file cannot be read."""
        try:
            status = os.stat(path)
        except OSError:
            return None
        return cls(path=path, version=version, identity=(status.st_ino, status.st_ctime_ns))


class HookWatch:
    """Runs `validate` once for each driver, and again while it is inconclusive. `fault` is set only by a conclusive verdict.

    `find_driver` and `validate` may block. `find_driver` returns None if there is nothing to validate, and may raise NotReady.
    """

    def __init__(
        self,
        find_driver: Callable[[], DriverFile | None],
        validate: Callable[[Path], HookVerdict],
        *,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._find_driver = find_driver
        self._validate = validate
        self._clock = clock
        self._workers = Workers()  # not the shared ones: a driver that hangs must occupy no thread that Prepare needs
        self._polling = asyncio.Lock()
        self._driver: DriverFile | None = None
        self._retry_at_s: float | None = None
        self._delays_s = backoff.delays_s()
        self._awaits_driver = False
        self.fault: str | None = None

    async def serve(self, *, every_s: float, on_change: Callable[[], Awaitable[None]]) -> None:
        """Polls until cancelled, and awaits `on_change` whenever `fault` has changed."""
        reported = None
        while True:
            await self.poll()
            if self.fault != reported:
                reported = self.fault
                await on_change()
            await asyncio.sleep(min(every_s, _DRIVER_POLL_S) if self._awaits_driver else every_s)

    async def poll(self) -> None:
        """Validates the library unless the driver's verdict is known. A driver that disappears keeps its verdict."""
        async with self._polling:
            try:
                driver = await self._workers.run(self._find_driver)
            except NotReady:
                self._awaits_driver = True
                return
            self._awaits_driver = False
            is_retry_due = self._retry_at_s is not None and self._clock() >= self._retry_at_s
            if driver is not None and (driver != self._driver or is_retry_due):
                self._note(driver, await self._workers.run(lambda: self._validate(driver.path)))

    def _note(self, driver: DriverFile, verdict: HookVerdict) -> None:
        if driver != self._driver:
            self._driver, self._delays_s = driver, backoff.delays_s(longest_s=_LONGEST_RETRY_S)
        self.fault, self._retry_at_s = None, None
        match verdict:
            case Hooked(bypassed=()):
                _log.info("enforcement library validated against the driver", path=str(driver.path))
            case Hooked(bypassed=bypassed):
                reason = f"it cannot intercept {', '.join(bypassed)}; the limits hold, but upgrade to a release for this driver"
                _log.warning("enforcement library is older than the driver", path=str(driver.path), reason=reason)
            case NotHooked():
                self.fault = verdict.describe(driver.version)
            case Inconclusive(reason=reason):
                self._retry_at_s = self._clock() + next(self._delays_s)
                _log.warning("enforcement library not validated against the driver", path=str(driver.path), reason=reason)
