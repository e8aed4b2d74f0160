"""Checks for GPUs that are allocated to pods, but that no container can use. Pure."""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from datetime import datetime
from enum import Enum

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.extension import target_of_claim
from vgpu_kubectl.commands.doctor.finding import Finding, Severity, join_names
from vgpu_kubectl.commands.doctor.policy.cluster_checks import is_old
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model import usability
from vgpu_kubectl.model.events import written_at
from vgpu_kubectl.model.objects.conditions import changed_at
from vgpu_kubectl.model.snapshot import full_name

_WHY = markup("`kubectl vgpu why POD -n NAMESPACE`")
_RELEASE = "kube-controller-manager releases them, so check that it is running"


class _Cause(Enum):
    NO_DRIVER = (
        Severity.WRONG,
        "dra-plugin does not run on their nodes",
        "run vgpu-manager there again: their pods can neither start nor terminate without it",
    )
    LOST = (Severity.WRONG, "their GPUs are lost", usability.REPLACE_GPU)
    NO_POD = (Severity.WRONG, "their pods no longer exist", _RELEASE)
    FINISHED = (Severity.WRONG, "their pods have finished", _RELEASE)
    TERMINATING = (Severity.WRONG, "their pods are stuck in Terminating", markup(t"{_WHY} shows what a pod waits for"))
    UNREFERENCED = (Severity.WRONG, "no container references them", usability.REFERENCE)
    NOT_RUNNING = (
        Severity.NOTE,
        "none of their containers is running",
        markup(t"see {_WHY}, or delete the pod to release the GPU"),
    )


class UnusableClaimFinder:
    """Finds allocated claims that no container can use. It reads the pods first and then each claim, and retains neither.

    `served` has the nodes with dra-plugin, or is None if the user cannot see that. `find_pod` returns a whole pod by its
    namespace and name, or None. It is called only for a finished pod whose claim is still allocated.
    """

    def __init__(
        self,
        pods: Iterable[Document],
        slices: Iterable[Document],
        served: Collection[str] | None,
        *,
        now: datetime,
        find_pod: Callable[[str, str], Document | None],
    ) -> None:
        self._causes: dict[tuple[str, str], _Cause | None] = {}
        self._finished_at: dict[str, str] = {}  # by the pod's UID, on its node's clock
        for pod in pods:
            uid = pod["metadata"].get("uid")
            for claim, containers in usability.containers_by_claim(pod).items():
                self._causes[uid, claim] = _cause_in_pod(pod, containers, now)
                if self._causes[uid, claim] is _Cause.FINISHED:
                    self._finished_at[uid] = changed_at(pod, "Ready")
        self._find_pod = find_pod
        self._lost, self._served, self._now = usability.lost_gpus(slices), served, now
        self._unusable: defaultdict[_Cause, list[str]] = defaultdict(list)

    def add(self, claim: Document, *, knows_pods: bool) -> None:
        users = [consumer for consumer in fields.reserved_for(claim) if consumer["resource"] == "pods"]
        cause = self._cause_on_node(claim) or (self._cause_in_pods(claim, users) if knows_pods else None)
        if cause and users:  # `cluster_checks.check_claims` reports the claims without pods
            self._unusable[cause].append(f"{full_name(claim)} (pod {users[0]['name']})")

    def findings(self) -> Iterator[Finding]:
        for cause, names in self._unusable.items():
            verdict, reason, advice = cause.value
            yield Finding(verdict=verdict, said=f"these claims hold a GPU, but {reason}: {join_names(names)}", advice=advice)

    def _cause_on_node(self, claim: Document) -> _Cause | None:
        places = usability.allocated_gpus(claim)
        if self._served is not None and any(node not in self._served for node, _ in places):
            return _Cause.NO_DRIVER
        return _Cause.LOST if places & self._lost else None

    def _cause_in_pods(self, claim: Document, users: Sequence[Document]) -> _Cause | None:
        """Returns why none of the claim's pods uses it.

        Extensions are skipped, because their target uses them, not their companion.
        """
        if not users or not usability.allocated_gpus(claim) or target_of_claim(claim):
            return None
        # The pod of a new allocation may be newer than the list of pods.
        since = claim["status"]["allocation"].get("allocationTimestamp") or claim["metadata"].get("creationTimestamp")
        absent = _Cause.NO_POD if is_old(since, self._now) else None
        causes = [self._causes.get((user["uid"], claim["metadata"]["name"]), absent) for user in users]
        finished = (user for user, cause in zip(users, causes, strict=True) if cause is _Cause.FINISHED)
        return causes[0] if all(causes) and all(self._finished_long_ago(claim, user) for user in finished) else None

    def _finished_long_ago(self, claim: Document, user: Document) -> bool:
        """Goes by the last write to the pod, which has the API server's time. Lists omit that, so the node's is the fallback."""
        written = written_at(self._find_pod(claim["metadata"]["namespace"], user["name"]) or {})
        return is_old(written or self._finished_at[user["uid"]] or None, self._now)


def _cause_in_pod(pod: Document, containers: Collection[str], now: datetime) -> _Cause | None:
    """Returns why the pod does not use a claim that these containers reference.

    Transient states count only after five minutes. For a finished pod, the caller checks that.
    """
    metadata = pod["metadata"]
    if "deletionTimestamp" in metadata:
        return _Cause.TERMINATING if is_old(metadata["deletionTimestamp"], now) else None
    if not containers:
        return _Cause.UNREFERENCED
    if fields.has_terminated(pod):
        return _Cause.FINISHED
    is_idle = set(containers).isdisjoint(usability.running_containers(pod))
    return _Cause.NOT_RUNNING if is_idle and is_old(changed_at(pod, "PodScheduled") or None, now) else None
