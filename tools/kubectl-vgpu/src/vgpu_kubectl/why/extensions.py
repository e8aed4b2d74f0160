"""What `why` must know about companion pods and the hotplug device. Pure."""

from __future__ import annotations

from collections.abc import Iterable

from vgpu_kube.extension import REASON_SHRINK_PENDING
from vgpu_kubectl.cluster import Object
from vgpu_kubectl.why.told import latest_warnings

WITHOUT_HOTPLUG = "it does not publish the hotplug device; add components/gpu-hotplug"


def explain_release(claim: str, events: Iterable[Object]) -> list[str]:
    """Why a deleted companion still holds its claim ("namespace/name"). `events` are those of the target pod."""
    shrinks = (one for one in events if one.get("reason") == REASON_SHRINK_PENDING)
    pending = [one for one in shrinks if one.get("message", "").startswith(f"claim {claim} ")]
    return [
        "it stays Terminating until that container's usage fits without this share; free GPU memory there",
        *(f"Kubernetes reports: {warning}" for warning in latest_warnings(pending)),
    ]
