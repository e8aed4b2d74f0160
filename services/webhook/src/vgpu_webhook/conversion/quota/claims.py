"""Rejects a claim that the admission policies exempt from a ResourceQuota, unless the quota counts it through its pod.

A policy cannot read the pod, so it exempts each generated claim with the conversion's label and request names.
"""

from __future__ import annotations

import re
from itertools import chain

from vgpu_kube import fields
from vgpu_kube.budgets import MEMORY_LABEL, owning_pod
from vgpu_kube.connection import KubeApi
from vgpu_kube.errors import ApiRejected, ApiUnavailable
from vgpu_kube.pods.resource_claims import ENTRY_ANNOTATION
from vgpu_kube.pods.short_form import generated_templates
from vgpu_webhook.admission import AdmissionResponse, Document, Review
from vgpu_webhook.cluster.owners import find_pod
from vgpu_webhook.cluster.view import ClusterView
from vgpu_webhook.conversion.quota.policy.records import Requests, is_recorded
from vgpu_webhook.conversion.quota.usage import QuotaUsage, list_quotas

# Source: deploy/kustomize/base/quotas.yaml
_GPU_KEY = re.compile("^requests[.]nvidia[.]com/v?gpu|^limits[.]nvidia[.]com/gpu(mem|cores)$")


class ClaimQuotaValidator:
    """Validates new claims in namespaces without a budget. A budget counts the claims themselves."""

    def __init__(self, api: KubeApi, cluster: ClusterView, *, short_form: QuotaUsage, legacy: QuotaUsage) -> None:
        self._api = api
        self._cluster = cluster
        self._short_form = short_form
        self._usages = (short_form, legacy)

    async def __call__(self, review: Review) -> AdmissionResponse:
        namespace, owner = review.namespace, owning_pod(review.object)
        try:
            quotas = [quota for quota in await list_quotas(self._api, namespace) if self._is_relevant(quota)]
        except (ApiUnavailable, ApiRejected) as exc:
            return AdmissionResponse(errors=(f"the ResourceQuotas of namespace {namespace} cannot be evaluated: {exc}",))
        if not quotas or owner is None:  # the policy exempts only the claim controller, which sets an owner
            return AdmissionResponse()
        if (pod := await find_pod(self._api, namespace, owner)) is None:
            return AdmissionResponse(
                errors=(f"a ResourceQuota counts this claim by its pod {owner['name']}, which cannot be read",)
            )
        entry = fields.annotations(review.object).get(ENTRY_ANNOTATION, "")
        requests = self._cluster.read_requests(review.object["spec"])
        command = f"kubectl label namespace {namespace} {MEMORY_LABEL}=SIZE"
        return AdmissionResponse(
            errors=tuple(
                f"the ResourceQuota {quota['metadata']['name']} limits the GPUs of this namespace, but cannot count this "
                f"request; {remedy}an administrator can allow it with a budget: {command}"
                for quota in quotas
                if (remedy := self._find_remedy(quota, pod, entry, requests)) is not None
            )
        )

    def _is_relevant(self, quota: Document) -> bool:
        return _limits_gpus(quota) or any(usage.accounting.hard([quota]) for usage in self._usages)

    def _find_remedy(self, quota: Document, pod: Document, entry: str, requests: Requests) -> str | None:
        """Returns None if the quota allows the claim. Otherwise what the pod's author can do, which may be nothing."""
        marks = fields.labels(pod) if entry in generated_templates(pod["spec"]) else {}
        counting = [usage for usage in self._usages if usage.accounting.settings.mark in marks and usage.accounting.hard([quota])]
        for usage in counting:
            if not is_recorded(pod, entry, requests, usage.accounting, usage.largest_device):
                return (
                    f"the pod's annotation {usage.accounting.settings.mark} does not cover the claim, so create the pod from its "
                    "original manifest, with one set of resource names, or "
                )
        class_keys = {f"{asked.device_class}.deviceclass.resource.k8s.io/devices" for asked in chain(*requests)}
        is_uncounted = _limits_gpus(quota) and not class_keys <= quota["spec"]["hard"].keys()
        return "" if not counting and (is_uncounted or self._short_form.accounting.hard([quota])) else None


def _limits_gpus(quota: Document) -> bool:
    return any(map(_GPU_KEY.match, fields.mapping(quota, "spec", "hard")))
