"""Finds the claims that a pod's author wrote, and that a mutating webhook has removed. Pure.

Only their names are left, in `managedFields`. That is too little to restore them.
"""

import re
from collections.abc import Iterator, Sequence

from vgpu_kube import fields
from vgpu_kube.documents import JsonObject
from vgpu_kube.pods.managed_fields import name_key, sent_fields, sent_resources
from vgpu_kube.requests.asked import Kind
from vgpu_webhook.admission import Document
from vgpu_webhook.pods.policy.used_claims import UsedClaim

_CAUSE = "another mutating webhook has probably removed it; update that webhook, or exclude this pod from it"
# It replaces the `resources` of a container without requests and limits, and annotates the pod.
# Source: kubernetes/autoscaler, vertical-pod-autoscaler/pkg/admission-controller/resource/pod/patch/resource_updates.go
_VPA_ANNOTATION = "vpaUpdates"
_VPA_CAUSE = "the Vertical Pod Autoscaler removes it from a container without requests; give the container a CPU request"
_PAGE = "docs/operate/webhook.md#other-webhooks"


def explain_dropped_references(pod: Document, claims: Sequence[UsedClaim]) -> Iterator[str]:
    """Errors for containers that have lost all their claims, one of which is for our GPUs."""
    ours = [entry for claim in claims if set(claim.kinds.values()) - {Kind.OTHER, Kind.UNKNOWN} for entry in claim.entries]
    spec = JsonObject(doc=pod).inner("spec")
    for container in (*spec.entries("initContainers"), *spec.entries("containers")):
        if container.inner("resources").entries("claims"):
            continue
        name = container.text("name")
        sent = sent_resources(pod, name, "claims")
        had_amounts = sent_resources(pod, name, "requests") or sent_resources(pod, name, "limits")
        cause = _VPA_CAUSE if _VPA_ANNOTATION in fields.annotations(pod) and not had_amounts else _CAUSE
        for entry in ours:
            if name_key(entry) in sent:
                yield f"container {name} would get no GPU, because resources.claims lacks claim {entry}; {cause}: {_PAGE}"


def explain_dropped_entries(pod: Document) -> Iterator[str]:
    """Warnings if the pod has lost all its claims. They may have been another driver's, so the pod is not rejected."""
    if not pod["spec"].get("resourceClaims"):
        for key in sorted(sent_fields(pod, "f:spec", "f:resourceClaims")):
            if match := re.fullmatch(name_key("(.*)"), key):
                yield f"claim {match[1]} is missing from spec.resourceClaims, so the pod runs without it; {_CAUSE}: {_PAGE}"
