"""Keeps the descheduler from undoing packing.

Packing would return the successor of an evicted pod to the same node, so the descheduler would evict a pod in every run. Leaving
that successor unpacked would end the loop too, but every rollout would still lose running pods, and then its packing.
"""

from vgpu_kube import fields
from vgpu_kube.connection import KubeApi
from vgpu_kube.errors import ApiRejected, ApiUnavailable
from vgpu_webhook.admission import AdmissionResponse, Review
from vgpu_webhook.packing.policy.choice import NodePolicy
from vgpu_webhook.packing.policy.steering import LABEL

_PACKED = (
    "the pod is packed, so its successor would return to the same node. To let the descheduler spread such pods, annotate their "
    "template with manager.nvidia.com/node-policy=none. See docs/operate/placement.md#the-descheduler"
)


async def validate_eviction(api: KubeApi, review: Review) -> AdmissionResponse:
    """Denies the eviction of a packed pod. The entry's match condition selects the evictions that only spread pods."""
    try:
        pod = await api.request("GET", f"/api/v1/namespaces/{review.namespace}/pods/{review.object['metadata']['name']}")
    except ApiUnavailable, ApiRejected:
        return AdmissionResponse()  # the entry fails open too
    is_packed = fields.labels(pod).get(LABEL) == NodePolicy.BINPACK.value
    return AdmissionResponse(errors=(_PACKED,) if is_packed else ())
