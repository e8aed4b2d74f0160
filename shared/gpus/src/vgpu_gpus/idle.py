"""Schedules the polls of idle GPUs. Each query keeps the driver from suspending a GPU for several seconds.

NVML sessions stay open for XIDs, which can still prevent a suspension. A fault without an event is noticed up to a minute late,
so dra-plugin queries a claim's idle GPUs before it prepares the claim.
"""

import time
from collections.abc import Callable, Iterable

IDLE_POLL_S = 60.0
EMPTY_BYTES = 128 << 20  # GPUs without any process have shown up to 116 MiB as used


class IdleSchedule:
    """Decides which GPUs a periodic poll skips. `find_idle` returns their UUIDs. Without it, no GPU is ever skipped.

    The first poll of each minute skips none. All services of a node have the same monotonic clock, so they query an idle GPU
    together. `skipped` has the GPUs that the latest poll skips.
    """

    def __init__(
        self, find_idle: Callable[[], Iterable[str]] | None = None, *, clock: Callable[[], float] = time.monotonic
    ) -> None:
        self._find_idle = find_idle
        self._clock = clock
        self._polled_minute: float | None = None
        self.skipped: frozenset[str] = frozenset()

    @property
    def is_full_poll_due(self) -> bool:
        """Whether the idle GPUs have not been polled in this minute."""
        return self._find_idle is not None and self._clock() // IDLE_POLL_S != self._polled_minute

    @property
    def has_skipped_active_gpu(self) -> bool:
        """Whether a GPU that the latest poll skipped is no longer idle."""
        return self._find_idle is not None and bool(self.skipped) and not self.skipped.issubset(self._find_idle())

    def begin_poll(self) -> frozenset[str]:
        """Records the start of a poll, and returns the GPUs that it skips."""
        before, self._polled_minute = self._polled_minute, self._clock() // IDLE_POLL_S
        self.skipped = frozenset(() if self._find_idle is None or before != self._polled_minute else self._find_idle())
        return self.skipped

    def request_full_poll(self) -> None:
        """Makes the next poll skip no GPU."""
        self._polled_minute = None

    def pause_s(self, every_s: float) -> float:
        """Returns the time until the next poll. With an interval that divides a minute, one poll is at its start."""
        return every_s if self._find_idle is None else aligned_pause_s(self._clock(), every_s)


def aligned_pause_s(now_s: float, every_s: float) -> float:
    """Returns the time until the next multiple of `every_s`, so that all polls with that interval run together."""
    return every_s - now_s % every_s
