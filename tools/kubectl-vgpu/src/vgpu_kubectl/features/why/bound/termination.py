"""Explains what a Terminating pod waits for. Pure.

Source: kubelet stops the containers, unprepares the claims, and only then reports the containers' exit and the final phase.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kubectl.model.events import latest_warnings, written_at
from vgpu_kubectl.model.pod_parts import allocation_results
from vgpu_kubectl.model.usability import running_containers

# While a shrink is pending, kubelet retries, and dra-plugin repeats its Event every minute.
_REPEATED_WITHIN = timedelta(minutes=5)
_SURVIVOR_REASONS = ("FailedKillPod", "VgpuClaimStillInUse")


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeObstacles:
    """The faults of kubelet and the driver on the pod's node. `shrink` explains a companion pod's pending shrink."""

    node_fault: str = ""
    driver_faults: Sequence[str] = ()
    shrink: Sequence[str] = ()
    survivors: Sequence[str] = ()  # from `explain_survivors`


def explain_termination(pod: Document, claims: Iterable[Document], around: NodeObstacles, *, now: datetime) -> list[str]:
    metadata = pod["metadata"]
    is_forced = metadata.get("deletionGracePeriodSeconds") == 0
    needs_kubelet = pod["spec"].get("nodeName") and not fields.has_terminated(pod) and not is_forced
    reasons = _explain_kubelet(pod, claims, around, now) if needs_kubelet else []
    if finalizers := metadata.get("finalizers"):
        reasons.append(f"it stays Terminating until its finalizers are removed by their controllers: {', '.join(finalizers)}")
    return reasons or ["it is Terminating, and nothing is known to block that"]


def explain_survivors(events: Iterable[Document], *, now: datetime) -> list[str]:
    """Explains recent Events of a pod or its claims about a container that has not exited."""
    blocking = (event for event in events if event.get("reason") in _SURVIVOR_REASONS and _is_recent(event, now))
    reported = [f"Kubernetes reports: {warning}" for warning in latest_warnings(blocking)]
    if any("VgpuClaimStillInUse" in warning for warning in reported):
        reported.append("if the process is this pod's, waiting does not help: an administrator must kill it on the node")
    return ["it stays Terminating, and keeps its GPUs, until a process on its node has exited", *reported] if reported else []


def recent_events(claim: Document, events: Iterable[Document], *, now: datetime) -> list[Document]:
    """Returns the Events that are still repeated and name this claim, not an earlier one of the same name."""
    named = (event for event in events if claim["metadata"].get("uid", "") in event.get("message", ""))
    return [event for event in named if _is_recent(event, now)]


def _is_recent(event: Document, now: datetime) -> bool:
    return not written_at(event) or now - datetime.fromisoformat(written_at(event)) < _REPEATED_WITHIN


def _explain_kubelet(pod: Document, claims: Iterable[Document], around: NodeObstacles, now: datetime) -> list[str]:
    node, deadline = pod["spec"]["nodeName"], pod["metadata"]["deletionTimestamp"]
    if around.node_fault:
        return [f"it stays Terminating until kubelet confirms its exit, but {around.node_fault}"]
    held = ", ".join(claim["metadata"]["name"] for claim in claims if allocation_results(claim))
    if held and around.driver_faults:
        return [f"it stays Terminating until dra-plugin unprepares its claim {held}", *around.driver_faults]
    if around.shrink or around.survivors:
        return [*around.shrink, *around.survivors]
    if (running := running_containers(pod)) and now < datetime.fromisoformat(deadline):
        return [f"it is Terminating, and waits for container {', '.join(running)} to exit; its grace period ends at {deadline}"]
    unprepare = f" and dra-plugin to unprepare its claim {held}" if held else ""
    return [f"it is Terminating, and waits for kubelet to stop it{unprepare}; if that lasts, see kubelet's log on {node}"]
