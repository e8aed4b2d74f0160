"""Limits how many connections or calls are open: in total, and for each group of clients, such as a pod."""

from collections import Counter
from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class ConcurrencyLimit:
    """A concurrency limit: `of_all` in total and `of_group` per group. Each group is guaranteed `always`, whatever the total."""

    of_all: int
    of_group: int
    always: int = 0


class ConnectionLimiter:
    """Counts open connections or calls by group."""

    def __init__(self, bound: ConcurrencyLimit) -> None:
        self._bound = bound
        self._open: Counter[str] = Counter()
        self._total = 0

    def has_room(self, group: str) -> bool:
        """Whether the group may open one more."""
        bound, count = self._bound, self._open.get(group, 0)
        return count < bound.always or (count < bound.of_group and self._total < bound.of_all)

    def enter(self, group: str) -> bool:
        """Counts one more for the group until `leave`. Returns False, and counts nothing, if the limit is reached."""
        if not self.has_room(group):
            return False
        self._total += 1
        self._open[group] += 1
        return True

    def leave(self, group: str) -> None:
        """Releases one that `enter` has counted."""
        self._total -= 1
        self._open[group] -= 1
        if not self._open[group]:
            del self._open[group]
