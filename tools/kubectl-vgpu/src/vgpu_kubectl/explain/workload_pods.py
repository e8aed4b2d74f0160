"""Determines which pod of a workload needs an explanation, and whether its controller is short of pods. Pure.

A creator is the object that creates the pods: the workload itself, a Deployment's ReplicaSet, or a CronJob's Job.
"""

from collections.abc import Iterable, Iterator, Sequence

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.amounts import quantity
from vgpu_kubectl.model.events import is_written_before
from vgpu_kubectl.model.messages.explanation import Explanation, Part
from vgpu_kubectl.model.objects.conditions import find_condition, is_true
from vgpu_kubectl.model.objects.containers import find_gpu_faults

_REVISION = "deployment.kubernetes.io/revision"
_QUEUE = "kueue.x-k8s.io/queue-name"
_API_VERSIONS = {"Job": "batch/v1", "ReplicationController": "v1"}
_FUTURE = "9999"


def newest(creators: Sequence[Document]) -> Document:
    """Returns the current creator. A rollback reuses an old ReplicaSet, and gives it the highest revision."""
    return max(
        creators,
        key=lambda creator: (quantity(fields.annotations(creator).get(_REVISION, 0)), _created(creator)),
    )


def most_troubled(pods: Sequence[Document]) -> Document:
    """Returns the newest pod in the first of these states: without a node, troubled, terminating, running, finished.

    A troubled pod is not ready, or has an unhealthy GPU.
    """

    def rank(pod: Document) -> int:
        if "deletionTimestamp" in pod["metadata"]:
            return 2
        if fields.has_terminated(pod):
            return 0
        return 4 if not pod["spec"].get("nodeName") else 1 if is_true(pod, "Ready") and not find_gpu_faults(pod) else 3

    return max(pods, key=lambda pod: (rank(pod), _created(pod)))


def summarize(kind: str, workload: Document, pods: Sequence[Document], explained: Document | None) -> str:
    """Returns the sentences that follow the explanation of one of the workload's pods, or of one that was rejected."""
    name = f"{kind.lower()}/{workload['metadata']['name']}"
    subject = f"pod {explained['metadata']['name']}" if explained else "the next pod"
    wanted = workload["spec"].get("replicas") or fields.status(workload).get("desiredNumberScheduled")
    if not wanted:
        return f"This is about {subject} of {name}."
    ready = sum(is_true(pod, "Ready") and "deletionTimestamp" not in pod["metadata"] for pod in pods)
    return f"{name}: {ready} of {wanted} replicas ready. This is about {subject}."


def lacks_pods(kind: str, creator: Document, pods: Sequence[Document]) -> bool:
    spec, status = creator["spec"], creator.get("status") or {}
    wanted = status.get("desiredNumberScheduled", 0) if kind == "DaemonSet" else spec.get("replicas", 1)
    if kind == "Job":
        wanted = spec.get("parallelism", 1)
        wanted = min(wanted, spec.get("completions", wanted) - status.get("succeeded", 0))
        wanted = 0 if spec.get("suspend") or _final_condition(creator) else wanted
    return bool(sum(not fields.has_terminated(pod) and "deletionTimestamp" not in pod["metadata"] for pod in pods) < wanted)


def creation_failures(creator: Document, pods: Sequence[Document], events: Iterable[Document]) -> Iterator[Document]:
    """Yields the creator's FailedCreate Events since it last created a pod."""
    since, uid = max(map(_created, pods), default=""), creator["metadata"]["uid"]
    own = (event for event in events if event["involvedObject"].get("uid") == uid)
    return (event for event in own if event.get("reason") == "FailedCreate" and not is_written_before(event, since))


def replica_failure(creator: Document) -> list[str]:
    """Returns the first failure that a ReplicaSet keeps in a condition, which outlasts its Events."""
    condition = find_condition(creator, "ReplicaFailure")
    return [f"FailedCreate: {condition.get('message')}"] if condition.get("reason") == "FailedCreate" else []


def next_pod(kind: str, creator: Document) -> Document:
    """Returns the pod that the creator tries to create, without a UID. Only a ReplicaSet's pod is known to have predecessors."""
    template, metadata = creator["spec"]["template"], creator["metadata"]
    owner = {"apiVersion": _API_VERSIONS.get(kind, "apps/v1"), "kind": kind, "name": metadata["name"], "uid": metadata["uid"]}
    own = {
        "namespace": metadata["namespace"],
        "name": metadata["name"],
        "labels": fields.mapping(template, "metadata").get("labels"),
        "annotations": fields.annotations(template),
        "ownerReferences": [{**owner, "controller": True}],
        "creationTimestamp": _FUTURE if kind == "ReplicaSet" else "",
    }
    return {"metadata": own, "spec": template["spec"]}


def explain_no_pods(workload: Document, creators: Sequence[Document]) -> Part:
    """Explains a workload that has no pods although its controller reports no failure."""
    spec, metadata = workload["spec"], workload["metadata"]
    if spec.get("suspend") and (queue := fields.mapping(metadata, "labels").get(_QUEUE)) and "jobTemplate" not in spec:
        return Explanation(
            f"it waits for Kueue in the queue {queue}",
            markup(t"`kubectl describe workloads -n {metadata['namespace']}` shows the reason: docs/operate/queues.md"),
        )
    causes = {
        "it is suspended (spec.suspend)": spec.get("suspend"),
        "it is scaled to 0": spec.get("replicas") == 0,
        "it is paused (spec.paused)": spec.get("paused"),
        f"it has ended ({_final_condition(workload)})": _final_condition(workload),
        "no node matches its selectors and tolerations": fields.status(workload).get("desiredNumberScheduled") == 0,
        "none of its Jobs has one": "jobTemplate" in spec and creators,
        "it has no Job at the moment": "jobTemplate" in spec,
    }
    cause = next((text for text, applies in causes.items() if applies), "")
    if not cause:
        return Explanation("it has no pods yet", "if that lasts, check kube-controller-manager")
    return f"it has no pods, because {cause}"


def _final_condition(job: Document) -> str:
    if is_true(job, "Failed"):
        condition = find_condition(job, "Failed")
        return ": ".join(filter(None, ("Failed", condition.get("reason"), condition.get("message"))))
    return "Complete" if is_true(job, "Complete") else ""


def _created(document: Document) -> str:
    return document["metadata"].get("creationTimestamp") or ""
