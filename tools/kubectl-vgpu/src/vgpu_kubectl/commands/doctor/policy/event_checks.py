"""Filters out dra-plugin's Events about nodes whose cause is resolved. An Event outlasts its cause by an hour. Pure."""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kubectl.commands.doctor.policy.node_checks import nodes_with_shares, nodes_with_writable_disks
from vgpu_kubectl.model.cluster import read_cluster
from vgpu_kubectl.model.events import is_before, last_seen
from vgpu_kubectl.model.objects.conditions import is_true

_UNHEALTHY = "VgpuGpuUnhealthy"
# dra-plugin's pod is not ready while the cause of one of these persists.
_READINESS_REASONS = ("VgpuResourceSlicesRefused", "VgpuNriSessionAway")


def drop_resolved_by_slices(events: Iterable[Document], slices: Sequence[Document]) -> Iterator[Document]:
    solved_on = {"VgpuLimitsNotKept": nodes_with_shares(slices), "VgpuDiskUnwritable": nodes_with_writable_disks(slices)}
    gpus = (gpu for gpu in read_cluster(slices, ()).gpus if not (gpu.dynamic_mig and gpu.dynamic_mig.taints))
    healthy = {gpu.uuid.lower() for gpu in gpus if gpu.uuid and not gpu.taints}
    for event in events:
        is_solved = event["involvedObject"]["name"] in solved_on.get(event["reason"], ())
        has_recovered = event["reason"] == _UNHEALTHY and not healthy.isdisjoint(event.get("message", "").lower().split())
        if not is_solved and not has_recovered:
            yield event


def drop_resolved_by_pods(
    events: Iterable[Document], pods: Iterable[Document], solved: Mapping[str, Collection[str]]
) -> Iterator[Document]:
    """Yields the Events that dra-plugin's current pods and metrics do not show to be resolved.

    `pods` are those with dra-plugin. `solved` has, by node, the reasons that its metrics show to be resolved.
    """
    newest = {pod["spec"].get("nodeName"): pod for pod in sorted(pods, key=_started)}
    for event in events:
        node, reason = event["involvedObject"]["name"], event["reason"]
        if node not in newest or reason in solved.get(node, ()):
            continue
        # A new process repeats each Event whose cause persists, except for GPU health, which it restores from a file.
        is_of_earlier_process = reason != _UNHEALTHY and is_before(event, _started(newest[node]))
        if not is_of_earlier_process and not (reason in _READINESS_REASONS and is_true(newest[node], "Ready")):
            yield event


def drop_of_earlier_processes(events: Iterable[Document], pods: Iterable[Document]) -> Iterator[Document]:
    """Yields the Events of the dra-plugins that run now. `pods` are those with dra-plugin.

    While the next one has yet to start, no process would report that a state has ended, and a PID may be another process's.
    An Event belongs to the process that created it. In a rolling update, that one repeats it after its successor has started.
    """
    running_last = sorted(pods, key=lambda pod: (not _started(pod), _started(pod)), reverse=True)
    oldest = {pod["spec"].get("nodeName"): pod for pod in running_last}
    for event in events:
        pod = oldest.get(event["involvedObject"]["name"], {})
        created = {"lastTimestamp": event.get("firstTimestamp") or last_seen(event)}
        if not is_before(created, _started(pod)) and _state(pod).keys().isdisjoint(("waiting", "terminated")):
            yield event


def _state(pod: Document) -> Document:
    states = {status["name"]: status.get("state") or {} for status in fields.sequence(pod, "status", "containerStatuses")}
    return fields.mapping(states, "dra-plugin")


def _started(pod: Document) -> str:
    return str(fields.mapping(_state(pod), "running").get("startedAt", ""))
