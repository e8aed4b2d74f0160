"""Explains a stalled rollout: the new pod waits for its predecessors' resources, and they wait for the new pod. Pure."""

from __future__ import annotations

from collections.abc import Sequence

from vgpu_kube.documents import Document
from vgpu_kubectl.features.why.snapshot import full_name, read_pod
from vgpu_kubectl.features.why.tenant import remedies
from vgpu_kubectl.features.why.tenant.view import NamespaceView
from vgpu_kubectl.output.lists import listed


def explain_rollout(pod: Document, old: Sequence[str], view: NamespaceView | None, *, lacks: str, is_one_pod_enough: bool) -> str:
    """Explains a stalled rollout and its remedy.

    `old` are the predecessors without which the pod would start. `lacks` is a noun, such as "room".
    """
    change = remedies.explain_oversized(pod, view) or remedies.stop_predecessors(pod, view, is_one_pod_enough=is_one_pod_enough)
    return f"{_stall(pod, old, lacks)}; {change or 'its strategy already lets it stop old pods first'}"


def explain_by_requests(pod: Document, claims: Sequence[Document], view: NamespaceView, *, lacks: str) -> str:
    """Explains a stalled rollout if the free amount is unknown.

    Returns "" unless a predecessor has a node and the workload's strategy keeps it running.
    """
    old = [
        predecessor
        for predecessor in view.predecessors(pod)
        if predecessor["spec"].get("nodeName") and "deletionTimestamp" not in predecessor["metadata"]
    ]
    if not old or not (change := remedies.stop_predecessors(pod, view, is_one_pod_enough=True)):
        return ""
    stall = _stall(pod, list(map(full_name, old)), lacks)
    if oversized := remedies.explain_oversized(pod, view):
        return f"{stall}; {oversized}"
    is_certain = all(view.makes_room(predecessor, pod, claims) for predecessor in old)
    doubt = "" if is_certain else "it is unknown whether stopping one old pod frees enough; to try it, "
    return f"{stall}; {doubt}{change}"


def _stall(pod: Document, old: Sequence[str], lacks: str) -> str:
    workload = read_pod(pod).workload
    return f"the rolling update of {workload} has no {lacks} for the new pod beside its predecessor {listed(sorted(old))}"
