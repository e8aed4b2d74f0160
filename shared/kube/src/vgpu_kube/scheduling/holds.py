"""The hold, by which the controller keeps freed GPUs for the pods that preempt for them. Pure.

A hold has two parts. Both are NoSchedule taints with the key `KEY`:

* A DeviceTaintRule for each held device. The taint's value is the pod's UID. It lasts as long as the victims need.
* A node taint with a random value. Its pods have a toleration with that value. It lasts for the hand-over of the GPUs, or from
  the start where rules are missing or not enough.
"""

from collections.abc import Collection
from dataclasses import dataclass
from datetime import datetime

from vgpu_kube import fields
from vgpu_kube.documents import Document

# With this prefix, Cluster Autoscaler keeps the taint out of its node templates.
KEY = "status-taint.cluster-autoscaler.kubernetes.io/vgpu-preemption"
RULE_PREFIX = "vgpu-preemption-"
RULE_OWNER = "vgpu-controller-gpu-holds"
"""The ClusterRole that permits the rules. It also owns them, so Kubernetes deletes them with the component."""
MAX_HOLD_S = 300  # of a node taint; a rule has no limit
DEFERRED_EFFECT = "PreferNoSchedule"
"""A toleration with this effect joins a hold, but does not open the node. The next with its value does, in the same attempt."""
PAGE = "docs/operate/preemption.md"

# The reasons of the controller's Events.
REASON_PREEMPTING = "VgpuPreempting"
REASON_PREEMPTED = "VgpuPreempted"
REASON_NOT_PREEMPTING = "VgpuNotPreempting"


@dataclass(frozen=True, slots=True, kw_only=True)
class HoldRule:
    """A DeviceTaintRule that holds a device for a waiting pod, since the Unix time `since_s`.

    An empty `device` stands for all devices of the node. Such a rule lasts only for the seconds of a hand-over.
    """

    name: str
    node: str
    device: str
    pod_uid: str
    since_s: float


def read_rule(rule: Document) -> HoldRule | None:
    """Returns the hold that a DeviceTaintRule stands for, or None if the rule is not the controller's."""
    name, taint = rule.get("metadata", {}).get("name", ""), fields.mapping(rule, "spec", "taint")
    if not name.startswith(RULE_PREFIX) or not is_hold(taint):
        return None
    selector = fields.mapping(rule, "spec", "deviceSelector")
    return HoldRule(
        name=name,
        node=selector.get("pool", ""),
        device=selector.get("device", ""),
        pod_uid=taint.get("value", ""),
        since_s=held_since_s(taint),
    )


def is_hold(taint: Document) -> bool:
    """Returns whether the taint of a node or device belongs to a hold."""
    return taint.get("key") == KEY


def hold_taint(node: Document) -> Document | None:
    """Returns the node's taint of a hold, or None."""
    return next((taint for taint in fields.sequence(node, "spec", "taints") if is_hold(taint)), None)


def held_since_s(taint: Document) -> float:
    """Returns the Unix time at which a hold began. One without a time is not the controller's, and counts as very old."""
    return datetime.fromisoformat(taint["timeAdded"]).timestamp() if taint.get("timeAdded") else 0.0


def tolerations(pod: Document) -> list[Document]:
    """Returns the pod's tolerations for holds, the latest last. Tolerations cannot be removed from a pod."""
    return [toleration for toleration in fields.sequence(pod, "spec", "tolerations") if toleration.get("key") == KEY]


def attempts(pod: Document) -> tuple[str, ...]:
    """Returns the values of the node taints that the pod has been admitted to, the latest last."""
    values, deferred = [], None
    for toleration in tolerations(pod):
        value = toleration.get("value") or ""
        if value != deferred:
            values.append(value)
        deferred = value if toleration.get("effect") == DEFERRED_EFFECT else None
    return tuple(values)


def is_preempting(pod: Document, hold_values: Collection[str]) -> bool:
    """Returns whether a node or a GPU is held for the pod. `hold_values` has the values of the taints of nodes and of rules."""
    return any(value in hold_values for value in (pod.get("metadata", {}).get("uid"), *attempts(pod)[-1:]))
