"""Explains annotations with which other GPU stacks request a size, and which have no effect here. Pure."""

import re
from collections.abc import Iterator

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.pods import short_form
from vgpu_kube.pods.legacy_names import HAMI, VGPU_MANAGER
from vgpu_kube.scheduling.schedulers import is_kube_scheduler
from vgpu_kubectl.explain.reasons import Cause, Reason
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.events import scheduling_condition

# Source: KAI Scheduler's documentation, "GPU Sharing". Run:ai has the same keys.
_OF_SCHEDULERS = ("gpu-memory", "gpu-fraction")
# These are resources, but users also write them as annotations.
_MISPLACED = (HAMI.memory, HAMI.memory_percent, HAMI.cores, VGPU_MANAGER.memory, VGPU_MANAGER.cores)
_IN_MIB = ("gpu-memory", HAMI.memory, VGPU_MANAGER.memory)


def explain_size_annotations(pod: Document) -> Iterator[Reason]:
    """Yields a message if the pod has such an annotation, no claim, and no other scheduler that may serve the annotation."""
    annotations = fields.annotations(pod)
    is_served = not is_kube_scheduler(pod["spec"].get("schedulerName")) and scheduling_condition(pod) is not None
    key = next((key for key in (*_OF_SCHEDULERS, *_MISPLACED) if key in annotations), None)
    if key is None or is_served or pod["spec"].get("resourceClaims"):
        return
    is_amount = key in _IN_MIB and re.fullmatch(r"[1-9][0-9]{2,6}", annotations[key])
    limit = (
        markup(t"`{short_form.MEMORY}: {annotations[key]}Mi`")
        if is_amount
        else markup(t"`{short_form.MEMORY}`, with an amount such as 8Gi,")
    )
    origin = "needs KAI Scheduler or Run:ai" if key in _OF_SCHEDULERS else "has no effect"
    remedy = markup(t"for a share, add {limit} to the limits of its container: docs/use/claims.md#short-form")
    yield Reason(Cause.SIZE_ANNOTATION, f"its annotation {key} {origin}", remedy)
