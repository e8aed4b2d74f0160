"""Deduplicates and rate-limits Events, so that a thousand crash-looping pods do not overload the API server. Pure."""

import hashlib
from dataclasses import dataclass, field
from datetime import datetime

from vgpu_daemon.backoff import TokenBucket
from vgpu_dra.events import documents
from vgpu_dra.events.documents import CreateEvent, EventCount, Occurrence, RaiseCount
from vgpu_state.ids import NodeName

SAME_S = 600.0  # equal occurrences within this time are one Event
COUNT_S = 60.0  # the count of an Event is written at most this often
KEPT_S = 600.0  # an Event is dropped after waiting this long for the API server
MAX_ENTRIES = 256
# A node may write this many at once, then one every two seconds.
BURST = 25
REFILL_PER_S = 0.5


@dataclass(slots=True, kw_only=True)
class _Entry:
    occurrence: Occurrence
    name: str
    first: datetime
    last: datetime
    seen_s: float
    waits_since_s: float | None  # None: the API server has the current count
    count: int = 1
    written_s: float | None = None  # None: the API server does not have the Event

    def due_s(self) -> float | None:
        """When the Event has to be written next, None if the API server has all of it."""
        if self.waits_since_s is None:
            return None
        return self.waits_since_s if self.written_s is None else max(self.waits_since_s, self.written_s + COUNT_S)


@dataclass(slots=True, kw_only=True)
class EventQueue:
    """The queue of Events from the node `reporter`: what occurred, and how much of it has been written.

    `…_s` are seconds of a monotonic clock; `datetime`s are for display only.
    """

    reporter: NodeName
    dropped_full: int = 0
    dropped_late: int = 0
    _entries: dict[Occurrence, _Entry] = field(default_factory=dict)
    _rate: TokenBucket = field(default_factory=lambda: TokenBucket(burst=BURST, interval_s=1 / REFILL_PER_S))

    def note(self, occurrence: Occurrence, *, now_s: float, now: datetime) -> None:
        """Notes that something has happened once more. If too many Events wait already, it is dropped and counted."""
        self._forget(now_s)
        entry = self._entries.get(occurrence)
        if entry is not None:
            entry.count += 1
            entry.last, entry.seen_s = now, now_s
            if entry.waits_since_s is None:
                entry.waits_since_s = now_s
        elif len(self._entries) >= MAX_ENTRIES and not self._make_room():
            self.dropped_full += 1
        else:
            self._entries[occurrence] = _Entry(
                occurrence=occurrence,
                name=_name(occurrence, now_s),
                first=now,
                last=now,
                seen_s=now_s,
                waits_since_s=now_s,
            )

    def next_in_s(self, now_s: float) -> float | None:
        """Seconds until an Event has to be written; None if none waits."""
        self._forget(now_s)
        dues = [due for entry in self._entries.values() if (due := entry.due_s()) is not None]
        if not dues:
            return None
        return max(min(dues) - now_s, self._rate.wait_s(now_s))

    def take(self, now_s: float) -> tuple[Occurrence, CreateEvent | RaiseCount]:
        """Returns the Event that has waited longest.

        Call it when `next_in_s` is 0, then report the result with `written`, `gone` or `drop`.
        """
        entry = min(
            (candidate for candidate in self._entries.values() if candidate.due_s() is not None),
            key=lambda candidate: candidate.due_s() or 0.0,
        )
        self._rate.take(now_s)
        tally = EventCount(count=entry.count, first=_timestamp(entry.first), last=_timestamp(entry.last))
        if entry.written_s is None:
            return entry.occurrence, documents.create(entry.occurrence, tally, name=entry.name, reporter=self.reporter)
        return entry.occurrence, documents.raise_count(entry.occurrence, tally, name=entry.name)

    def written(self, occurrence: Occurrence, count: int, *, now_s: float) -> None:
        """Records that the API server has the Event with this count."""
        if (entry := self._entries.get(occurrence)) is not None:
            entry.written_s = now_s
            entry.waits_since_s = None if entry.count == count else now_s

    def gone(self, occurrence: Occurrence, *, now_s: float) -> None:
        """Records that the API server has deleted the Event. It will be recreated under another name."""
        if (entry := self._entries.get(occurrence)) is not None:
            entry.written_s = None
            entry.name = _name(occurrence, now_s)

    def drop(self, occurrence: Occurrence) -> None:
        """Forgets an Event that the API server rejects."""
        self._entries.pop(occurrence, None)

    def take_dropped(self) -> dict[str, int]:
        """How many Events were dropped since the last call, by the reason: full or late."""
        dropped = {"full": self.dropped_full, "late": self.dropped_late}
        self.dropped_full = self.dropped_late = 0
        return dropped

    def _forget(self, now_s: float) -> None:
        for occurrence, entry in list(self._entries.items()):
            if entry.waits_since_s is None and now_s - entry.seen_s > SAME_S:
                del self._entries[occurrence]
            elif entry.waits_since_s is not None and now_s - entry.waits_since_s > KEPT_S:
                del self._entries[occurrence]
                self.dropped_late += 1

    def _make_room(self) -> bool:
        """Forgets the written Event that was seen longest ago. Returns whether there was one."""
        settled = [(entry.seen_s, occurrence) for occurrence, entry in self._entries.items() if entry.waits_since_s is None]
        if not settled:
            return False
        del self._entries[min(settled, key=lambda pair: pair[0])[1]]
        return True


def _name(occurrence: Occurrence, now_s: float) -> str:
    digits = hashlib.sha256(f"{occurrence!r}{now_s!r}".encode()).hexdigest()[:16]
    return documents.event_name(occurrence.subject, digits)


def _timestamp(moment: datetime) -> str:
    """RFC 3339 in whole seconds, as the API has it."""
    return moment.strftime("%Y-%m-%dT%H:%M:%SZ")
