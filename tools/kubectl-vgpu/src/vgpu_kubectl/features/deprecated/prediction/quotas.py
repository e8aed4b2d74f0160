"""Deprecated: what a pod counts against ResourceQuotas, including its CPU and main memory. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from contextlib import suppress

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.scheduling.capacity import amount
from vgpu_kube.scheduling.resources import pod_requests
from vgpu_kubectl.features.why.tenant.quotas import claim_usage, pod_usage
from vgpu_state.errors import MalformedInput

_UNLIMITED = 1 << 63


def quota_amount(key: str, value: object) -> int:
    """Returns the quantity as a whole number, which counts millicores for CPU."""
    try:
        return int(amount(str(value)) * (1000 if key.rpartition(".")[2] == "cpu" else 1))
    except MalformedInput:  # The API server accepts longer numbers than we do.
        return _UNLIMITED


def quota_usage(pod: Document, claims: Sequence[Document]) -> Counter[str]:
    """Returns `pod_usage` and `claim_usage`, with the pod's CPU and main memory."""
    only_limits = {
        kind: [
            {**spec, "resources": {"limits": fields.mapping(spec, "resources", "limits")}} for spec in pod["spec"].get(kind) or ()
        ]
        for kind in ("initContainers", "containers")
    }
    totals = {"": pod_requests(pod), "limits.": pod_requests({"spec": only_limits})}
    usage = Counter(
        {prefix + name: quota_amount(name, total.get(name, 0)) for prefix, total in totals.items() for name in ("cpu", "memory")}
    )
    with suppress(MalformedInput):  # The pod's owner can edit its record of the short form.
        usage += pod_usage(pod)
    return usage + claim_usage(claims)
