"""Merges the events that gpu-setup relays with those that this process receives itself, so that each counts once. No I/O.

Both processes receive an event, unless its GPU has MIG instances and this process is not privileged. NVML gives events no ID, so
two equal events, one from each side at about the same time, are one. The first to arrive counts.
"""

from collections import deque
from dataclasses import replace

from vgpu_gpus.health.values import NodeHealth
from vgpu_gpus.readings import Event, EventKind, GpuSnapshot
from vgpu_gpus.setup.events import EventLog, LoggedEvent
from vgpu_state.ids import GpuUuid

# A listener that lags by more than this is reported as not listening.
_SAME_US = 15_000_000
# gpu-setup's copy of an event may have a slightly later time than ours.
_SKEW_US = 500_000
_MOST_UNPAIRED = 1024

_Unpaired = deque[tuple[int, Event]]


class EventDeduplicator:
    """Deduplicates this process's own events and those from gpu-setup.

    `stored` is the health with which this process started at `now_us`. Times are microseconds since boot.
    """

    def __init__(self, stored: NodeHealth, *, now_us: int) -> None:
        self._started_us = now_us
        self._read_us = stored.counted_until_us or 0
        self._resumed = frozenset(() if stored.counted_until_us is None else stored.gpus)
        self._own: _Unpaired = deque(maxlen=_MOST_UNPAIRED)
        self._relayed: _Unpaired = deque(maxlen=_MOST_UNPAIRED)
        self.restricted: frozenset[GpuUuid] = frozenset()

    def on_poll(self, snapshot: GpuSnapshot) -> None:
        """Records the GPUs whose events the driver withholds from this process."""
        self.restricted = snapshot.restricted

    def take_own(self, event: Event, *, now_us: int) -> bool:
        """Returns whether to count an event that this process received: false if gpu-setup's copy came first."""
        return _is_first(event, now_us, mine=self._own, theirs=self._relayed)

    def take_relayed(self, log: EventLog, *, driver_load: int | None) -> list[tuple[Event, LoggedEvent]]:
        """The events of the log that count, and that no earlier call returned."""
        unread = [logged for logged in log.events if logged.time_us > self._read_us]
        self._read_us = max([self._read_us, *(logged.time_us for logged in unread)])
        return [
            (event, logged)
            for logged in unread
            if (event := logged.event)
            and self._is_current(logged, log, driver_load)
            and _is_first(event, logged.time_us, mine=self._relayed, theirs=self._own)
        ]

    def after_own(self, node: NodeHealth, event: Event, *, now_us: int) -> NodeHealth:
        """Returns the health with `counted_until_us` advanced, so that the next process skips gpu-setup's copy of the event."""
        # Each advance costs a write, so a flood of XIDs causes only a few in a second.
        is_covered = (node.counted_until_us or 0) >= now_us + _SKEW_US // 2
        return node if is_covered or event.kind is EventKind.CORRECTED_ECC else _counted_until(node, now_us + _SKEW_US)

    def after_relayed(self, node: NodeHealth, log: EventLog) -> NodeHealth:
        """Returns the health with `counted_until_us` advanced past the log. Frequent corrected errors cause no write."""
        return _counted_until(
            node, max((logged.time_us for logged in log.events if logged.kind != EventKind.CORRECTED_ECC.value), default=0)
        )

    def _is_current(self, logged: LoggedEvent, log: EventLog, driver_load: int | None) -> bool:
        if logged.time_us >= self._started_us:
            return True
        is_reloaded = None not in (logged.driver_load, driver_load) and logged.driver_load != driver_load
        if is_reloaded or logged.kind == EventKind.CORRECTED_ECC.value:
            return False
        # Without saved health, the GPU may have been reset since. That is impossible while one gpu-setup has kept it open.
        return logged.gpu in self._resumed or (logged.gpu in self.restricted & log.gpus and logged.time_us >= log.started_us)


def _is_first(event: Event, time_us: int, *, mine: _Unpaired, theirs: _Unpaired) -> bool:
    """Removes the other side's copy of the event, or notes the event for a copy that may follow."""
    copy = next((entry for entry in theirs if entry[1] == event and abs(entry[0] - time_us) <= _SAME_US), None)
    if copy is None:
        mine.append((time_us, event))
    else:
        theirs.remove(copy)
    return copy is None


def _counted_until(node: NodeHealth, time_us: int) -> NodeHealth:
    return replace(node, counted_until_us=max(node.counted_until_us or 0, time_us))
