"""Reads a pod's Events about overruns and foreign state, and decides which of them describe a given moment. Pure.

An Event outlasts its overrun by an hour. A moment is on the clock of the pod's node, like the times of Events and logs.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass
from datetime import datetime, timedelta

from vgpu_kube.documents import Document
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.amounts import format_gib, format_quantity
from vgpu_kubectl.model.events import last_seen, node_clock_offset
from vgpu_state.objects import foreign_state, overruns
from vgpu_state.objects.foreign_state import ForeignState, ForeignStateEnded
from vgpu_state.objects.overruns import NeighborOverrun, Overrun, OverrunEnded

PAGE = markup("docs/operate/overruns.md")
REASONS = (
    overruns.REASON_OVERRUN,
    overruns.REASON_NEIGHBOR,
    overruns.REASON_STOPPED,
    overruns.REASON_ENDED,
    foreign_state.REASON,
)

_DETECTION = timedelta(seconds=20)  # a victim can fail this long before the first Event
_PACING = timedelta(seconds=60)  # dra-plugin can delay the update of an Event by this long
_REPEATED = timedelta(seconds=overruns.REPEAT_S) + _PACING
_KILLED = 137


@dataclass(frozen=True, slots=True, kw_only=True)
class _Report:
    overrun: Overrun | NeighborOverrun
    first: datetime
    last: datetime
    is_stop: bool


class OverrunHistory:
    """The overruns and the foreign state on one pod's GPUs. `events` are its own, the newest first, not a namesake's."""

    def __init__(self, pod: Document, events: Iterable[Document]) -> None:
        self._reports: list[_Report] = []
        self._ends: list[OverrunEnded] = []
        self._foreign_states: list[tuple[ForeignState, datetime, datetime]] = []
        self._foreign_ends: list[ForeignStateEnded] = []
        uid = pod["metadata"].get("uid")
        own = [event for event in events if event["involvedObject"].get("uid", uid) == uid]
        self._offset = node_clock_offset(own)
        self.events = sorted(filter(last_seen, own), key=last_seen, reverse=True)
        for event in self.events:
            if event.get("reason") in REASONS:
                self._add(event)

    def on_node_clock(self, moment: datetime) -> datetime:
        """Converts a time of the API server."""
        return moment + self._offset

    def at(self, moment: datetime) -> list[Overrun | NeighborOverrun]:
        """Returns the overruns at that moment, each with its newest amounts."""
        newest: dict[tuple[str, str | None], Overrun | NeighborOverrun] = {}
        for overrun in (report.overrun for report in self._at(moment)):
            newest.setdefault((overrun.gpu_uuid, overrun.container if isinstance(overrun, Overrun) else None), overrun)
        return list(newest.values())

    def own(self, container: str, moment: datetime, *, since: datetime | None) -> Overrun | None:
        """Returns the container's own overrun at that moment. Events from before `since` belong to an earlier run."""
        reports = (report for report in self._at(moment) if since is None or report.last >= since)
        current = (report.overrun for report in reports if isinstance(report.overrun, Overrun))
        return next((overrun for overrun in current if overrun.container in ("", container)), None)

    def of_others(self, container: str, moment: datetime) -> list[NeighborOverrun]:
        """Returns the harmful excess of other containers at that moment, by GPU. They can be in the same pod."""
        excess: Counter[str] = Counter()
        for overrun in self.at(moment):
            if isinstance(overrun, NeighborOverrun) or not (overrun.is_harmless or overrun.container in ("", container)):
                excess[overrun.gpu_uuid] += overrun.excess_bytes
        return [NeighborOverrun(gpu_uuid=uuid, excess_bytes=amount) for uuid, amount in excess.items()]

    def foreign_states(self, moment: datetime) -> list[ForeignState]:
        """Returns what others had left on the pod's GPUs at that moment, each with its newest amount."""
        newest: dict[tuple[str, str], ForeignState] = {}
        for state, first, last in self._foreign_states:
            ends = (end.at for end in self._foreign_ends if (end.gpu_uuid, end.kind) == (state.gpu_uuid, state.kind))
            if _applies(moment, first=first, last=last, ends=ends):
                newest.setdefault((state.gpu_uuid, state.kind), state)
        return list(newest.values())

    def stop(self, container: str, terminated: Document) -> Overrun | None:
        """Returns the overrun for which dra-plugin killed the container, if that explains this termination."""
        if terminated.get("exitCode") != _KILLED or terminated.get("reason") == "OOMKilled" or not terminated.get("finishedAt"):
            return None
        finished = datetime.fromisoformat(terminated["finishedAt"])
        for report in self._reports:
            is_then = finished - _PACING - _DETECTION <= report.last and report.first <= finished + _DETECTION
            if report.is_stop and is_then and isinstance(report.overrun, Overrun) and report.overrun.container in ("", container):
                return report.overrun
        return None

    def _add(self, event: Document) -> None:
        reason, message = event["reason"], event.get("message") or ""
        first, last = map(datetime.fromisoformat, (event.get("firstTimestamp") or last_seen(event), last_seen(event)))
        if ended := overruns.parse_ended(message):
            self._ends.append(ended)
        elif overrun := overruns.parse_neighbor(message) or overruns.parse_overrun(message):
            self._reports.append(_Report(overrun=overrun, first=first, last=last, is_stop=reason == overruns.REASON_STOPPED))
        elif state := foreign_state.parse_warning(message):
            self._foreign_states.append((state, first, last))
        elif foreign_end := foreign_state.parse_ended(message):
            self._foreign_ends.append(foreign_end)

    def _at(self, moment: datetime) -> Iterator[_Report]:
        """Yields the reports that apply at that moment, the newest first."""
        for report in self._reports:
            ends = (end.at for end in self._ends if end.gpu_uuid == report.overrun.gpu_uuid)
            if not report.is_stop and _applies(moment, first=report.first, last=report.last, ends=ends):
                yield report


def on_gpus(found: Iterable[NeighborOverrun], gpu_uuids: Collection[str]) -> NeighborOverrun | None:
    """Returns the largest excess on these GPUs, or on any if they are unknown."""
    wanted = {uuid.lower() for uuid in gpu_uuids}
    matching = (overrun for overrun in found if not wanted or overrun.gpu_uuid.lower() in wanted)
    return max(matching, key=lambda overrun: overrun.excess_bytes, default=None)


def summarize(history: OverrunHistory, now: datetime) -> list[str]:
    """Returns a sentence for each current overrun on the pod's GPUs. `now` is the API server's time."""
    return [
        markup(t"Overrun: container {overrun.container or '?'} uses {describe_usage(overrun)}. See {PAGE}")
        if isinstance(overrun, Overrun)
        else markup(t"Overrun: other pods use {describe_excess(overrun)}, so this pod can run out of GPU memory. See {PAGE}")
        for overrun in history.at(history.on_node_clock(now))
    ]


def describe_usage(overrun: Overrun) -> str:
    return f"{format_quantity(overrun.used_bytes)} of GPU memory, above its limit of {format_quantity(overrun.limit_bytes)}"


def describe_excess(overrun: NeighborOverrun) -> str:
    return f"{format_gib(overrun.excess_bytes)} more than their limits on its GPU ({overrun.gpu_uuid})"


def _applies(moment: datetime, *, first: datetime, last: datetime, ends: Iterable[datetime]) -> bool:
    """Returns whether a warning with these times describes the moment. An equal finding that recurs continues its Event."""
    reported = last if last - _DETECTION <= moment else first
    return first - _DETECTION <= moment <= last + _REPEATED and not any(reported <= end < moment for end in ends)
