"""Shares the event loop among the tenants of a server, so that the clients of one cannot delay those of another.

The clients of all sockets with the same name are one tenant. Their input is handled in time slices (turns) of a few milliseconds.
While other tenants are active, a tenant that has spent its credit is throttled: it pauses between its turns. The only active
tenant is never throttled.
"""

import asyncio
import time
from collections import deque
from collections.abc import Callable

_TURN_S = 0.005  # the length of a tenant's turn in one iteration of the event loop
_CREDIT_S = 0.1  # the time that a tenant may use before it is throttled: about 50 registrations
_SHARE = 1 / 3  # the fraction of the time that a throttled tenant gets
_ACTIVE_S = 0.1  # a tenant counts as active for this long after its last work


class TenantActivity:
    """Tracks the two most recently active tenants of a server."""

    def __init__(self) -> None:
        self._last: tuple[object, float] = (None, float("-inf"))
        self._other: tuple[object, float] = (None, float("-inf"))

    def note(self, tenant: object, now_s: float) -> None:
        if self._last[0] is not tenant:
            self._other = self._last
        self._last = (tenant, now_s)

    def has_others(self, tenant: object, now_s: float) -> bool:
        """Whether another tenant had work within the last tenth of a second."""
        _, at_s = self._other if self._last[0] is tenant else self._last
        return now_s - at_s < _ACTIVE_S


class TenantScheduler:
    """Schedules the work of one tenant in turns. Call the methods from the event loop only.

    `cpu_clock` counts the time that the event loop has used, without the time that other processes had the CPU.
    """

    def __init__(
        self,
        activity: TenantActivity,
        *,
        clock: Callable[[], float] = time.perf_counter,
        cpu_clock: Callable[[], float] = time.thread_time,
    ) -> None:
        self._activity = activity
        self._clock = clock
        self._cpu_clock = cpu_clock
        self._waiting: deque[Callable[[], None]] = deque()
        self._credit_s = _CREDIT_S
        self._counted_at_s = clock()
        self._used_s = 0.0  # in this turn
        self._timer: asyncio.Handle | None = None  # begins the next turn

    @property
    def is_busy(self) -> bool:
        """Whether work waits for a later turn, or would have to."""
        return bool(self._waiting) or self._used_s >= _TURN_S

    def do(self, work: Callable[[], None]) -> None:
        """Runs `work` now if the tenant's turn has time left, otherwise in a later turn. Work stays in its order."""
        if self.is_busy:
            self._waiting.append(work)
        else:
            self._run(work)

    def charge(self, seconds: float) -> None:
        """Adds to this turn the cost of work that runs outside `do`, such as the task of a call."""
        self._used_s += seconds
        if self._timer is None:
            self._timer = asyncio.get_running_loop().call_soon(self._end_turn)

    def _run(self, work: Callable[[], None]) -> None:
        began_s = self._cpu_clock()
        try:
            work()
        finally:
            self.charge(self._cpu_clock() - began_s)

    def _end_turn(self) -> None:
        rest_s = self._pause_s()
        if rest_s > 0:
            self._timer = asyncio.get_running_loop().call_later(rest_s, self._begin_turn)
        else:
            self._begin_turn()

    def _begin_turn(self) -> None:
        self._timer, self._used_s = None, 0.0
        while self._waiting and self._used_s < _TURN_S:
            self._run(self._waiting.popleft())

    def _pause_s(self) -> float:
        """Updates the credit, and returns how long the tenant must pause after this turn."""
        now_s = self._clock()
        earned_s, self._counted_at_s = (now_s - self._counted_at_s) * _SHARE, now_s
        self._credit_s = min(_CREDIT_S, self._credit_s + earned_s) - self._used_s
        is_alone = not self._activity.has_others(self, now_s)
        self._activity.note(self, now_s)
        if is_alone:
            self._credit_s = max(0.0, self._credit_s)
        return max(0.0, -self._credit_s / _SHARE)
