"""Polls whether this node can enforce the limits of shares, so that a repair takes effect without restarting dra-plugin."""

import asyncio
import math
import time
from collections.abc import Callable

import structlog

from vgpu_daemon.faults import Fault
from vgpu_daemon.workers import Workers
from vgpu_dra.partitions import library_set
from vgpu_dra.settings import describe_shares_fault
from vgpu_state.errors import NotReady, VgpuError

_log = structlog.get_logger()

_REPAIR_POLL_S = 1.0  # on a new node, the installer finishes about when dra-plugin starts
_INSTALL_S = 300.0  # the installer is another pod, which may have to pull the library's image first


class LimitsWatch:
    """Runs `check` periodically, and calls `on_change` on the event loop when its result changes.

    `check` raises if the node cannot enforce limits. It may read files.
    """

    def __init__(
        self,
        check: Callable[[], None],
        workers: Workers,
        *,
        on_change: Callable[[], None],
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._check = check
        self._workers = workers
        self._on_change = on_change
        self._clock = clock
        self._awaited_until_s = clock() + _INSTALL_S
        self._fault = Fault()
        self._error: VgpuError | None = None  # of the last check

    @property
    def fault(self) -> str | None:
        """Why this node publishes no shares, as a message for the operator. None while it publishes them."""
        return describe_shares_fault(self._fault.reason)

    @property
    def awaits_library(self) -> bool:
        """Whether the library has been missing since this process started, and may still be on its way to a new node."""
        return self._error is not None and self._clock() < self._awaited_until_s

    async def serve(self, *, every_s: float) -> None:
        """Polls every `every_s` seconds, and more often during a fault, until cancelled."""
        while True:
            await asyncio.sleep(min(every_s, _REPAIR_POLL_S) if self._fault.reason else every_s)
            await self.poll()

    async def poll(self) -> None:
        """Runs the check once."""
        try:
            await self._workers.run(self._check)
        except NotReady:  # the GPUs have not been read yet, so nothing is published
            if library_set.reports_missing_file(self._error):  # it has arrived, because it is checked before the GPUs
                self._note(None)
        except VgpuError as exc:
            self._note(exc)
        else:
            self._note(None)

    def _note(self, error: VgpuError | None) -> None:
        self._error = error
        if not library_set.reports_missing_file(error):
            self._awaited_until_s = -math.inf
        if error is not None and self._fault.begins(str(error)):
            _log.error("GPU shares unavailable", reason=str(error))
            self._on_change()
        elif error is None and self._fault.end():
            _log.info("GPU shares available again")
            self._on_change()
