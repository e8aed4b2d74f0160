"""Rejects a generated claim that a ResourceQuota does not count through its pod."""

from collections.abc import Sequence

from vgpu_kube import fields
from vgpu_kube.budgets import CORES_LABEL, MEMORY_LABEL, owning_pod
from vgpu_kube.connection import KubeApi
from vgpu_kube.errors import ApiRejected, ApiUnavailable
from vgpu_kube.pods.resource_claims import ENTRY_ANNOTATION
from vgpu_webhook.admission import AdmissionResponse, Document, Review
from vgpu_webhook.cluster.owners import find_pod
from vgpu_webhook.cluster.view import ClusterView
from vgpu_webhook.conversion.quota.policy.exemptions import ExemptionRules
from vgpu_webhook.conversion.quota.usage import QuotaUsage, list_quotas


class ClaimQuotaValidator:
    """Validates new claims, unless budgets have replaced the quota. Those count the claims themselves."""

    def __init__(self, api: KubeApi, cluster: ClusterView, *, short_form: QuotaUsage, legacy: QuotaUsage) -> None:
        self._api = api
        self._cluster = cluster
        self._rules = ExemptionRules(
            short_form=short_form.accounting, legacy=legacy.accounting, largest_device=legacy.largest_device
        )

    async def __call__(self, review: Review) -> AdmissionResponse:
        claim, namespace, owner = review.object, review.namespace, owning_pod(review.object)
        try:
            quotas = await self._quotas(namespace)
        except (ApiUnavailable, ApiRejected) as exc:
            return AdmissionResponse(errors=(f"the ResourceQuotas of namespace {namespace} cannot be evaluated: {exc}",))
        if not quotas or owner is None:  # the policy exempts only the claim controller, which sets an owner
            return AdmissionResponse()
        if (pod := await find_pod(self._api, namespace, owner)) is None:
            return AdmissionResponse(
                errors=(f"a ResourceQuota counts this claim by its pod {owner['name']}, which cannot be read",)
            )
        entry, requests = fields.annotations(claim).get(ENTRY_ANNOTATION, ""), self._cluster.read_requests(claim["spec"])
        errors = (self._rules.explain_uncounted(quota, pod, entry, requests) for quota in quotas)
        return AdmissionResponse(errors=tuple(filter(None, errors)))

    async def explain_planned(self, namespace: str, mark: str, templates: Sequence[Document]) -> list[str]:
        """Returns the denials that await a workload's pods, which will get the label `mark` and these templates."""
        requests = [request for template in templates for request in self._cluster.read_requests(template["spec"]["spec"])]
        try:
            quotas = await self._quotas(namespace) if requests else []
        except ApiUnavailable, ApiRejected:
            return []
        return [error for quota in quotas if (error := self._rules.explain_unmarked(quota, (mark,), requests))]

    async def _quotas(self, namespace: str) -> list[Document]:
        labels = fields.labels(self._cluster.namespaces.get("", namespace) or {})
        if MEMORY_LABEL in labels and CORES_LABEL in labels:
            return []
        return [quota for quota in await list_quotas(self._api, namespace) if self._rules.applies(quota, labels)]
