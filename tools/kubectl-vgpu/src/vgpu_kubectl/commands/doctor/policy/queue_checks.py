"""Checks whether usage updates and Pending pods together approach what the scheduler can handle. Pure."""

from collections.abc import Iterable, Iterator

from vgpu_kube.documents import Document
from vgpu_kube.scheduling.defects import parse_release
from vgpu_kubectl.commands.doctor.finding import Finding, note
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.events import NO_ROOM, scheduling_condition
from vgpu_kubectl.model.objects.claim_usage import read_published

# Updates per second times Pending pods. A slow CPU stalls the scheduler at about twice this: docs/operate/large-clusters.md.
_WARNING_LOAD = 50_000
_WINDOW_S = 60
_UNAFFECTED_SINCE = (1, 38, 0)  # SchedulerPreQueueingHints is enabled by default
_ADVICE = markup(
    "enable the scheduler's feature gate SchedulerPreQueueingHints, hold waiting pods in a queue such as Kueue, lower "
    "dra-plugin's --usage-writes-per-minute, or set dra-plugin's --publish-usage to false: docs/operate/large-clusters.md"
)


class QueueLoad:
    """Counts the claims that were updated in the last minute, and the pods that the scheduler checks after each update."""

    def __init__(self, now_s: float) -> None:
        self._now_s = now_s
        self._updates = self._pods = 0

    def note_pods(self, pods: Iterable[Document]) -> Iterator[Document]:
        """Counts each unschedulable pod that has claims, and yields every pod for the next reader."""
        for pod in pods:
            condition = scheduling_condition(pod) or {}
            if condition.get("reason") == "Unschedulable":
                self._pods += bool(pod["spec"].get("resourceClaims")) or NO_ROOM in (condition.get("message") or "")
            yield pod

    def add(self, claim: Document) -> None:
        if self._pods:
            self._updates += any(self._now_s - usage.time_s < _WINDOW_S for usage in read_published([claim]))

    def findings(self, version: str) -> Iterator[Finding]:
        """Yields a note if the scheduler is near its limit.

        Call it after all pods and then all claims were counted. `version` is the API server's.
        """
        per_s = self._updates / _WINDOW_S
        if per_s * self._pods >= _WARNING_LOAD and (parse_release(version) or (0, 0, 0)) < _UNAFFECTED_SINCE:
            yield note(
                f"nodes write about {per_s:.0f} usage updates a second, and after each one the scheduler checks {self._pods} "
                "Pending pods with claims, which can delay all new pods",
                _ADVICE,
            )
