"""Deduplicates error logs: a persistent fault is logged when it begins, and again only when its reason changes."""

from collections.abc import Collection, Hashable, Iterator, Mapping


class Fault:
    """The state of one possible fault. `reason` is empty while there is no fault."""

    def __init__(self) -> None:
        self.reason = ""

    def begins(self, reason: str) -> bool:
        """Remembers the reason. Returns whether to log it: true when it differs from the last one."""
        is_new = reason != self.reason
        self.reason = reason
        return is_new

    def end(self) -> bool:
        """Clears the fault, so that the next one is logged whatever its reason. Returns whether there was a fault."""
        was_wrong = self.reason != ""
        self.reason = ""
        return was_wrong


class Faults[K: Hashable]:
    """One fault for each key, such as a claim UID. Iterating yields the keys that have a fault."""

    def __init__(self) -> None:
        self._reasons: dict[K, str] = {}

    def __iter__(self) -> Iterator[K]:
        return iter(self._reasons)

    def begins(self, of: K, reason: str) -> bool:
        """Records the reason for the key `of`. Returns whether to log it: true when it differs from the last one."""
        is_new = self._reasons.get(of) != reason
        self._reasons[of] = reason
        return is_new

    def end(self, of: K) -> bool:
        """Clears the fault of the key `of`. Returns whether it had one."""
        return self._reasons.pop(of, None) is not None

    def keep(self, things: Collection[K]) -> None:
        """Clears the faults of all keys that are not in `things`."""
        self._reasons = {key: reason for key, reason in self._reasons.items() if key in things}

    def replace(self, faults: Mapping[K, str]) -> dict[K, str]:
        """Replaces all faults with `faults`. Returns those to log: the new ones, and those whose reason changed."""
        new = {key: reason for key, reason in faults.items() if self._reasons.get(key) != reason}
        self._reasons = dict(faults)
        return new
