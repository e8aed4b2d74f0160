"""Applies the webhook's rule for gangs to the objects of a namespace, to tell for which workload its free room is held. Pure.

It omits what only the webhook knows, and what lasts for seconds: which workloads are growing, or have just lost a pod.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass

from vgpu_kube import fields
from vgpu_kube.budgets import Amount, GpuBudget, read_origin
from vgpu_kube.documents import Document
from vgpu_kube.pods.gangs import Gang, Gangs, Pod, Taken
from vgpu_kube.pods.workloads import Job, Member, StatefulSet, Workload, can_be_gang, count_stated, read_member
from vgpu_kubectl.advice.budgets import charged_claims


@dataclass(frozen=True, slots=True, kw_only=True)
class NamespaceObjects:
    """A namespace's objects in full. `find` looks up a controller, and `charge` takes a claim or the spec of a template."""

    pods: Sequence[Document]
    claims: Sequence[Document]
    templates: Sequence[Document]
    find: Callable[[Workload], Job | StatefulSet | None]
    charge: Callable[[Document], Amount]


def read_gangs(budget: GpuBudget, objects: NamespaceObjects) -> Gangs:
    live = {pod["metadata"]["uid"]: pod for pod in objects.pods if not fields.has_terminated(pod)}
    members = {uid: member for uid, pod in live.items() if (member := read_member(pod))}
    claims = charged_claims(objects.claims, lambda: (pod for pod in live.values() if not pod["spec"].get("nodeName")))
    started, taken = _sum_charges(claims, members, objects.charge)
    sizes = {template["metadata"]["name"]: objects.charge(template["spec"]) for template in objects.templates}
    groups = defaultdict[Workload, dict[str, Member]](dict)
    for uid, member in members.items():
        if uid in started or (live[uid]["spec"].get("resourceClaims") and "deletionTimestamp" not in live[uid]["metadata"]):
            groups[member.workload][uid] = member

    def read_gang(workload: Workload) -> Gang | None:
        if not can_be_gang(workload, objects.find):
            return None
        own = groups[workload]
        return Gang(
            started=[Pod(member.part, started[uid]) for uid, member in own.items() if uid in started],
            waiting=(Pod(member.part, _sum_templates(live[uid], sizes)) for uid, member in own.items() if uid not in started),
            stated=count_stated(own.values(), objects.find),
            lost=Amount(),
        )

    workloads = {uid: members[uid].workload if uid in members else None for uid in started}
    return Gangs(budget, taken, workloads, read_gang=read_gang, growing=frozenset())


def _sum_charges(
    claims: Iterable[Document], members: Mapping[str, Member], charge: Callable[[Document], Amount]
) -> tuple[dict[str, Amount], Taken]:
    """Returns what the generated claims take by the UID of their pod, and what all claims take."""
    started, total, by_services = dict[str, Amount](), Amount(), Amount()
    for claim in claims:
        origin, amount = read_origin(claim), charge(claim)
        total += amount
        if origin.owner and origin.entry:
            started[origin.owner] = started.get(origin.owner, Amount()) + amount
        uids = [origin.owner] if origin.owner else [consumer["uid"] for consumer in fields.reserved_for(claim)]
        if any(members[uid].workload.is_service for uid in uids if uid in members):
            by_services += amount
    return started, Taken(total, by_services)


def _sum_templates(pod: Document, sizes: Mapping[str, Amount]) -> Amount:
    names = (entry.get("resourceClaimTemplateName", "") for entry in pod["spec"]["resourceClaims"])
    return sum((sizes.get(name, Amount()) for name in names), Amount())
