"""Deprecated: released names that only pass their arguments on to the logic that the commands use."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from dataclasses import replace
from itertools import chain

from vgpu_kube.budgets import Amount
from vgpu_kube.documents import Document
from vgpu_kubectl.features.advice.budgets import ChargeCalculator
from vgpu_kubectl.features.advice.risks import Competitors, name_competitors
from vgpu_kubectl.features.deprecated.rollout import plan_precaution
from vgpu_kubectl.features.diagnosis.out_of_memory import plan_share_bytes
from vgpu_kubectl.features.doctor.finding import Finding
from vgpu_kubectl.features.doctor.nodes import read_node_warnings
from vgpu_kubectl.features.doctor.policy import node_checks
from vgpu_kubectl.features.resize.policy.capacity import FreeCapacity
from vgpu_kubectl.features.resize.policy.choice import StepChooser
from vgpu_kubectl.features.resize.policy.plan import Plan, choose_share, plan_attach_with_obstacles, plan_choice
from vgpu_kubectl.features.resize.policy.target import Target
from vgpu_kubectl.features.sizing.changes import LastingChange, plan_change
from vgpu_kubectl.features.sizing.facts import read_unscheduled
from vgpu_kubectl.features.sizing.lasting import find_controller
from vgpu_kubectl.features.sizing.sizes import RequestedTotals, Size
from vgpu_kubectl.features.why.advice import gpu_holders
from vgpu_kubectl.features.why.bound.cuda_errors import OutOfMemory
from vgpu_kubectl.features.why.placement import NO_HOLDERS, Placement
from vgpu_kubectl.features.why.snapshot import precedes
from vgpu_kubectl.model.objects.names import DEFAULT_NAMESPACE
from vgpu_kubectl.model.requests import DEFAULT_CLASSES, DeviceClassIndex, read_listed_classes
from vgpu_kubectl.output.commands import with_flags
from vgpu_kubectl.output.lists import listed
from vgpu_kubectl.transport.api import Api
from vgpu_state.units import MIB

PODS = f"/api/v1/namespaces/{DEFAULT_NAMESPACE}/pods"
"""Deprecated: use `pods_on` and `pod_path` of `model.services`, which also work in another namespace."""
_DEFECTS = "VgpuLibraryDefects"


def find_lasting_change(
    api: Api, pod: Document, container: str, *, memory_bytes: int | None = None, cores_percent: int | None = None
) -> LastingChange:
    """Deprecated: use `plan_change` of `sizing.changes`, and `Facts.complete`."""
    controller = find_controller(api, pod)
    change = plan_change(pod, controller, container, memory_bytes=memory_bytes, cores_percent=cores_percent)
    return for_cluster(api, pod, replace(change, first=plan_precaution(controller)))


def examine_events(api: Api, only: str, *, library_checked: Collection[str] = ()) -> Iterator[Finding]:
    """Deprecated: use `examine_current_events`, which omits resolved warnings. Reports dra-plugin's warnings about nodes."""
    events = read_node_warnings(api, only)
    return node_checks.report_events(
        event for event in events if event["reason"] != _DEFECTS or event["involvedObject"]["name"] not in library_checked
    )


def plan_attach(target: Target, free: FreeCapacity | None, *, gpu: int | None, size: Size) -> Plan:
    """Deprecated: use `plan_attach_with_obstacles`."""
    return plan_attach_with_obstacles(target, free, (), gpu=gpu, size=size)


def read_classes(documents: Iterable[Document]) -> DeviceClassIndex:
    """Deprecated: use `read_listed_classes`. Returns the listed classes, or those that we install if there are none."""
    classes = read_listed_classes(documents)
    return classes if classes.selectors else DEFAULT_CLASSES


def explain_holders(placement: Placement) -> Iterator[str]:
    """Deprecated: use `plan_removal`. Names the pods that hold the matching GPUs."""
    holders = NO_HOLDERS.union(*(names for node in placement.eligible for names in chain(*gpu_holders(placement, node))))
    if holders:
        yield f"the matching GPUs are allocated to {listed(sorted(holders))}"
    if old := [holder.name for node in placement.eligible for holder in node.pods if precedes(holder, placement.pod)]:
        yield f"the rolling update of {placement.pod.workload} started it before stopping its predecessor {old[0]} (maxSurge)"


def for_cluster(api: Api, pod: Document, change: LastingChange) -> LastingChange:
    """Deprecated: use `Facts.complete`. Adds the user's flags to the commands, and the competing pods to the risks."""
    competitors = Competitors(read_unscheduled(api) if change.risk else ())
    return replace(
        change,
        command=with_flags(change.command, api.kubectl_flags),
        risk=name_competitors(change.risk, competitors.of(pod["metadata"]["namespace"], change.controller)),
        first=change.first and for_cluster(api, pod, change.first),
    )


def exact_charges(claims: Iterable[Document], classes: DeviceClassIndex) -> list[Amount] | None:
    """Deprecated: use `ChargeCalculator`. Returns each claim's charge, or None if that needs the ResourceSlices."""
    return ChargeCalculator(classes).exact(claims)


def plan_resize(
    target: Target, free: FreeCapacity | None, *, gpu: int | None, memory_bytes: int | None, cores_percent: int | None
) -> Plan:
    """Deprecated: use `plan_choice`. Plans a resize to these totals; None leaves one unchanged."""
    choice = StepChooser(share=choose_share(target, gpu), wanted=RequestedTotals(memory_bytes, cores_percent))
    return plan_choice(target, free, choice)


def plan_memory_bytes(error: OutOfMemory, *, limit_bytes: int, gpu_bytes: int | None = None) -> int:
    """Deprecated: use `plan_share_bytes`. `gpu_bytes` caps the size."""
    size = plan_share_bytes(error, limit_bytes)
    if not gpu_bytes or size == limit_bytes:
        return size
    return limit_bytes if (error.needed_bytes(limit_bytes) or limit_bytes + 1) > gpu_bytes else min(size, gpu_bytes // MIB * MIB)
