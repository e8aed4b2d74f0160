"""Whether a ResourceQuota still counts a pod. Pure.

Source: kubernetes pkg/quota/v1/evaluator/core/pods.go.
"""

from datetime import datetime

from vgpu_kube import fields
from vgpu_webhook.admission import Document


def is_active(pod: Document, now_s: float) -> bool:
    """False for a pod that has terminated, or is stuck in deletion beyond its grace period."""
    metadata = pod["metadata"]
    if fields.has_terminated(pod):
        return False
    deleted, grace_s = metadata.get("deletionTimestamp"), int(metadata.get("deletionGracePeriodSeconds") or 0)
    return not deleted or now_s <= datetime.fromisoformat(deleted).timestamp() + grace_s
