"""Explains a pod that the GPU budget or a ResourceQuota of its namespace blocks, and what would let it start. Pure."""

import re
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from vgpu_kube import fields
from vgpu_kube.budgets import Amount, GpuBudget, owning_pod
from vgpu_kube.documents import Document
from vgpu_kube.extension import target_of_claim
from vgpu_kube.fields import claim_names
from vgpu_kube.pods import short_form
from vgpu_kube.quantity import round_up_to_mib
from vgpu_kube.scheduling.resources import pod_requests
from vgpu_kube.share_size import MIN_MEMORY_BYTES
from vgpu_kubectl.advice.budgets import ChargeCalculator, charged_claims
from vgpu_kubectl.advice.peaks import floor_of
from vgpu_kubectl.advice.replicas import replicas_of
from vgpu_kubectl.explain.reasons import Cause, Reason, about
from vgpu_kubectl.explain.unscheduled.tenant import remedies, rollouts, smaller
from vgpu_kubectl.explain.unscheduled.tenant.quotas import claim_usage, pod_usage, resource_of_key
from vgpu_kubectl.explain.unscheduled.tenant.view import (
    NamespaceView,
    gpu_requests,
    plain_gpu_containers,
    share_containers,
    short_forms,
)
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.amounts import format_quantity, quantity
from vgpu_kubectl.model.documents import WHOLE_GPU_RESOURCE
from vgpu_kubectl.model.messages.explanation import Explanation, It, Part, Step
from vgpu_kubectl.model.objects import denials
from vgpu_kubectl.model.sizes import RequestedTotals
from vgpu_kubectl.model.snapshot import full_name
from vgpu_kubectl.output.lists import listed
from vgpu_state.units import GIB, MIB

BUDGET = "the GPU budget of its namespace"
BUDGET_HAS_ROOM = "budget has room"  # the subject of the reasons about a rejected pod that fits now
SOONER = "to start it sooner, stop or shrink other pods, or ask an administrator to raise the budget"
# The API server's messages. Source: Kubernetes, apiserver/pkg/admission/plugin: resourcequota and webhook/errors.
_QUOTA_DENIAL = re.compile(r"exceeded quota: ([a-z0-9][a-z0-9.-]*)")
# Source: deploy/kustomize/base/quotas.yaml
_UNCOUNTABLE = re.compile(r"the ResourceQuota ([a-z0-9][a-z0-9.-]*) limits [^,;]*, but cannot count this request")
_BUDGET_DENIAL = re.compile(r'-budget\.(?:allocations\.)?manager\.nvidia\.com" denied')


@dataclass(frozen=True, slots=True, kw_only=True)
class Excess:
    """A limit that a pod would exceed.

    `resource` is a name in a pod's limits, or a quota's key. `holders` are pods or claims. `reported_free` is set if the figures
    come from the webhook's denial. That omits the usage if the request alone exceeds the limit.
    """

    resource: str
    requested: int
    used: int
    limit: int
    holders: Mapping[str, int]
    reported_free: int | None = None

    @property
    def free(self) -> int:
        return self.limit - self.used if self.reported_free is None else self.reported_free

    def fits_without(self, *names: str) -> bool:
        return self.requested <= self.free + sum(self.holders.get(name, 0) for name in names)


def denying_quota(message: str) -> str:
    """Returns the name of the ResourceQuota in a rejection, or ""."""
    match = _QUOTA_DENIAL.search(message)
    return match[1] if match else ""


def quota_that_cannot_count(message: str) -> str:
    """Returns the name of the ResourceQuota in a rejection of a request that would escape it, or ""."""
    match = _UNCOUNTABLE.search(message)
    return match[1] if match else ""


def is_budget_denial(message: str) -> bool:
    return _BUDGET_DENIAL.search(message) is not None


def exceeded_budget(
    budget: GpuBudget,
    claims: Sequence[Document],
    view: NamespaceView,
    calculator: ChargeCalculator,
) -> list[Excess] | None:
    """Returns the limits that a pod with these claims would exceed, or None if that depends on an unknown size of a GPU."""
    own = {fields.mapping(claim, "metadata").get("name") for claim in claims}
    waiting = (pod for pod in view.pods() if not pod["spec"].get("nodeName") and not fields.has_terminated(pod))
    others = [claim for claim in charged_claims(view.claims(), lambda: waiting) if claim["metadata"]["name"] not in own]
    wanted, taken = calculator.exact(claims), calculator.exact(others)
    if wanted is None or taken is None:
        return None
    budget, excesses = budget.with_rounding(sum((*wanted, *taken), Amount())), []
    for resource, field in ((short_form.MEMORY, "memory_bytes"), (short_form.CORES, "cores_percent")):
        holders = Counter[str]()
        for claim, amount in zip(others, taken, strict=True):
            holders[_holder_of(claim)] += getattr(amount, field)
        requested, limit = sum(getattr(amount, field) for amount in wanted), getattr(budget, field)
        if requested and limit is not None:
            excesses.append(Excess(resource=resource, requested=requested, used=holders.total(), limit=limit, holders=+holders))
    return [excess for excess in excesses if not excess.fits_without()]


def reported_excesses(denial: str, budget: GpuBudget, view: NamespaceView) -> list[Excess]:
    """Returns the limits with the webhook's own figures. Returns none if the budget has changed or a named claim is gone."""
    holder_by_claim = {claim["metadata"]["name"]: _holder_of(claim) for claim in view.claims()}
    excesses = []
    for figures in denials.parse_figures(denial):
        limit, rounding = (budget.memory_bytes, MIB - 1) if figures.resource == short_form.MEMORY else (budget.cores_percent, 0)
        if limit is None or abs(limit - figures.limit) > rounding or not figures.claims.keys() <= holder_by_claim.keys():
            return []
        holders = Counter[str]()
        for claim, amount in figures.claims.items():
            holders[holder_by_claim[claim]] += amount
        free = figures.free or min(figures.limit - figures.used, 0)  # A denial omits it if nothing fits.
        amounts = {"requested": figures.requested, "used": figures.used, "limit": figures.limit, "reported_free": free}
        excesses.append(Excess(resource=figures.resource, holders=holders, **amounts))
    return excesses


def with_pod_names(denial: str, view: NamespaceView) -> str:
    """Returns the webhook's denial with each generated claim that holds the budget replaced by its pod."""
    holder_by_claim = {claim["metadata"]["name"]: _holder_of(claim) for claim in view.claims()}
    return denials.rename_claims(denial, holder_by_claim)


def exceeded_quota(quota: Document, wanted: Mapping[str, int], view: NamespaceView) -> list[Excess]:
    """Returns the limits of the quota that `wanted` would exceed. `wanted` comes from `pod_usage` or `claim_usage`."""
    status, excesses = quota.get("status") or {}, []
    live = (pod for pod in view.pods() if not fields.has_terminated(pod))
    usage = {pod["metadata"]["name"]: pod_usage(pod, view.snapshot) + claim_usage(view.claims_of(pod)) for pod in live}
    for key, limit in (quota["spec"].get("hard") or {}).items():
        resource = resource_of_key(key)
        holders = {name: amounts[resource] for name, amounts in usage.items() if amounts[resource]}
        used = quantity(fields.mapping(status, "used").get(key, 0))
        if requested := wanted.get(resource):
            excesses.append(Excess(resource=resource, requested=requested, used=used, limit=quantity(limit), holders=holders))
    return [excess for excess in excesses if not excess.fits_without()]


def explain_wait(quota: str, *details: Part) -> Reason:
    """Returns that the pod waits for the ResourceQuota of this name, or for the budget if it is ""."""
    return Reason(Cause.OBSTACLE if quota else Cause.BUDGET, It(f"waits for {_name_limit(quota)}"), *details)


def explain_excess(
    quota: str, found: Sequence[Excess], pod: Document, claims: Sequence[Document], view: NamespaceView
) -> list[Reason]:
    """Returns the cause, and the simplest remedy if the view has remedies. `quota` is as for `explain_wait`."""
    amounts = Explanation(*map(_amounts, found)).after(It(f"waits for {_name_limit(quota)}: "))
    advice = _explain_remedies(found, pod, claims, view) if view.has_remedies else ()
    return [Reason(Cause.OBSTACLE if quota else Cause.BUDGET, amounts), *about(Cause.OBSTACLE_REMEDY, advice)]


def _name_limit(quota: str) -> str:
    return f"the ResourceQuota {quota}" if quota else BUDGET


def _explain_remedies(found: Sequence[Excess], pod: Document, claims: Sequence[Document], view: NamespaceView) -> list[Part]:
    leaving = [neighbor["metadata"]["name"] for neighbor in view.pods() if "deletionTimestamp" in neighbor["metadata"]]
    if leaving and all(excess.fits_without(*leaving) for excess in found):
        return [f"it will fit once these pods have terminated: {listed(sorted(leaving))}"]
    old = {predecessor["metadata"]["name"]: full_name(predecessor) for predecessor in view.predecessors(pod)}
    old = {name: shown for name, shown in old.items() if any(name in excess.holders for excess in found)}
    if old and all(excess.fits_without(*old) and _for_each_replica(excess, pod, view) >= excess.requested for excess in found):
        is_enough = all(excess.fits_without(name) for excess in found for name in old)
        return [
            rollouts.explain_rollout(pod, list(old.values()), view, lacks="quota", is_one_pod_enough=is_enough, claims=claims)
        ]
    if stuck := _find_unscheduled_holders(found, pod, view):
        fact = f"pods that have no node hold what it lacks: {listed(stuck)}"
        command = f"kubectl vgpu why {stuck[0]} -n {pod['metadata']['namespace']}"
        return [Explanation(fact, Step("delete them, or find out why they wait", (command,)))]
    is_possible = all(excess.requested <= excess.limit for excess in found)
    general = Explanation(f"{'stop or shrink other pods, or ' * is_possible}ask an administrator to raise the limit")
    first, *others = *_shrink(found, pod, claims, view), *_share_instead(found, pod, view), general
    remedy = Explanation(first, *(other.after("otherwise ") for other in others))
    return [remedy, *(_explain_overtaking(found, pod, view) if is_possible else ())]


def _find_unscheduled_holders(found: Sequence[Excess], pod: Document, view: NamespaceView) -> list[str]:
    """Returns the pods of other workloads that hold the limit without a node, if the pod would fit without them."""
    own = {replica["metadata"]["name"] for replica in replicas_of(pod, view.pods())}
    waiting = {other["metadata"]["name"] for other in view.pods() if not other["spec"].get("nodeName")} - own
    names = sorted({name for excess in found for name in excess.holders if name in waiting})
    return names if all(excess.fits_without(*names) for excess in found) else []


def _explain_overtaking(found: Sequence[Excess], pod: Document, view: NamespaceView) -> Iterator[Explanation]:
    """Names the smaller pods that were created after the pod, and have started. Neither a budget nor a quota saves up room."""
    created = pod["metadata"].get("creationTimestamp")
    later = (other for other in view.pods() if created and other["metadata"].get("creationTimestamp", "") > created)
    smaller_pods = {name for excess in found for name, amount in excess.holders.items() if amount < excess.requested}
    owners = {name: fields.controller(other) or {} for other in later if (name := other["metadata"]["name"]) in smaller_pods}
    if not owners:
        return
    remedy = Explanation("to let it start, submit no more of them until enough have ended")
    # A Job replaces each pod that ends or is deleted, without a new submission.
    if jobs := sorted({f"job/{owner['name']}" for owner in owners.values() if owner.get("kind") == "Job"}):
        remedy = Explanation(
            remedy,
            f"a Job creates more of them until it is complete, so wait for {listed(jobs)}, or set spec.suspend to true there "
            f"until this pod has started",
            "suspending a Job stops its running pods",
        )
    yield (
        Explanation(
            f"smaller pods that were created after it have passed it: {listed(sorted(owners))}",
            "a pod that fits never waits for a larger one, whatever its priority",
            remedy,
        )
    )


def _for_each_replica(excess: Excess, pod: Document, view: NamespaceView) -> int:
    """Returns what the limit allows each pod of the template, once an edit has replaced those that exist."""
    held = sum(excess.holders.get(replica["metadata"]["name"], 0) for replica in replicas_of(pod, view.pods()))
    return (excess.free + held) // view.count_replicas(pod)


def _holder_of(claim: Document) -> str:
    """Returns the pod with which the claim ends, or else the claim's name. An extension ends with its target."""
    if target := target_of_claim(claim):
        return target.pod.name
    return str((owning_pod(claim) or claim["metadata"])["name"])


def _amounts(excess: Excess) -> str:
    def shown(amount: int) -> str:
        if excess.resource != short_form.MEMORY:
            return f"{amount} %" if excess.resource == short_form.CORES else str(amount)
        return format_quantity(amount)

    names = {short_form.MEMORY: "GPU memory", short_form.CORES: "the compute of a GPU"}
    requested = round_up_to_mib(excess.requested) if excess.resource == short_form.MEMORY else excess.requested
    wanted = f"it requests {shown(requested)} of {names.get(excess.resource, excess.resource)}"
    if excess.requested > excess.limit:
        return f"{wanted}, and the limit is {shown(excess.limit)}"
    largest = sorted(excess.holders.items(), key=lambda pair: (-pair[1], pair[0]))
    who = f" ({listed([markup(t'{name} {shown(amount)}') for name, amount in largest])})" if largest else ""
    return markup(t"{wanted}, and {shown(excess.used)} of {shown(excess.limit)} are in use{who}")


def _shrink(excesses: Sequence[Excess], pod: Document, claims: Sequence[Document], view: NamespaceView) -> Iterator[Explanation]:
    """Yields the remedy with the largest share that fits for all replicas, if the pod has a single request for shares."""
    counts = [asked.count for asked in gpu_requests(claims)]
    counts = counts or [quantity(short_form.written_count(limits)) for limits in short_forms(pod).values()]
    users = share_containers(pod)
    if len(counts) != 1 or len(users) != 1 or not counts[0]:
        return
    least = {short_form.MEMORY: MIN_MEMORY_BYTES, short_form.CORES: 1}
    free: dict[str, int] = {}
    for excess in excesses:
        free[excess.resource] = min(_for_each_replica(excess, pod, view) // counts[0], free.get(excess.resource, excess.limit))
    is_smaller = all(free[excess.resource] * counts[0] < excess.requested for excess in excesses)
    if is_smaller and all(resource in least and amount >= least[resource] for resource, amount in free.items()):
        yield smaller.explain_within(
            pod, users[0], view, RequestedTotals(free.get(short_form.MEMORY), free.get(short_form.CORES))
        )


def _share_instead(excesses: Sequence[Excess], pod: Document, view: NamespaceView) -> Iterator[Explanation]:
    """Yields the largest share that fits, if only memory is short and one container requests whole GPUs."""
    users = plain_gpu_containers(pod)
    lacks_only_memory = all(excess.resource == short_form.MEMORY for excess in excesses)
    if len(users) != 1 or claim_names(pod) or short_forms(pod) or not lacks_only_memory:
        return
    free = min(_for_each_replica(excess, pod, view) for excess in excesses)
    size_bytes = free // max(int(pod_requests(pod).get(WHOLE_GPU_RESOURCE, 1)), 1) // GIB * GIB
    floor_bytes = floor_of(view.peaks_of(pod, users[0])).memory_bytes
    if size_bytes > 0 and floor_bytes is not None and floor_bytes <= size_bytes:
        change = remedies.share(pod, users[0], view, memory_bytes=size_bytes)
        yield change.after(f"if a share of {format_quantity(size_bytes)} is enough, ")
