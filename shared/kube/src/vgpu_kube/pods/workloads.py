"""The workload that a pod belongs to, and what a GPU budget knows of its kind. Pure."""

from collections.abc import Mapping
from typing import NamedTuple

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.scheduling.groups import group_name

_JOB = ("batch", "Job")
_REPLICAS = frozenset({("apps", "ReplicaSet"), ("apps", "DaemonSet"), ("", "ReplicationController")})
_BUILT_IN = _REPLICAS | {_JOB, ("apps", "StatefulSet")}
_ARGO_WORKFLOW = ("argoproj.io", "Workflow")
_JOBSET, _LEADER_WORKER_SET = "jobset.sigs.k8s.io", "leaderworkerset.sigs.k8s.io"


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
    def can_be_gang(self) -> bool:
        """Whether its pods may need each other. A Deployment or DaemonSet is useful with any number of them."""
        return (self.api_group, self.kind) not in _REPLICAS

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

    @property
    def can_be_gang(self) -> bool:
        """Whether its pods may need each other. They do not if one of them succeeds, or has to, before another one starts."""
        return self.completions <= self.pods and not self.has_succeeded_pods


def read_workload(pod: Document) -> Workload | None:
    """Returns None for a pod without a controller or group. A Job precedes the pod's group, because it states its size."""
    if whole := _read_set(fields.labels(pod)):
        return whole
    workload = None
    if owner := fields.controller(pod):
        workload = Workload(owner["apiVersion"].rpartition("/")[0], owner["kind"], owner["name"], owner["uid"])
    if (group := group_name(pod)) and not (workload and workload.is_job):
        return Workload("scheduling.k8s.io", "PodGroup", group)
    return workload


def _read_set(labels: Mapping[str, str]) -> Workload | None:
    """Returns the JobSet of several Jobs, or the group of a LeaderWorkerSet, whose leader and workers have two controllers."""
    if (name := labels.get(f"{_JOBSET}/jobset-name")) and labels.get(f"{_JOBSET}/global-replicas") != "1":
        return Workload("jobset.x-k8s.io", "JobSet", name)
    if name := labels.get(f"{_LEADER_WORKER_SET}/name"):
        return Workload("leaderworkerset.x-k8s.io", "LeaderWorkerSet", name, labels.get(f"{_LEADER_WORKER_SET}/group-index", ""))
    return None


def read_job(job: Document) -> Job:
    metadata, parallelism = job["metadata"], job["spec"]["parallelism"]
    completions = job["spec"].get("completions", parallelism)
    return Job(
        uid=metadata["uid"],
        created=metadata.get("creationTimestamp", ""),
        pods=min(parallelism, completions),
        completions=completions,
        has_succeeded_pods=bool(fields.status(job).get("succeeded")),
    )
