"""The workload that a pod belongs to, the size that it states, and what a GPU budget knows of its kind. Pure."""

from collections.abc import Callable, Iterable, Mapping
from typing import NamedTuple

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.scheduling.groups import group_name

_JOB = ("batch", "Job")
_STATEFUL_SET = ("apps", "StatefulSet")
_REPLICAS = frozenset({("apps", "ReplicaSet"), ("apps", "DaemonSet"), ("", "ReplicationController")})
_SERVICES = _REPLICAS | {_STATEFUL_SET}
_BUILT_IN = _SERVICES | {_JOB}
_ARGO_WORKFLOW = ("argoproj.io", "Workflow")
_JOBSET, _LEADER_WORKER_SET = "jobset.sigs.k8s.io", "leaderworkerset.sigs.k8s.io"
LEADER_WORKER_SET_LABEL = f"{_LEADER_WORKER_SET}/name"
_MOST_DIGITS = 10  # of an int32

LEADER = "leader"
"""The part of a LeaderWorkerSet's group that is not its workers."""


class Workload(NamedTuple):
    """A pod's controller, its PodGroup, or the set of controllers that it belongs to."""

    api_group: str
    kind: str
    name: str
    uid: str = ""

    @property
    def is_job(self) -> bool:
        return (self.api_group, self.kind) == _JOB

    @property
    def is_stateful_set(self) -> bool:
        return (self.api_group, self.kind) == _STATEFUL_SET

    @property
    def can_be_gang(self) -> bool:
        """Whether its pods may need each other. A Deployment or DaemonSet is useful with any number of them."""
        return (self.api_group, self.kind) not in _REPLICAS

    @property
    def is_service(self) -> bool:
        """Whether its pods keep their room forever.

        A LeaderWorkerSet's groups do too, but are omitted: their leaders would each make the other groups look stuck.
        """
        return (self.api_group, self.kind) in _SERVICES

    def retries_denial(self, *, is_from_control_plane: bool) -> bool:
        """Whether its controller creates a denied pod again, however often that fails.

        Add a kind only after reading its controller's source. Spark shuts down, GitHub's runner controller fails the runner, and
        KubeRay creates no later worker group. Another program can manage a Job, so the kind alone proves nothing.

        Source: kubernetes, pkg/controller: job, replicaset, replication, statefulset and daemon, which requeue after any error;
        argo-workflows, `requeueIfTransientErr` and `isExceededQuotaErr`.
        """
        kind = self.api_group, self.kind
        return kind == _ARGO_WORKFLOW or (kind in _BUILT_IN and is_from_control_plane)


class Job(NamedTuple):
    """What a budget must know of a Job. `pods` is how many it runs at once."""

    uid: str
    created: str
    pods: int
    completions: int
    has_succeeded_pods: bool
    has_failed_indexes: bool

    @property
    def can_be_gang(self) -> bool:
        """Whether it may need all its pods at once. It does not if one ends for good, or has to, before another starts."""
        return self.completions <= self.pods and not (self.has_succeeded_pods or self.has_failed_indexes)


class StatefulSet(NamedTuple):
    """What a budget must know of a StatefulSet."""

    uid: str
    pods: int
    is_parallel: bool

    @property
    def can_be_gang(self) -> bool:
        """Whether its pods may need each other. With `OrderedReady` they do not: each must be Ready before the next exists."""
        return self.is_parallel


class Member(NamedTuple):
    """A pod's place in its workload. The pods of one `part` have the same template.

    The pod states that the part `stated_part` has `number` times as many pods as `controller`, or else `number` pods.
    """

    workload: Workload
    part: str = ""
    stated_part: str = ""
    number: int = 0
    controller: Workload | None = None


def read_workload(pod: Document) -> Workload | None:
    """Returns None for a pod without a controller or group."""
    return member.workload if (member := read_member(pod)) else None


def read_member(pod: Document) -> Member | None:
    """Returns None for a pod without a controller or group. A Job precedes the pod's group, because it states its size."""
    labels, controller = fields.labels(pod), None
    if owner := fields.controller(pod):
        controller = Workload(owner["apiVersion"].rpartition("/")[0], owner["kind"], owner["name"], owner["uid"])
    job = controller if controller and controller.is_job else None
    if member := _read_jobset(labels, job) or _read_leader_worker_set(labels, fields.annotations(pod)):
        return member
    if (group := group_name(pod)) and not job:
        return Member(Workload("scheduling.k8s.io", "PodGroup", group))
    if controller and (job or controller.is_stateful_set):
        return Member(controller, number=1, controller=controller)
    return Member(controller) if controller else None


def read_jobset_name(pod: Document) -> str:
    """Returns the name of the pod's JobSet, also if that has a single Job, or ""."""
    return fields.labels(pod).get(f"{_JOBSET}/jobset-name", "")


def can_be_gang(workload: Workload, find: Callable[[Workload], Job | StatefulSet | None]) -> bool:
    """Whether neither the workload's kind nor its own Job or StatefulSet rules that out. `find` looks up a controller."""
    controller = find(workload) if workload.is_job or workload.is_stateful_set else None
    return workload.can_be_gang and (controller is None or controller.can_be_gang)


def count_stated(members: Iterable[Member], find: Callable[[Workload], Job | StatefulSet | None]) -> dict[str, int]:
    """Returns how many pods each part of one workload has, as far as its members state that. `find` looks up a controller.

    A part states nothing if one of its Jobs is no gang, because pods that have ended for good are not replaced.
    """
    counts, shrinking = dict[str, int](), set[str]()
    for member in members:
        controller = find(member.controller) if member.controller else None
        if controller and not controller.can_be_gang:
            shrinking.add(member.stated_part)
        elif member.number and (controller or not member.controller):
            counts[member.stated_part] = member.number * (controller.pods if controller else 1)
    return {part: count for part, count in counts.items() if part not in shrinking}


def read_stateful_set(stateful_set: Document) -> StatefulSet:
    spec = stateful_set["spec"]
    return StatefulSet(
        uid=stateful_set["metadata"]["uid"],
        pods=spec.get("replicas", 1),
        is_parallel=spec.get("podManagementPolicy") == "Parallel",
    )


def read_job(job: Document) -> Job:
    metadata, parallelism = job["metadata"], job["spec"].get("parallelism", 1)
    completions = job["spec"].get("completions", parallelism)
    return Job(
        uid=metadata["uid"],
        created=metadata.get("creationTimestamp", ""),
        pods=min(parallelism, completions),
        completions=completions,
        has_succeeded_pods=bool(fields.status(job).get("succeeded")),
        has_failed_indexes=bool(fields.status(job).get("failedIndexes")),
    )


def _read_jobset(labels: Mapping[str, str], job: Workload | None) -> Member | None:
    """Returns the member of a JobSet of several Jobs. Each replicated Job is a part.

    Source: jobset v0.13.0, `labelAndAnnotateObject`
    """
    if not (name := labels.get(f"{_JOBSET}/jobset-name")) or labels.get(f"{_JOBSET}/global-replicas") == "1":
        return None
    workload = Workload("jobset.x-k8s.io", "JobSet", name, labels.get(f"{_JOBSET}/jobset-uid", ""))
    part, jobs = labels.get(f"{_JOBSET}/replicatedjob-name", ""), labels.get(f"{_JOBSET}/replicatedjob-replicas", "")
    return Member(workload, part=part, stated_part=part, number=_read_count(jobs), controller=job)


def _read_leader_worker_set(labels: Mapping[str, str], annotations: Mapping[str, str]) -> Member | None:
    """Returns the member of a group, whose leader and workers have two controllers. The size includes the leader.

    Only the workers are stated, because a leader may have no GPU, and exists before them.

    Source: lws v1.0.0, pkg/controllers and pkg/webhooks/pod_webhook.go
    """
    if not (name := labels.get(LEADER_WORKER_SET_LABEL)):
        return None
    group = Workload("leaderworkerset.x-k8s.io", "LeaderWorkerSet", name, labels.get(f"{_LEADER_WORKER_SET}/group-index", ""))
    part = LEADER if labels.get(f"{_LEADER_WORKER_SET}/worker-index") == "0" else ""
    return Member(group, part=part, number=max(_read_count(annotations.get(f"{_LEADER_WORKER_SET}/size", "")) - 1, 0))


def _read_count(text: str) -> int:
    """Returns 0 for a malformed number. A tenant can write any."""
    return int(text) if text.isdecimal() and len(text) <= _MOST_DIGITS else 0
