"""Validates a pod with its claims: when it is created, and again when the scheduler reserves a claim for it.

Which alternative a request gets, and which other pods have the claim, is known only at allocation. A rejection then stops the
scheduler, which reports the error in an Event of the pod and retries later.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from itertools import chain, islice

from vgpu_kube import fields
from vgpu_kube.allocation import reserved_pods
from vgpu_kube.budgets import owning_pod
from vgpu_kube.documents import MAX_FINDINGS
from vgpu_kube.pods.claims import pod_ref
from vgpu_kube.pods.container_rules import ContainerRules
from vgpu_kube.pods.resource_claims import ENTRY_ANNOTATION
from vgpu_state.claims import PodRef
from vgpu_state.errors import MalformedInput
from vgpu_webhook.admission import AdmissionResponse, Document, Review
from vgpu_webhook.cluster.view import ClusterView
from vgpu_webhook.cluster.workloads import as_warnings, pod_of
from vgpu_webhook.pods.claim_finder import ClaimFinder
from vgpu_webhook.pods.policy.dropped_claims import explain_dropped_entries, explain_dropped_references
from vgpu_webhook.pods.policy.hotplug import explain_privileges
from vgpu_webhook.pods.policy.mps import explain_mps
from vgpu_webhook.pods.policy.pod_rules import PodEnvironment, faults_of_pod, faults_with_other_pods
from vgpu_webhook.pods.policy.preload import explain_replaced_lists
from vgpu_webhook.pods.policy.replicas import explain_replicas
from vgpu_webhook.pods.policy.used_claims import UsedClaim, gpus_beside_claims
from vgpu_webhook.pods.policy.waste import explain_waste
from vgpu_webhook.pods.without_nri import node_without_nri
from vgpu_webhook.search.guard import explain_search

TRUSTED = "manager.nvidia.com/trusted"
"""The label of a namespace whose pods may have shares in containers that could bypass their limits."""


class PodValidator:
    """Validates pods, workloads and reservations. `rules` are what the nodes allow."""

    def __init__(self, finder: ClaimFinder, cluster: ClusterView, rules: ContainerRules) -> None:
        self._finder = finder
        self._cluster = cluster
        self._rules = rules

    async def validate_new_pod(
        self, review: Review, planners: Iterable[Callable[[Document], Sequence[Document]]]
    ) -> AdmissionResponse:
        """Validates a new pod. A dry run creates no templates for a converted pod, so `planners` supply them."""
        pod, document = pod_ref(review.object), review.object
        planned = [template for plan in planners for template in plan(document)] if review.is_dry_run else []
        claims = await self._finder.claims_of(pod, document, planned=planned)
        faults = [*await self._faults(pod, document, claims), *self._explain_search(document, claims)]
        faults += explain_dropped_references(document, claims)
        return _answer(faults, chain(explain_dropped_entries(document), self._warnings(document, claims)))

    async def review_workload(self, review: Review) -> AdmissionResponse:
        """Warns about the pods of a workload. Other pods on its claims are ignored, because its new pods may replace them."""
        document = pod_of(review.object)
        pod = pod_ref(document)
        claims = await self._finder.claims_of(pod, document)
        faults = _own_faults(document, claims, self._place(pod, document, claims)) + self._explain_search(document, claims)
        warnings = chain(explain_replicas(review.resource, review.object, claims), self._warnings(document, claims))
        return as_warnings(_answer(faults, warnings))

    async def validate_reservation(self, review: Review) -> AdmissionResponse:
        """Validates the pods for which a claim is being reserved. Those that already had it are not validated again."""
        before = {pod.uid for pod in reserved_pods(review.old_object)}
        arriving = [pod for pod in reserved_pods(review.object) if pod.uid not in before]
        faults: list[str] = []
        for pod, document in (await self._finder.pods(arriving)).items():
            faults += await self._faults(pod, document, await self._finder.claims_of(pod, document, newest=review.object))
        return _answer(faults)

    async def validate_owner(self, review: Review) -> AdmissionResponse:
        """Applies the search limit to the pod of a generated claim. The pod may have been created before its templates."""
        owner = owning_pod(review.object) if self._cluster.hardware.dynamic_nodes else None
        if owner is None or ENTRY_ANNOTATION not in fields.annotations(review.object):
            return AdmissionResponse()
        wanted = pod_ref({"metadata": {"namespace": review.namespace, "name": owner["name"], "uid": owner["uid"]}})
        for pod, document in (await self._finder.pods([wanted])).items():
            return _answer(self._explain_search(document, await self._finder.claims_of(pod, document)))
        return AdmissionResponse()

    def _explain_search(self, document: Document, claims: Sequence[UsedClaim]) -> list[str]:
        return explain_search(self._cluster, {claim.entries[0]: claim.source.claim["spec"] for claim in claims}, pod=document)

    async def validate_planned(self, document: Document, templates: Sequence[Document]) -> AdmissionResponse:
        """The errors of a workload's converted pod, whose `templates` do not exist yet."""
        try:
            pod = pod_ref(document)
            claims = await self._finder.claims_of(pod, document, planned=templates)
        except MalformedInput as exc:  # the API server validates the workload only after the mutating webhooks
            return AdmissionResponse(errors=(str(exc),))
        return _answer(_own_faults(document, claims, self._place(pod, document, claims)))

    async def _faults(self, pod: PodRef, document: Document, claims: Sequence[UsedClaim]) -> Sequence[str]:
        place = self._place(pod, document, claims)
        errors = _own_faults(document, claims, place)
        for claim in claims:
            errors += faults_with_other_pods(claim, await self._finder.other_users(claim), place)
        return errors

    def _warnings(self, document: Document, claims: Sequence[UsedClaim]) -> Iterable[str]:
        waste = explain_waste(document, claims, has_dynamic_mig=bool(self._cluster.hardware.dynamic_nodes))
        return chain(explain_mps(claims).warnings, waste, explain_replaced_lists(document, claims))

    def _place(self, pod: PodRef, document: Document, claims: Sequence[UsedClaim]) -> PodEnvironment:
        namespace = self._cluster.namespaces.get("", pod.namespace) or {}
        is_trusted = fields.labels(namespace).get(TRUSTED) == "true"
        return PodEnvironment(
            rules=replace(self._rules, runtime_handlers=("*",), allows_privileged=True) if is_trusted else self._rules,
            runtime_handler=self._cluster.runtime_classes.get("", document["spec"].get("runtimeClassName", "")) or "",
            node_without_nri=node_without_nri(claims, self._cluster),
            extended=gpus_beside_claims(document),
        )


def _own_faults(document: Document, claims: Sequence[UsedClaim], place: PodEnvironment) -> list[str]:
    errors = islice(faults_of_pod(claims, place), MAX_FINDINGS)
    return [*errors, *explain_privileges(document, claims), *explain_mps(claims).errors]


def _answer(faults: Iterable[str], warnings: Iterable[str] = ()) -> AdmissionResponse:
    errors = tuple(islice(dict.fromkeys(faults), MAX_FINDINGS))
    return AdmissionResponse(errors=errors, warnings=() if errors else tuple(islice(warnings, MAX_FINDINGS)))
