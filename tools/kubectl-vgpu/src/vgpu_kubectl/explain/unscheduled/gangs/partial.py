"""Finds the workloads that have started only some of their pods, and what else holds a budget or some GPUs. Pure."""

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass

from vgpu_kube import fields
from vgpu_kube.budgets import read_unscheduled_pod
from vgpu_kube.documents import Document
from vgpu_kube.pods.workloads import (
    LEADER,
    Job,
    Member,
    StatefulSet,
    Workload,
    can_be_gang,
    count_stated,
    read_jobset_name,
    read_member,
)
from vgpu_kube.scheduling.resources import pod_requests
from vgpu_kubectl.model.objects.workloads import owner_of


@dataclass(frozen=True, slots=True, kw_only=True)
class GpuPod:
    """A pod that has or requests GPUs. `owner` is such as "deployment/web", and `jobset` is the name of its JobSet, or ""."""

    namespace: str
    name: str
    member: Member | None
    owner: str
    jobset: str
    created: str
    is_bound: bool
    is_charged: bool
    is_gated: bool
    is_terminating: bool
    is_service: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class PartialWorkload:
    """A possible gang that has `started` fewer pods than its `size`. Of the others, `waiting` exist without a scheduling gate."""

    workload: Workload
    pods: Sequence[GpuPod]
    started: int
    waiting: int
    size: int

    @property
    def namespace(self) -> str:
        return self.pods[0].namespace

    @property
    def created(self) -> str:
        return min(pod.created for pod in self.pods)

    @property
    def leader(self) -> str:
        """The name of the leader, if it is a group of a LeaderWorkerSet whose leader has GPUs. Otherwise ""."""
        return next((pod.name for pod in self.pods if pod.member and pod.member.part == LEADER), "")


@dataclass(frozen=True, slots=True, kw_only=True)
class Holders:
    """The pods that have what a pod needs. `services` never end. If something `can_end`, the pod may only have to wait."""

    partial: Sequence[PartialWorkload]
    services: Sequence[str]
    can_end: bool


def read_gpu_pod(pod: Document) -> GpuPod | None:
    """Returns None for a pod that has terminated, or has neither a claim nor one of NVIDIA's resources."""
    metadata, spec, claims = pod["metadata"], pod["spec"], fields.claim_names(pod)
    if fields.has_terminated(pod) or not (claims or any("nvidia.com/" in name for name in pod_requests(pod))):
        return None
    is_bound = bool(spec.get("nodeName"))
    has_claims = bool(fields.all_claim_names(pod)) and all(claims.values())
    return GpuPod(
        namespace=metadata["namespace"],
        name=metadata["name"],
        member=read_member(pod),
        owner=owner_of(pod) or f"pod/{metadata['name']}",
        jobset=read_jobset_name(pod),
        created=metadata.get("creationTimestamp") or "",
        is_bound=is_bound,
        is_charged=has_claims and (is_bound or not read_unscheduled_pod(pod).was_gated),
        is_gated=bool(spec.get("schedulingGates")),
        is_terminating="deletionTimestamp" in metadata,
        is_service=spec.get("restartPolicy", "Always") == "Always",
    )


def find_partial(
    pods: Sequence[GpuPod], has_started: Callable[[GpuPod], bool], find: Callable[[Workload], Job | StatefulSet | None]
) -> PartialWorkload | None:
    """Returns the workload of these pods, unless it is whole or no gang. `find` looks up a controller."""
    members = [pod.member for pod in pods if pod.member]
    workload = members[0].workload
    if not can_be_gang(workload, find):
        return None
    size = (Counter(member.part for member in members) | Counter(count_stated(members, find))).total()
    started = sum(map(has_started, pods))
    if started == size:
        return None
    waiting = sum(not (has_started(pod) or pod.is_gated) for pod in pods)
    return PartialWorkload(workload=workload, pods=pods, started=started, waiting=waiting, size=size)


def sort_holders(pods: Iterable[GpuPod], partial_of: Callable[[GpuPod], PartialWorkload | None]) -> Holders:
    """Returns what these pods belong to. The partial workloads come in the order of their creation."""
    partial, services, can_end = dict[tuple[str, Workload], PartialWorkload](), set[str](), False
    for pod in pods:
        if pod.is_terminating:
            can_end = True
        elif found := partial_of(pod):
            partial[pod.namespace, found.workload] = found
        elif pod.is_service:
            services.add(pod.owner)
        else:
            can_end = True
    oldest_first = sorted(partial.values(), key=lambda found: (found.created, found.namespace, found.workload))
    return Holders(partial=oldest_first, services=sorted(services), can_end=can_end)


def list_awaited(gang: Workload, pods: Iterable[GpuPod]) -> list[str]:
    """Returns the owners of those pods in a budget whose end the webhook awaits for the gang: all others that are no services."""
    workloads = ((pod.owner, pod.member.workload if pod.member else None) for pod in pods if pod.is_charged)
    return sorted({owner for owner, workload in workloads if not (workload and (workload == gang or workload.is_service))})
