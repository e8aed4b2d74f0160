"""Reads what the explanation of one pod needs. The web page has a subclass that serves many pods from lists.

The methods that return reasons are those whose cost the page must bound: it shares their results between pods, or omits them.
"""

from collections.abc import Iterable, Sequence
from functools import cached_property

from vgpu_kube.documents import Document
from vgpu_kube.scheduling import holds
from vgpu_kubectl.explain.reading import find_snapshot
from vgpu_kubectl.explain.reasons import Reason
from vgpu_kubectl.explain.scheduled.logs import explain_logs
from vgpu_kubectl.explain.scheduled.measurements import Measurement, read_measurements
from vgpu_kubectl.explain.scheduled.node import NodeFaults
from vgpu_kubectl.explain.unscheduled.gangs.deadlocks import Deadlocks
from vgpu_kubectl.explain.unscheduled.limits import read_view
from vgpu_kubectl.explain.unscheduled.obstacles import explain_limits, explain_missing_devices
from vgpu_kubectl.explain.unscheduled.pending import Fit, evaluate_pending
from vgpu_kubectl.explain.unscheduled.pool.device_plugins import explain_leaving
from vgpu_kubectl.model.events import Reported
from vgpu_kubectl.model.installed.remedies import RemedyAdapter
from vgpu_kubectl.model.snapshot import Snapshot
from vgpu_kubectl.transport.api import Api

_REPEATED = ("pods", "resourceclaims", "resourceslices", "deviceclasses", "daemonsets", "deployments", "events")


class PodReader:
    """Reads the objects for a pod of the user's namespace, each once."""

    def __init__(self, api: Api) -> None:
        self.api = api if api.is_watching else api.with_cache(*_REPEATED)
        self.remedies = RemedyAdapter(self.api)
        self.deadlocks = Deadlocks(self.api)

    @cached_property
    def snapshot(self) -> Snapshot:
        return find_snapshot(self.api)

    def get(self, resource: str, namespace: str, name: str) -> Document:
        """Returns an object.

        Raises:
            NotFound: it does not exist.
            ApiFailed: the user cannot read it.
        """
        return self.api.get_mine(resource, name)

    def events_of(self, kind: str, namespace: str, name: str) -> Sequence[Document]:
        """Returns the Events of the objects with this name, also of earlier ones."""
        return list(self.api.list_mine("events", fieldSelector=f"involvedObject.kind={kind},involvedObject.name={name}"))

    def victims_in(self, namespace: str) -> Iterable[Document]:
        """Returns the Events about preempted pods."""
        return self.api.list_mine("events", fieldSelector=f"reason={holds.REASON_PREEMPTED}")

    def pods_in(self, namespace: str) -> Iterable[Document]:
        return self.api.list_mine("pods")

    def evaluate(self, pod: Document, claims: Sequence[Document], reports: Sequence[Reported]) -> Fit:
        """Returns the reasons that depend on what an unscheduled pod requests, and not on its name."""
        api, snapshot = self.api, self.snapshot
        view = read_view(api, pod, snapshot)
        obstacles = explain_missing_devices(api, pod, claims, snapshot)
        obstacles = obstacles or explain_limits(api, pod, claims, reports=reports, snapshot=snapshot, view=view)
        fit = evaluate_pending(pod, claims, snapshot, view, snapshot.ties_of(pod, claims))
        return fit.behind(obstacles).plus(explain_leaving(pod, snapshot, view))

    def explain_logs(self, pod: Document) -> list[Reason]:
        """Returns the causes in the logs of the pod's containers, and in the Events about their GPU memory."""
        return explain_logs(self.api, pod)

    def measure(self, pod: Document) -> list[Measurement]:
        return read_measurements(self.api, pod)

    def faults_of_node(self, pod: Document, *, is_troubled: bool) -> NodeFaults | None:
        """Returns the faults of the pod's node, or None if they are not worth reading for this pod."""
        return NodeFaults(self.api, pod["spec"]["nodeName"])
