"""Warns about GPUs that a pod reserves but cannot use. Pure."""

from collections.abc import Iterator, Sequence
from itertools import chain

from vgpu_kube.cluster.kept import has_extension
from vgpu_kube.documents import JsonObject
from vgpu_kube.requests.asked import Kind
from vgpu_state.claims import ContainerKind
from vgpu_webhook.admission import Document
from vgpu_webhook.cluster.oversized import explain_oversized
from vgpu_webhook.pods.policy.used_claims import UsedClaim

_GPUS = (Kind.SHARE, Kind.WHOLE, Kind.MIG)
_ADVICE = "add it to resources.claims of a container, or remove it"


def explain_waste(pod: Document, claims: Sequence[UsedClaim], *, has_dynamic_mig: bool) -> Iterator[str]:
    """Yields the warnings for a pod. `claims` are those of its claims and templates that exist."""
    for claim in claims:
        # An extension's share goes to its target. For legacy resource names, the conversion warns in the author's own terms.
        if has_extension(claim.source.claim["spec"]) or claim.source.is_converted:
            continue
        oversized = (explain_oversized(asked, has_dynamic_mig=has_dynamic_mig) for asked in chain(*claim.requests))
        for warning in chain(_unused(claim), *oversized):
            yield f"claim {claim.name}: {warning}"
    yield from _unknown_and_unused(JsonObject(doc=pod).inner("spec"), {entry for claim in claims for entry in claim.entries})


def _unused(claim: UsedClaim) -> Iterator[str]:
    gpus = [
        asked.request.partition("/")[0] for asked in chain(*claim.requests) if asked.kind in _GPUS and not asked.has_admin_access
    ]
    can_be_shared = "metadata" in claim.source.claim  # a template's claim serves only this pod
    idle = f"its GPU is reserved but idle{' unless another pod uses it' if can_be_shared else ''}"
    if gpus and not claim.user.containers:
        yield f"no container references it, so {idle}; {_ADVICE}"
        return
    for request in dict.fromkeys(gpus):
        kinds = {
            container.kind
            for container in claim.user.containers
            if None in container.references or request in container.references
        }
        if not kinds and not can_be_shared:  # pods share a claim by using one request each
            yield f"no container references request {request}, so {idle}; {_ADVICE}"
        elif kinds == {ContainerKind.INIT}:
            yield (
                f"only init containers use request {request}, but its GPU stays reserved until the pod terminates; an app "
                "container can use the same request"
            )


def _unknown_and_unused(spec: JsonObject, known: set[str]) -> Iterator[str]:
    """Yields a warning for each claim that was not found and that no container references.

    A manifest can list the pod before its claim. Some drivers' claims, such as for networks, need no container.
    """
    containers = (*spec.entries("initContainers"), *spec.entries("containers"))
    used = {reference.text("name") for container in containers for reference in container.inner("resources").entries("claims")}
    for entry in spec.entries("resourceClaims"):
        if (name := entry.text("name")) not in known and name not in used:
            yield f"claim {name}: it was not found, and no container references it; if it is for a GPU, {_ADVICE}"
