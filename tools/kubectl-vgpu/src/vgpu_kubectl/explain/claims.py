"""Reads a pod's claims, and explains those that it lacks."""

from collections.abc import Iterator, Sequence
from contextlib import suppress

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.extension import target_of_claim
from vgpu_kube.fields import claim_names
from vgpu_kube.pods.short_form import generated_templates, is_generated_name
from vgpu_kubectl.explain.reader import PodReader
from vgpu_kubectl.explain.reasons import Cause, Reason, about
from vgpu_kubectl.model.messages.explanation import It
from vgpu_kubectl.transport.errors import ApiFailed, NotFound


def read_claims(reader: PodReader, pod: Document) -> tuple[list[Document], list[Reason]]:
    """Returns the pod's claims, with the template's spec for one that is not yet created, and a reason for each that it lacks."""
    claims, lacking, names, namespace = [], [], claim_names(pod), pod["metadata"]["namespace"]
    for entry in pod["spec"].get("resourceClaims") or ():
        try:
            if name := names[entry["name"]]:
                claims.append(reader.get("resourceclaims", namespace, name))
            elif template := entry.get("resourceClaimTemplateName"):
                lacking.append(_explain_uncreated(template))
                claims.append(reader.get("resourceclaimtemplates", namespace, template)["spec"])
        except NotFound:
            lacking.append(_explain_missing(pod, entry))
        except ApiFailed as failure:
            lacking += about(Cause.UNREADABLE_CLAIM, [str(failure)])
    # Until the pod is bound, the scheduler discards this claim on each attempt.
    if pod["spec"].get("nodeName") and (extended := fields.extended_claim_status(pod)):
        with suppress(ApiFailed):
            claims.append(reader.get("resourceclaims", namespace, extended["resourceClaimName"]))
    return claims, lacking


def explain_companion(pod: Document, claims: Sequence[Document]) -> Iterator[Reason]:
    """Names the container for which the pod holds an extension."""
    cause = Cause.SHRINKING if "deletionTimestamp" in pod["metadata"] else Cause.COMPANION
    for target in filter(None, map(target_of_claim, claims)):
        yield Reason(
            cause, It(f"is a companion pod, which reserves a share for container {target.container} of pod {target.pod.name}")
        )


def _explain_uncreated(template: str) -> Reason:
    """Explains an entry of `spec.resourceClaims` that has no claim yet. Until it has, no scheduler tries the pod."""
    origin = "yet" if is_generated_name(template) else f"from the template {template}"
    return Reason(Cause.UNCREATED_CLAIM, f"its ResourceClaim has not been created {origin}")


def _explain_missing(pod: Document, entry: Document) -> Reason:
    """Explains an entry of `spec.resourceClaims` whose claim does not exist, or whose template does not."""
    claim = claim_names(pod)[entry["name"]]
    if claim and not entry.get("resourceClaimName"):
        fact = "the ResourceClaim that Kubernetes generated for it was deleted"
        return Reason(Cause.MISSING_CLAIM, fact, "if no new one appears, recreate the pod")
    missing = f"ResourceClaim {claim}" if claim else f"ResourceClaimTemplate {entry.get('resourceClaimTemplateName')}"
    remedy = "the webhook recreates it" if not claim and entry["name"] in generated_templates(pod["spec"]) else "create it"
    return Reason(Cause.MISSING_CLAIM, f"its {missing} does not exist in the namespace {pod['metadata']['namespace']}", remedy)
