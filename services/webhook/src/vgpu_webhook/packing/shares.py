"""Makes the shares of a new claim spread over a node's GPUs, if its GPU policy says so. It never rejects a claim.

Templates stay as they are, because Kueue reads them and cannot count alternatives.
"""

from vgpu_kube import fields
from vgpu_kube.budgets import owning_pod
from vgpu_kube.cluster.kept import has_extension
from vgpu_kube.connection import KubeApi
from vgpu_kube.pods.resource_claims import ENTRY_ANNOTATION
from vgpu_kube.scheduling.extended import extended_claim
from vgpu_webhook.admission import AdmissionResponse, Document, Review
from vgpu_webhook.cluster.owners import find_pod
from vgpu_webhook.cluster.unshared import explain_unshared
from vgpu_webhook.cluster.view import ClusterView
from vgpu_webhook.packing.policy.choice import GpuPolicy, choose_gpu_policy
from vgpu_webhook.packing.policy.spreading import MOST_REQUESTS, Requests, is_search_safe, plan_restoration, plan_spreading

_MOST_CLAIMS = MOST_REQUESTS + 1  # with a claim for hotplug; each may take a request to the API server


class ShareSpreading:
    """Mutates claims. `default` is the cluster's policy, and `legacy_domain` the prefix of vgpu-manager's annotations."""

    def __init__(self, api: KubeApi, cluster: ClusterView, default: GpuPolicy, *, legacy_domain: str) -> None:
        self._api = api
        self._cluster = cluster
        self._default = default
        self._legacy_domain = legacy_domain

    async def __call__(self, review: Review) -> AdmissionResponse:
        claim, spec = review.object, review.object["spec"]
        if review.operation == "UPDATE":
            return AdmissionResponse(patch=plan_restoration(spec, review.old_object["spec"]))
        requests = self._cluster.read_requests(spec)
        patch = () if has_extension(spec) or self._lacks_consumable_capacity() else plan_spreading(spec, requests)
        if not patch:
            return AdmissionResponse()
        owner, entry = owning_pod(claim), fields.annotations(claim).get(ENTRY_ANNOTATION)
        if owner is None or entry is None:
            return AdmissionResponse(patch=patch if self._spreads_alone(claim, requests) else ())
        pod = await find_pod(self._api, review.namespace, owner)
        return AdmissionResponse(patch=patch if pod and await self._spreads_in(pod, claim, entry, requests) else ())

    def _lacks_consumable_capacity(self) -> bool:
        """Whether the cluster cannot share a device. The API server then drops the levels, and a claim gets a whole GPU."""
        return any(explain_unshared(self._cluster.hardware.devices))

    def _spreads_alone(self, claim: Document, requests: Requests) -> bool:
        """Whether a claim without a template spreads.

        It must opt in itself, because its pods are unknown, and its spec would differ from its manifest.
        """
        policy = choose_gpu_policy({}, claim, {}, GpuPolicy.NONE, legacy_domain=self._legacy_domain).policy
        has_defects = bool(self._cluster.scheduler.assumed_defects)
        return policy is GpuPolicy.SPREAD and not has_defects and is_search_safe(requests, has_defects=False)

    async def _spreads_in(self, pod: Document, claim: Document, entry: str, requests: Requests) -> bool:
        namespace = self._cluster.namespaces.get("", pod["metadata"]["namespace"]) or {}
        choice = choose_gpu_policy(pod, claim, namespace, self._default, legacy_domain=self._legacy_domain)
        if choice.policy is not GpuPolicy.SPREAD or (others := await self._other_requests(pod, entry)) is None:
            return False
        return is_search_safe((*requests, *others), has_defects=bool(self._cluster.scheduler.assumed_defects))

    async def _other_requests(self, pod: Document, entry: str) -> Requests | None:
        """Lists what the pod requests beside the claim of this entry. None if that is unknown, or certainly too much."""
        entries = pod["spec"].get("resourceClaims") or ()
        if len(entries) > _MOST_CLAIMS:
            return None
        requests = list(self._cluster.read_requests(extended_claim(pod, self._cluster.classes)))
        for sibling in (sibling for sibling in entries if sibling["name"] != entry):
            if (spec := await self._cluster.find_claim_spec(pod["metadata"]["namespace"], sibling)) is None:
                return None
            requests += self._cluster.read_requests(spec)
        return requests
