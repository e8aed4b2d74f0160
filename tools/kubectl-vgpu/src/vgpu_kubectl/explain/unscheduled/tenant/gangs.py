"""Explains a pod that fits into its GPU budget, but waits until another workload has all its pods. Pure.

Source: vgpu_webhook.budgets.policy.gangs
"""

from collections import Counter
from collections.abc import Iterable

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.pods.workloads import Workload, read_workload
from vgpu_kubectl.explain.reasons import Cause, Reason
from vgpu_kubectl.explain.unscheduled.tenant.limits import BUDGET, SOONER
from vgpu_kubectl.output.lists import listed


def explain_split(pod: Document, pods: Iterable[Document]) -> list[Reason]:
    """Returns the cause and the remedy, or nothing if no such workload can hold the pod back. `pods` are its namespace's."""
    started, waiting = Counter[Workload](), Counter[Workload]()
    for neighbor in pods:
        workload, claims = read_workload(neighbor), fields.claim_names(neighbor)
        if workload and workload.can_be_gang and claims and not fields.has_terminated(neighbor):
            (started if all(claims.values()) else waiting)[workload] += 1
    own = read_workload(pod)
    split = sorted(started.keys() & waiting.keys() - {own})
    if own is None or waiting[own] < 2 or not split:
        return []
    names = [f"{gang.kind} {gang.name} ({started[gang]} of {started[gang] + waiting[gang]} pods started)" for gang in split]
    fact = f"{BUDGET} has room for it, but not for its whole workload, and holds that room for {listed(names)}"
    return [
        Reason(Cause.OBSTACLE, fact, "otherwise each workload could wait forever for the other's part"),
        Reason(Cause.OBSTACLE_REMEDY, SOONER),
    ]
