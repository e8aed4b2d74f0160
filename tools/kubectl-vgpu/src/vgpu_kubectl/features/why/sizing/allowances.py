"""Counts how many of a proposal's pods the GPU budget and the ResourceQuotas of their namespace admit. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, replace

from vgpu_kube import fields
from vgpu_kube.budgets import CORES_LABEL, MEMORY_LABEL, Amount, is_allocated, owning_pod
from vgpu_kube.documents import Document
from vgpu_kube.extension import target_of_claim
from vgpu_kube.pods.quota_scopes import is_in_scope
from vgpu_kubectl.features.why.placement import Names
from vgpu_kubectl.features.why.sizing.pace import Pace, Space, plan_pace
from vgpu_kubectl.features.why.sizing.proposal import NewPod, Proposal
from vgpu_kubectl.features.why.sizing.state import ClusterState, Namespace
from vgpu_kubectl.features.why.snapshot import full_name, holders_of
from vgpu_kubectl.features.why.tenant.quotas import quota_amount, quota_usage, resource_of_key
from vgpu_kubectl.model.amounts import format_quantity
from vgpu_kubectl.output.lists import listed
from vgpu_state import driver

_BUDGET = "the namespace's GPU budget"


@dataclass(frozen=True, slots=True, kw_only=True)
class Allowance:
    """One limit of a budget or a quota. Each new pod takes `each` of it. `holders` account for all or a part of `used`."""

    name: str
    resource: str
    limit: int
    used: int
    holders: Counter[str]
    each: int

    def count(self, gone: Names) -> int:
        """Returns how many new pods it admits once these pods are gone."""
        return max(self.limit - self.used + self.held_by(gone), 0) // self.each

    def held_by(self, pods: Names) -> int:
        return sum(self.holders[name] for name in pods)

    def pace(self, proposal: Proposal) -> Pace:
        old = frozenset(map(full_name, proposal.running))
        return plan_pace([Space(old, lambda gone: self.count(gone | (proposal.leaving - old)))], waiting=proposal.waiting)

    def explain(self, proposal: Proposal) -> str:
        leaving = proposal.leaving
        needed = self.used - self.held_by(leaving) + self.each * proposal.needed
        others = listed(
            [f"{name} holds {self._show(held)}" for name, held in (+self.holders).most_common() if name not in leaving]
        )
        subject = self.name if self.name == _BUDGET else f"{self.name} on {self.resource}"
        return (
            f"{subject} is {self._show(self.limit)} and would have to be {self._show(needed)}{f' ({others})' if others else ''}"
        )

    def _show(self, value: int) -> str:
        if "memory" in self.resource:
            return format_quantity(value)
        return f"{value} % compute" if "cores" in self.resource else f"{value}{'m' if self.resource.endswith('cpu') else ''}"


def find_allowances(proposal: Proposal, cluster: ClusterState) -> list[Allowance]:
    """Returns the limits of which the new pods take something."""
    namespace, new = cluster.namespace(proposal.namespace), proposal.build(proposal.size)
    allowances = []
    for allowance in (*_of_budget(proposal, new, namespace), *_of_quotas(new, namespace)):
        reserved = Counter[str]()
        for within, holder, usage in cluster.reserved_usage:
            reserved[holder] += usage[allowance.resource] if within == proposal.namespace else 0
        allowances.append(replace(allowance, used=allowance.used + reserved.total(), holders=allowance.holders + reserved))
    return [allowance for allowance in allowances if allowance.each]


def unchecked_allowances(proposal: Proposal, namespace: Namespace) -> Iterator[str]:
    """Names the limits that may be tighter than `find_allowances` says."""
    has_unknown_charges = namespace.budget and (
        "resourceclaims" in namespace.hidden or any(charge is None for _, charge in namespace.charges)
    )
    if "namespaces" in namespace.hidden or has_unknown_charges:
        yield _BUDGET
    if "resourcequotas" in namespace.hidden or (namespace.quotas and driver.OLD_NAMES_MARK in fields.annotations(proposal.pod)):
        yield "the namespace's ResourceQuotas"


def _of_budget(proposal: Proposal, new: NewPod, namespace: Namespace) -> Iterator[Allowance]:
    if namespace.budget is None:
        return
    leaving = proposal.leaving
    each = sum(namespace.calculator.exact(claim for claim in new.claims if not is_allocated(claim)) or [proposal.size], Amount())
    charges = [(_holder(claim, leaving), charge) for claim, charge in namespace.charges if charge]
    total = sum((charge for holder, charge in charges if holder not in leaving), each.times(proposal.needed))
    for resource, field in ((MEMORY_LABEL, "memory_bytes"), (CORES_LABEL, "cores_percent")):
        holders = Counter[str]()
        for holder, charge in charges:
            holders[holder] += getattr(charge, field)
        if (limit := getattr(namespace.budget.with_rounding(total), field)) is not None:
            yield Allowance(
                name=_BUDGET, resource=resource, limit=limit, used=holders.total(), holders=holders, each=getattr(each, field)
            )


def _holder(claim: Document, leaving: Names) -> str:
    """Returns a pod that keeps the claim charged. It is one of `leaving` only if the claim ends with them."""
    if (owner := owning_pod(claim)) and not target_of_claim(claim):
        return f"{claim['metadata']['namespace']}/{owner['name']}"
    return min(holders_of(claim) - leaving or holders_of(claim))


def _of_quotas(new: NewPod, namespace: Namespace) -> Iterator[Allowance]:
    for quota in (quota for quota in namespace.quotas if is_in_scope(new.pod, quota)):
        wanted = quota_usage(*new)
        usages = [(pod, usage) for pod, usage in namespace.quota_usages if is_in_scope(pod, quota)]
        for key, hard in fields.mapping(quota, "spec", "hard").items():
            resource, holders = resource_of_key(key), Counter[str]()
            for pod, usage in usages:
                holders[_target_of(pod)] += usage[resource]
            # The status lags behind new pods, but it also has the claims that no pod uses.
            used = max(quota_amount(key, fields.mapping(quota, "status", "used").get(key, 0)), holders.total())
            name = f"the ResourceQuota {quota['metadata']['name']}"
            yield Allowance(
                name=name, resource=resource, limit=quota_amount(key, hard), used=used, holders=holders, each=wanted[resource]
            )


def _target_of(pod: Document) -> str:
    """Returns the pod's name, or that of its target if it is a companion."""
    owner = owning_pod(pod)
    return f"{pod['metadata']['namespace']}/{owner['name']}" if owner else full_name(pod)
