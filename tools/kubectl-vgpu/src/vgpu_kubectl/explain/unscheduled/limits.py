"""Determines whether the GPU budget or a ResourceQuota of a namespace rejects a pod or its claims."""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial

from vgpu_kube import fields
from vgpu_kube.budgets import GpuBudget, is_allocated, owning_pod
from vgpu_kube.documents import Document
from vgpu_kube.fields import claim_names
from vgpu_kubectl.advice.budgets import parse_budgets
from vgpu_kubectl.advice.changes import is_running
from vgpu_kubectl.advice.controllers import find_controller
from vgpu_kubectl.advice.facts import Facts
from vgpu_kubectl.advice.replicas import replicas_of
from vgpu_kubectl.explain.reasons import Cause, Reason, about
from vgpu_kubectl.explain.reports import quote
from vgpu_kubectl.explain.unscheduled.tenant import limits, quotas, remedies, rollouts
from vgpu_kubectl.explain.unscheduled.tenant.view import NamespaceView
from vgpu_kubectl.model.events import Reported
from vgpu_kubectl.model.messages.explanation import Quote
from vgpu_kubectl.model.snapshot import Snapshot
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import Forbidden, NotFound


def read_view(api: Api, pod: Document, snapshot: Snapshot) -> NamespaceView:
    """Returns the view of the pod's namespace, with the pod's controller and the usage of its pods."""
    view, controller = read_namespace(api, pod["metadata"]["namespace"]), find_controller(api, pod)
    with suppress(Forbidden):  # the view would hide a lack of permission
        pods = api.in_full().list_all("pods", namespace=pod["metadata"]["namespace"]) if controller else ()
        controller = controller and replace(controller, has_running_pods=any(map(is_running, replicas_of(pod, pods))))
    return replace(view, controller=controller, snapshot=snapshot)


def read_namespace(api: Api, namespace: str) -> NamespaceView:
    """Returns a view without a controller. It has no pods or claims if the user cannot list them."""
    return view_of(Facts(api, namespace), namespace)


def view_of(facts: Facts, namespace: str) -> NamespaceView:
    """Works like `read_namespace`, and shares what these facts have read."""
    pods, claims = (partial(facts.objects, resource, namespace) for resource in ("pods", "resourceclaims"))
    return NamespaceView(
        controller=None,
        pods=pods,
        claims=claims,
        waiting=facts.waiting,
        sees_all_pods=facts.sees_all_pods,
        read_peaks=facts.peaks,
        find_oversized=facts.oversized_shares,
        protect_borrowers=facts.protect_borrowers,
    )


def explain_rejected_claims(
    api: Api, pod: Document, claims: Sequence[Document], reports: Sequence[Reported], view: NamespaceView
) -> list[Reason]:
    """Returns the cause and its remedies if a limit blocks the pod's claims, or else nothing.

    `claims` are those of the pod that exist, and the specs of those that have not been created. `reports` are the pod's current
    warnings.
    """
    for report in reports:
        if quota := limits.quota_that_cannot_count(report.message):
            return [limits.explain_wait(quota, quote(report))]
    lines = [line for report in reports for line in str(report).split("\n")]
    denial = next(filter(limits.denying_quota, lines), "") or next(filter(limits.is_budget_denial, lines), "")
    if not (quota := limits.denying_quota(denial)):
        return _explain_budget(api, pod, claims, denial, view)  # The webhook retries such a pod by itself.
    wanted = quotas.claim_usage([claim for claim in claims if not _exists(claim)])
    reasons = explain_quota(api, quota, pod, claims, view, wanted=wanted, denial=denial)
    # Only the creation of a claim has a long backoff. The scheduler retries an allocation within seconds.
    if view.has_remedies and not all(claim_names(pod).values()):
        return [*reasons, Reason(Cause.OBSTACLE_REMEDY, remedies.retry("Pod", pod))]
    return reasons


def explain_quota(  # noqa: PLR0913 - a pod and its claims count against different keys
    api: Api,
    name: str,
    pod: Document,
    claims: Sequence[Document],
    view: NamespaceView,
    *,
    wanted: Mapping[str, int],
    denial: str,
) -> list[Reason]:
    """Explains a quota that has rejected the pod or one of its claims. If the amounts are unknown, it quotes the `denial`."""
    with suppress(Forbidden, NotFound):
        quota = api.get(f"/api/v1/namespaces/{pod['metadata']['namespace']}/resourcequotas/{name}")
        if excesses := limits.exceeded_quota(quota, wanted, view):
            return limits.explain_excess(name, excesses, pod, claims, view)
    return _without_amounts(name, denial, pod, claims, view)


def _exists(claim: Document) -> bool:
    return bool(fields.mapping(claim, "metadata").get("name"))


def _explain_budget(api: Api, pod: Document, claims: Sequence[Document], denial: str, view: NamespaceView) -> list[Reason]:
    """Prefers current amounts to those of the denial, which may be older than the last change of the budget."""
    if not denial and (pod["spec"].get("schedulingGates") or all(map(is_allocated, claims))):
        return []
    excesses = None
    with suppress(Forbidden, NotFound):
        namespace = pod["metadata"]["namespace"]
        if budget := next(parse_budgets([api.get(f"/api/v1/namespaces/{namespace}")]), None):
            next(api.list_all("resourceclaims", namespace=namespace), None)  # the view would hide a lack of permission
            excesses = _find_excesses(api, budget, claims, _without_leftovers(view, pod, claims), is_denied=bool(denial))
            if excesses is None:
                excesses = limits.reported_excesses(denial, budget, view) or None
    if excesses:
        return limits.explain_excess("", excesses, pod, claims, view)
    if not denial:
        return []
    if excesses == []:
        # The webhook keeps the room of a lost pod for half a minute, for its replacement.
        soon = f"{limits.BUDGET} rejected it, but has room for it now, so it starts within a minute"
        return [Reason(Cause.OBSTACLE, soon, subject=limits.BUDGET_HAS_ROOM)]
    return _without_amounts("", denial, pod, claims, view)


def _find_excesses(
    api: Api, budget: GpuBudget, claims: Sequence[Document], view: NamespaceView, *, is_denied: bool
) -> list[limits.Excess] | None:
    """Returns what the webhook would reject now, or None if that is unknown."""
    if not claims:  # The scheduler creates the claim for an extended resource, and the user cannot see its class.
        return None
    calculator = Facts(api, budget.namespace).calculator
    if not is_denied and all(map(_exists, claims)):
        # The webhook has admitted these claims. It validates their allocation by its real size, against other allocations.
        if not calculator.has_one_size(claims):
            return None
        allocated = list(filter(is_allocated, view.claims()))
        view = replace(view, claims=lambda: allocated)
    return limits.exceeded_budget(budget, claims, view, calculator)


def _without_leftovers(view: NamespaceView, pod: Document, claims: Sequence[Document]) -> NamespaceView:
    """Omits a claim that an earlier attempt has created for the pod, if `claims` have its spec. It would count twice."""
    if all(map(_exists, claims)):
        return view
    uid = pod["metadata"].get("uid", "")
    return replace(view, claims=lambda: [claim for claim in view.claims() if (owning_pod(claim) or {}).get("uid") != uid])


def _without_amounts(quota: str, denial: str, pod: Document, claims: Sequence[Document], view: NamespaceView) -> list[Reason]:
    rollout = rollouts.explain_by_requests(pod, claims, view, lacks="quota")
    quoted = denial and Quote(limits.with_pod_names(denial, view))
    return [limits.explain_wait(quota, quoted), *about(Cause.OBSTACLE_REMEDY, [rollout])]
