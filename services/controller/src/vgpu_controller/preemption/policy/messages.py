"""Reads why the scheduler has rejected a pod, and remembers which nodes that message has been compared with.

The message counts nodes by reason, but names none. It can be five minutes old, because a node that becomes unsuitable does not
make the scheduler retry a pod.

Source: kubernetes, pkg/scheduler/framework: FitError, and the reasons of the default plugins.
"""

import re
from dataclasses import dataclass

_NO_DEVICES = "cannot allocate all claims"
_COUNTED = re.compile(r"(?:nodes are available:|,) (\d+) (.+?)(?=, \d+ |\.(?: |$))")
# The deletion of a pod can remove these reasons.
_ABOUT_NEIGHBORS = (
    _NO_DEVICES,
    "Insufficient ",
    "Too many pods",
    "node(s) didn't have free ports",
    "node(s) didn't match pod anti-affinity rules",
    "node(s) didn't satisfy existing pods anti-affinity rules",
    "node(s) didn't match pod topology spread constraints",
    "node(s) exceed max volume count",
    "node(s) unavailable due to PersistentVolumeClaim with ReadWriteOncePod",
)
_ABOUT_NODES = (
    "node(s) were unschedulable",
    "node(s) had untolerated taint",
    "node(s) didn't match Pod's node affinity/selector",
    "node(s) didn't match Pod's required features",
    "node(s) didn't match pod affinity rules",
    "node(s) didn't satisfy plugin(s) [NodeAffinity]",
    "node(s) didn't satisfy plugin(s) [NodeAffinity VolumeBinding]",
    "node(s) didn't satisfy plugin(s) [VolumeBinding]",
    "node(s) didn't find available persistent volumes",
    "node(s) didn't match PersistentVolume's node affinity",
    "node(s) did not have enough free storage",
    "node(s) had no available volume zone",
    "cannot fit resource",
    "timed out trying to allocate devices",
)
_RETRY_S = 340.0  # the scheduler retries every pod after 300 s, which it checks every 30 s, and backs off for up to 10 s


def count_without_devices(message: str) -> int:
    """Returns how many nodes the scheduler has rejected only for their devices, also after its own search for victims."""
    return sum(int(count) for count in re.findall(rf"(\d+) {_NO_DEVICES}", message))


def blames_neighbors(message: str) -> bool:
    """Returns whether the scheduler has rejected any node for a reason that the deletion of a pod can remove."""
    return any(reason.startswith(_ABOUT_NEIGHBORS) for reason in _reasons(message))


def is_about_nodes(message: str) -> bool:
    """Returns whether the scheduler has tried any node. It does not if the pod names a missing object, for example."""
    return bool(_reasons(message))


def unknown_reason(message: str, *, spreads: bool) -> str:
    """Returns a reason that the controller does not evaluate, or "".

    The scheduler's configuration can add filters. It can also spread a pod that has no constraint of its own.
    """
    for reason in _reasons(message):
        is_known = reason.startswith(_ABOUT_NEIGHBORS + _ABOUT_NODES) or "CSI driver is not installed" in reason
        if not is_known or ("topology spread" in reason and not spreads):
            return reason
    return ""


def _reasons(message: str) -> list[str]:
    """Returns the reasons of the filters, without those of the scheduler's own search for victims."""
    return [reason for count, reason in _COUNTED.findall(message.partition("preemption: ")[0]) if int(count)]


@dataclass(slots=True, kw_only=True)
class MessageAge:
    """Decides whether a pod's present message describes the present nodes.

    `node_changes` is the inventory's count when the message arrived, or None if it was already there when the pods were listed.
    """

    node_changes: int | None
    _nodes: frozenset[str] | None = None
    _valid_from_s: float = 0.0

    def note_nodes(self, nodes: frozenset[str], *, node_changes: int, now_s: float) -> None:
        """Records the nodes that the pod may use now. If they may have changed since the message, it waits for a newer one."""
        if nodes != self._nodes:
            is_current = self._nodes is None and node_changes == self.node_changes
            self._nodes, self._valid_from_s = nodes, now_s if is_current else now_s + _RETRY_S

    def is_current(self, now_s: float) -> bool:
        """Returns whether the scheduler has seen the nodes. A retry with the same result leaves no trace, so time must tell."""
        return now_s >= self._valid_from_s
