"""Tells a controller's retry from its next pod, although both have a new generated name. Pure.

A controller creates pods in batches of 1, 2, 4 and so on. It waits for each batch, and after a failure starts again with 1. So
at most one more request is in flight than it has just created pods. Any further attempt without a success is a retry, and proves
that all earlier requests have returned.

Source: kubernetes pkg/controller, SlowStartInitialBatchSize.
"""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Mapping

from vgpu_webhook.admission import Document

_SLOW_STARTERS = ("DaemonSet", "Job", "ReplicaSet", "ReplicationController")


def controller_of(pod: Document) -> str:
    """The UID of the pod's controller. Empty unless it is one that creates pods in such batches."""
    owners = pod["metadata"].get("ownerReferences") or ()
    return next((one["uid"] for one in owners if one.get("controller") and one["kind"] in _SLOW_STARTERS), "")


def plan_attempt(controller: str, new_pods: Collection[str], reserved: Mapping[str, Document]) -> tuple[Document, set[str]]:
    """The fields for the reservation of a controller's attempt, and the keys of the reservations that it makes void.

    `new_pods` are the UIDs of the pods that the controller has created recently, including deleted ones.
    """
    progress = hashlib.blake2b(" ".join(sorted(new_pods)).encode(), digest_size=8).hexdigest()
    own = {key: one for key, one in reserved.items() if one.get("controller") == controller}
    fruitless = [one for one in own.values() if one["progress"] == progress]
    is_retry = len(fruitless) > len(new_pods) or any(one["retry"] for one in fruitless)
    return {"controller": controller, "progress": progress, "retry": is_retry}, set(own) if is_retry else set()
