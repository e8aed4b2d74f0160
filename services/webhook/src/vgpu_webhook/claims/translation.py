"""The mutator that makes claims for NVIDIA's DRA driver work with this one. It never rejects a claim.

Templates stay as they are. They then equal their manifests, and remain valid after a return to NVIDIA's driver.
"""

from vgpu_kube.requests import spreading, topology
from vgpu_webhook.admission import AdmissionResponse, Document, Review
from vgpu_webhook.claims.admin_access import can_redirect, redirected, requests_all_gpus
from vgpu_webhook.cluster.view import ClusterView


class ClaimTranslation:
    """Translates selectors and constraints, and redirects admin access to all GPUs."""

    def __init__(self, cluster: ClusterView) -> None:
        self._cluster = cluster

    async def __call__(self, review: Review) -> AdmissionResponse:
        written = review.object.get("spec") or {}
        spec = self._on_update(written, review.old_object["spec"]) if review.operation == "UPDATE" else self._on_create(written)
        return AdmissionResponse(patch=() if spec == written else ({"op": "replace", "path": "/spec", "value": spec},))

    def _on_create(self, written: Document) -> Document:
        classes = self._cluster.selectors_of_class
        if requests_all_gpus(written, classes) and can_redirect(self._cluster.offers, classes):
            return redirected(written)
        return self._cluster.claim_spec(written)

    def _on_update(self, written: Document, stored: Document) -> Document:
        """The stored spec, if the claim's manifest was applied again. Otherwise the API server reports the immutable spec.

        The nodes may have changed since the claim was created, so they do not decide.
        """
        is_admin = requests_all_gpus(written, self._cluster.selectors_of_class)
        spec = redirected(written) if is_admin else self._cluster.claim_spec(written)
        if name := topology.preferring_request(stored):  # components/packing has changed the claim too
            is_same = topology.without_preferences(spec, name) == topology.without_preferences(stored, name)
            return stored if is_same else written
        return stored if spec == spreading.without_levels(stored) else written
