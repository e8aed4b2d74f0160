"""Tracks whether nri-plugin is available: connected to the runtime, synchronized with dra-plugin, and seen in the last 5 s."""

import asyncio
from collections.abc import Callable

import structlog

from vgpu_daemon.waiting import is_set_within

_log = structlog.get_logger()

LEASE_S = 5.0  # nri-plugin renews every two seconds: one renewal may be lost


class NriLease:
    """A lease that a synchronized nri-plugin renews. Use it only on the event loop. `clock` returns seconds."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._session = 0
        self._renewed_at_s = clock()
        self._renewed = asyncio.Event()

    def renew(self, session: int, *, is_synchronized: bool) -> None:
        """Records a heartbeat of nri-plugin's `session`. A session that is not synchronized with dra-plugin renews nothing."""
        if not is_synchronized:
            return
        if session != self._session:
            _log.info("nri session active", session=session)
        self._session = session
        self._renewed_at_s = self._clock()
        self._renewed.set()
        self._renewed = asyncio.Event()

    @property
    def renewed_at_s(self) -> float:
        """When the lease was renewed last. Before the first renewal, when it was constructed."""
        return self._renewed_at_s

    @property
    def has_ever_lived(self) -> bool:
        return self._session != 0

    def is_alive(self) -> bool:
        return self.has_ever_lived and self._clock() - self._renewed_at_s < LEASE_S

    async def wait_alive(self, for_s: float) -> bool:
        """Whether the lease is alive now or within `for_s` seconds."""
        return self.is_alive() or await is_set_within(self._renewed, for_s)
