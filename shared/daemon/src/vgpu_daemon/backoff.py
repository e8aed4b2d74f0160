"""Retry delays and rate limits."""

import math
from collections.abc import Iterator
from dataclasses import dataclass

FIRST_S = 1.0
LONGEST_S = 30.0


@dataclass(slots=True, kw_only=True)
class TokenBucket:
    """Allows `burst` attempts at once, then one every `interval_s`. `now_s` is the time of a monotonic clock."""

    burst: int
    interval_s: float
    full_at_s: float = -math.inf

    def allows(self, now_s: float) -> bool:
        return self.wait_s(now_s) == 0

    def wait_s(self, now_s: float) -> float:
        """Seconds until the next attempt is allowed."""
        return max(0.0, self.full_at_s - now_s - (self.burst - 1) * self.interval_s)

    def take(self, now_s: float) -> None:
        self.full_at_s = max(self.full_at_s, now_s) + self.interval_s


def delays_s(*, first_s: float = FIRST_S, longest_s: float = LONGEST_S) -> Iterator[float]:
    """Seconds to wait before each further attempt: doubling from `first_s` up to `longest_s`, forever."""
    delay = first_s
    while True:
        yield delay
        delay = min(delay * 2, longest_s)


def jittered_s(seconds: float, *, chance: float) -> float:
    """Returns between half and all of `seconds`, chosen by `chance` (0 to 1), so that nodes do not all retry at once."""
    return seconds * (0.5 + chance / 2)
