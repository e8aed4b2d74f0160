"""Divides the replicas of a service into two halves, so that packing does not put them all on one node. Pure.

The second halves of all services are packed onto nodes of their own. So the cluster has one more partly used node, however many
services it runs. An anti-affinity between the replicas would instead use a node for each, and would drown the packing, because
the scheduler normalizes the sum of both.
"""

import re
from collections.abc import Iterable
from dataclasses import dataclass
from enum import StrEnum

from vgpu_kube import fields
from vgpu_kube.pods.workloads import LEADER_WORKER_SET_LABEL
from vgpu_state import driver
from vgpu_webhook.admission import Document

OWNER_LABEL, HALF_LABEL = f"{driver.NAME}/packing-owner", f"{driver.NAME}/packing-half"

# kube-scheduler spreads the pods of these controllers by default. Source: pkg/scheduler/framework/plugins/helper/spread.go
_SERVICE_KINDS = ("ReplicaSet", "ReplicationController", "StatefulSet")
_UID = re.compile("[0-9a-f][0-9a-f-]{34}[0-9a-f]")  # an owner reference can have any text, but a label cannot


class Half(StrEnum):
    """The value of `HALF_LABEL`."""

    FIRST = "first"
    SECOND = "second"

    @property
    def other(self) -> Half:
        return Half.SECOND if self is Half.FIRST else Half.FIRST


@dataclass(frozen=True, slots=True, kw_only=True)
class Replica:
    """A pod's place in its service. `owner` is the UID of its controller."""

    owner: str
    half: Half

    @property
    def labels(self) -> dict[str, str]:
        return {OWNER_LABEL: self.owner, HALF_LABEL: self.half.value}


def service_of(pod: Document) -> str | None:
    """Returns the UID of the pod's controller, if its pods can stand in for each other.

    Those of a LeaderWorkerSet's group cannot: they fail together, and are faster on one node.
    """
    controller = fields.controller(pod) or {}
    is_service = controller.get("kind") in _SERVICE_KINDS and LEADER_WORKER_SET_LABEL not in fields.labels(pod)
    return controller["uid"] if is_service and _UID.fullmatch(controller.get("uid", "")) else None


def choose_half(siblings: Iterable[Document]) -> Half:
    """Returns the half with fewer pods that will stay.

    Controllers create one pod alone before they create several at once, so the second pod always sees the first.
    """
    halves = [fields.labels(pod).get(HALF_LABEL) for pod in siblings if not pod["metadata"].get("deletionTimestamp")]
    return min(Half, key=halves.count)
