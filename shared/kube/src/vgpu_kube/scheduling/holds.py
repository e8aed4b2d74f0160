"""The hold, by which the controller keeps a node's freed GPUs for the pods that preempt there. Pure.

A hold is a NoSchedule taint with a random value. Its pods have a toleration with that value.
"""

from __future__ import annotations

from collections.abc import Collection
from datetime import datetime

from vgpu_kube import fields
from vgpu_kube.documents import Document

# With this prefix, Cluster Autoscaler keeps the taint out of its node templates.
KEY = "status-taint.cluster-autoscaler.kubernetes.io/vgpu-preemption"
MAX_HOLD_S = 300
MAX_ATTEMPTS = 3  # of one pod
DEFERRED_EFFECT = "PreferNoSchedule"
"""A toleration with this effect joins a hold, but does not open the node. The next with its value does, in the same attempt."""
PAGE = "docs/operate/preemption.md"

# The reasons of the controller's Events.
REASON_PREEMPTING = "VgpuPreempting"
REASON_PREEMPTED = "VgpuPreempted"
REASON_NOT_PREEMPTING = "VgpuNotPreempting"


def hold_taint(node: Document) -> Document | None:
    """Returns the node's hold, or None."""
    return next((taint for taint in fields.sequence(node, "spec", "taints") if taint["key"] == KEY), None)


def held_since_s(taint: Document) -> float:
    """Returns the Unix time at which a hold began. One without a time is not the controller's, and counts as very old."""
    return datetime.fromisoformat(taint["timeAdded"]).timestamp() if taint.get("timeAdded") else 0.0


def tolerations(pod: Document) -> list[Document]:
    """Returns the pod's tolerations for holds, the latest last. Tolerations cannot be removed from a pod."""
    return [toleration for toleration in fields.sequence(pod, "spec", "tolerations") if toleration.get("key") == KEY]


def attempts(pod: Document) -> tuple[str, ...]:
    """Returns the values of the holds that the pod has joined, the latest last."""
    values, deferred = [], None
    for toleration in tolerations(pod):
        value = toleration.get("value") or ""
        values += [value] if value != deferred else []
        deferred = value if toleration.get("effect") == DEFERRED_EFFECT else None
    return tuple(values)


def is_preempting(pod: Document, hold_values: Collection[str]) -> bool:
    """Returns whether a node is held for the pod. `hold_values` has the values of the nodes' holds."""
    return any(value in hold_values for value in attempts(pod)[-1:])
