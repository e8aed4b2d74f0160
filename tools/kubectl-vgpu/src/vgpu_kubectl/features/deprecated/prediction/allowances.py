"""Deprecated: counts how many of a proposal's pods the GPU budget and the ResourceQuotas of their namespace admit. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field, replace

from vgpu_kube import fields
from vgpu_kube.budgets import CORES_LABEL, MEMORY_LABEL, Amount, is_allocated
from vgpu_kube.pods.quota_scopes import is_in_scope
from vgpu_kubectl.features.deprecated.prediction.pace import Pace, Space, plan_pace
from vgpu_kubectl.features.deprecated.prediction.proposal import NewPod, Proposal
from vgpu_kubectl.features.deprecated.prediction.quotas import quota_amount, quota_usage
from vgpu_kubectl.features.deprecated.prediction.state import ClusterState, Namespace
from vgpu_kubectl.features.why.placement import Names
from vgpu_kubectl.features.why.snapshot import full_name
from vgpu_kubectl.features.why.tenant.quotas import resource_of_key
from vgpu_kubectl.model.amounts import format_quantity
from vgpu_kubectl.output.lists import listed
from vgpu_state import driver

_BUDGET = "the namespace's GPU budget"


@dataclass(frozen=True, slots=True, kw_only=True)
class Allowance:
    """One limit of a budget or a quota. Each new pod takes `each` of it. `holders` account for all or a part of `used`.

    `reserved` is what earlier advice adds to that.
    """

    name: str
    resource: str
    limit: int
    used: int
    holders: Counter[str]
    each: int
    reserved: Counter[str] = field(default_factory=Counter)

    def count(self, gone: Names) -> int:
        """Returns how many new pods it admits once these pods are gone."""
        return max(self.limit - self.used - self.reserved.total() + self.held_by(gone), 0) // self.each

    def held_by(self, pods: Names) -> int:
        return sum(self.holders[name] + self.reserved[name] for name in pods)

    def pace(self, proposal: Proposal) -> Pace:
        old = frozenset(map(full_name, proposal.running))
        return plan_pace([Space(old, lambda gone: self.count(gone | (proposal.leaving - old)))], waiting=proposal.waiting)

    def explain(self, proposal: Proposal) -> str:
        leaving = proposal.leaving
        needed = self.used + self.reserved.total() - self.held_by(leaving) + self.each * proposal.needed
        others = listed(
            [
                f"{name} holds {self._show(held)}"
                for name, held in (self.holders + self.reserved).most_common()
                if name not in leaving
            ]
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
    return [
        replace(allowance, reserved=cluster.reserved_usage.get((proposal.namespace, allowance.resource), Counter()))
        for allowance in (*_of_budget(proposal, new, namespace), *_of_quotas(new, namespace))
        if allowance.each
    ]


def unchecked_allowances(proposal: Proposal, namespace: Namespace) -> Iterator[str]:
    """Names the limits that may be tighter than `find_allowances` says."""
    has_unknown_charges = namespace.budget and ("resourceclaims" in namespace.hidden or not namespace.charges.is_complete)
    if "namespaces" in namespace.hidden or has_unknown_charges:
        yield _BUDGET
    if "resourcequotas" in namespace.hidden or (namespace.quotas and driver.OLD_NAMES_MARK in fields.annotations(proposal.pod)):
        yield "the namespace's ResourceQuotas"


def _of_budget(proposal: Proposal, new: NewPod, namespace: Namespace) -> Iterator[Allowance]:
    if namespace.budget is None:
        return
    each = sum(namespace.calculator.exact(claim for claim in new.claims if not is_allocated(claim)) or [proposal.size], Amount())
    charges = namespace.charges
    staying = charges.shares.total() - sum(charges.shares[name] for name in proposal.leaving)
    budget = namespace.budget.with_rounding(Amount(shares=staying + each.shares * proposal.needed))
    for resource, limit, holders, amount in (
        (MEMORY_LABEL, budget.memory_bytes, charges.memory_bytes, each.memory_bytes),
        (CORES_LABEL, budget.cores_percent, charges.cores_percent, each.cores_percent),
    ):
        if limit is not None:
            yield Allowance(name=_BUDGET, resource=resource, limit=limit, used=holders.total(), holders=holders, each=amount)


def _of_quotas(new: NewPod, namespace: Namespace) -> Iterator[Allowance]:
    for quota in (quota for quota in namespace.quotas if is_in_scope(new.pod, quota)):
        wanted = quota_usage(*new)
        for key, hard in fields.mapping(quota, "spec", "hard").items():
            resource = resource_of_key(key)
            holders = namespace.quota_holders[quota["metadata"]["name"], resource]
            # The status lags behind new pods, but it also has the claims that no pod uses.
            used = max(quota_amount(key, fields.mapping(quota, "status", "used").get(key, 0)), holders.total())
            name = f"the ResourceQuota {quota['metadata']['name']}"
            yield Allowance(
                name=name, resource=resource, limit=quota_amount(key, hard), used=used, holders=holders, each=wanted[resource]
            )
