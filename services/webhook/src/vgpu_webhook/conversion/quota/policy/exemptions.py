"""Whether a ResourceQuota counts a claim that the admission policies exempt from it. Pure.

A policy cannot read the pod, so it exempts each generated claim with the conversion's label and request names.
"""

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from itertools import chain

from vgpu_kube import fields
from vgpu_kube.pods import quota_keys
from vgpu_kube.pods.short_form import generated_templates
from vgpu_webhook.admission import Document
from vgpu_webhook.conversion.quota.policy.charges import Accounting
from vgpu_webhook.conversion.quota.policy.records import LargestDevice, Requests, is_recorded


@dataclass(frozen=True, slots=True, kw_only=True)
class ExemptionRules:
    """The rules for the claims of both conversions."""

    short_form: Accounting
    legacy: Accounting
    largest_device: LargestDevice

    def applies(self, quota: Document, labels: Collection[str]) -> bool:
        """Whether the quota limits GPUs, and the budgets among its namespace's `labels` do not lift it."""
        return bool((_limits_gpus(quota) or self._accountings(quota)) and quota_keys.missing_budgets(quota, labels))

    def explain_uncounted(self, quota: Document, pod: Document, entry: str, requests: Requests) -> str:
        """Returns the error for the pod's claim `entry`, which has these requests. "" if the quota allows it."""
        marks = fields.labels(pod) if entry in generated_templates(pod["spec"]) else {}
        counting = [accounting for accounting in self._accountings(quota) if accounting.settings.mark in marks]
        for accounting in counting:
            if not is_recorded(pod, entry, requests, accounting, self.largest_device):
                return _denial(
                    quota,
                    f"the pod's annotation {accounting.settings.mark} does not cover the claim, so create the pod from its "
                    "original manifest, with one set of resource names",
                )
        return self.explain_unmarked(quota, marks, requests)

    def explain_unmarked(self, quota: Document, marks: Collection[str], requests: Requests) -> str:
        """Returns the error for the claims of a pod with these labels, if the quota counts neither them nor the pod."""
        class_keys = {f"{asked.device_class}.deviceclass.resource.k8s.io/devices" for asked in chain(*requests)}
        needs_pod = self.short_form.hard([quota]) or (_limits_gpus(quota) and not class_keys <= quota["spec"]["hard"].keys())
        is_counted = any(accounting.settings.mark in marks for accounting in self._accountings(quota))
        return _denial(quota) if needs_pod and not is_counted else ""

    def _accountings(self, quota: Document) -> Sequence[Accounting]:
        return [accounting for accounting in (self.short_form, self.legacy) if accounting.hard([quota])]


def _limits_gpus(quota: Document) -> bool:
    return quota_keys.has_key(quota, quota_keys.GPUS)


def _denial(quota: Document, *remedies: str) -> str:
    """Starts like the policies' denial, by which `kubectl vgpu why` recognizes both."""
    name, namespace = quota["metadata"]["name"], quota["metadata"]["namespace"]
    labels = " ".join(quota_keys.missing_budgets(quota, ()))
    budget = f"an administrator can allow it with a budget: kubectl label namespace {namespace} {labels}"
    cause = f"the ResourceQuota {name} limits the GPUs of this namespace, but cannot count this request"
    return "; ".join((cause, *remedies, budget))
