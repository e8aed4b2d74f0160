"""Tells a controller's retry from its next pod, although both have a new generated name. Pure.

A controller creates pods in batches of 1, 2, 4 and so on. It waits for each batch, and after a failure starts again with 1. So
at most one more request is in flight than it has just created pods. Any further attempt without a success is a retry, and proves
that all earlier requests have returned.

Source: kubernetes pkg/controller, SlowStartInitialBatchSize.
"""

import hashlib
from collections.abc import Collection, Mapping

from vgpu_kube import fields
from vgpu_webhook.admission import Document

_SLOW_STARTERS = ("DaemonSet", "Job", "ReplicaSet", "ReplicationController")


def controller_of(pod: Document) -> str:
    """Returns the UID of the pod's controller, or "" unless it is of a kind that creates pods in such batches."""
    owner = fields.controller(pod)
    return owner["uid"] if owner and owner["kind"] in _SLOW_STARTERS else ""


def plan_attempt(controller: str, new_pods: Collection[str], reserved: Mapping[str, Document]) -> tuple[Document, set[str]]:
    """The fields for the reservation of a controller's attempt, and the keys of the reservations that it makes void.

    `new_pods` are the UIDs of the pods that the controller has created recently, including deleted ones.
    """
    progress = hashlib.blake2b(" ".join(sorted(new_pods)).encode(), digest_size=8).hexdigest()
    own = {key: reservation for key, reservation in reserved.items() if reservation.get("controller") == controller}
    fruitless = [reservation for reservation in own.values() if reservation["progress"] == progress]
    is_retry = len(fruitless) > len(new_pods) or any(reservation["retry"] for reservation in fruitless)
    return {"controller": controller, "progress": progress, "retry": is_retry}, set(own) if is_retry else set()
