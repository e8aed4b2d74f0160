"""The hold, by which the controller keeps a node's freed GPUs for the pods that preempt there. Pure.

A hold is a NoSchedule taint with a random value. Its pods have a toleration with that value.
"""

from __future__ import annotations

from collections.abc import Collection

from vgpu_kube import fields
from vgpu_kube.documents import Document

# With this prefix, Cluster Autoscaler keeps the taint out of its node templates.
KEY = "status-taint.cluster-autoscaler.kubernetes.io/vgpu-preemption"


def hold_taint(node: Document) -> Document | None:
    """Returns the node's hold, or None."""
    return next((taint for taint in fields.sequence(node, "spec", "taints") if taint["key"] == KEY), None)


def attempts(pod: Document) -> tuple[str, ...]:
    """Returns the values of the holds that the pod has joined, the latest last. Tolerations cannot be removed from a pod."""
    tolerations = fields.sequence(pod, "spec", "tolerations")
    return tuple(toleration.get("value") or "" for toleration in tolerations if toleration.get("key") == KEY)


def is_preempting(pod: Document, hold_values: Collection[str]) -> bool:
    """Returns whether a node is held for the pod. `hold_values` has the values of the nodes' holds."""
    return any(value in hold_values for value in attempts(pod)[-1:])
