"""Checks for GPUs that Kubernetes counts wrongly: in use after their claim's release, never released, or blocked. Pure."""

from collections.abc import Iterable, Iterator, Sequence
from datetime import datetime

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kubectl.commands.doctor.finding import Finding, join_names, wrong
from vgpu_kubectl.commands.doctor.policy.cluster_checks import is_old
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model import finished_pods
from vgpu_kubectl.model.events import STALE_ALLOCATION, last_seen, written_at

STILL_IN_USE = "VgpuClaimStillInUse"
_FINALIZER = "resource.kubernetes.io/delete-protection"
_END_THE_PROCESS = markup(
    "other pods that are allocated this capacity cannot start; wait for the pod's grace period, or kill the process on the node: "
    "docs/operate/failure-modes.md#containers-that-outlive-their-pod"
)
_DELETE_THE_POD = markup(
    "delete that pod, wait a minute, and create it again; until then its containers cannot start, or they run on a GPU that "
    "the scheduler counts as allocatable: "
    "docs/operate/failure-modes.md#stale-allocations"
)
ADVICE_BY_REASON = {STILL_IN_USE: _END_THE_PROCESS, STALE_ALLOCATION: _DELETE_THE_POD}
_RESTORE_THE_FINALIZER = markup(
    t"""run `kubectl patch resourceclaim CLAIM -n NAMESPACE -p '{{"metadata":{{"finalizers":["{_FINALIZER}"]}}}}'`; """
    t"`kubectl replace` removes the finalizer, so use `kubectl apply`"
)


def check_still_in_use(events: Iterable[Document], *, now: datetime) -> Iterator[Finding]:
    """Reports each claim whose newest node Event is a recent warning. The Events have one reason of `ADVICE_BY_REASON`.

    dra-plugin repeats the warning once a minute. A Normal Event follows when the state has ended.
    """
    newest = {
        (event["involvedObject"]["name"], event.get("message", "").partition(")")[0].partition("(")[2]): event  # the claim's UID
        for event in sorted(events, key=lambda event: (last_seen(event), event.get("type") == "Normal"))
    }
    for (node, _), event in sorted(newest.items()):
        if event.get("type") == "Warning" and not is_old(written_at(event) or None, now):
            yield wrong(f"on {node}, {event.get('message', '').strip()}", ADVICE_BY_REASON[event.get("reason", STILL_IN_USE)])


def has_lost_finalizer(claim: Document) -> bool:
    """Returns whether the claim is reserved for a pod, but lacks Kubernetes' finalizer."""
    return bool(fields.reserved_for(claim)) and _FINALIZER not in (claim["metadata"].get("finalizers") or ())


def check_finalizers(names: Sequence[str]) -> Iterator[Finding]:
    """Reports the claims that have lost their finalizer.

    Source: Kubernetes, pkg/controller/resourceclaim/controller.go (syncClaim) deallocates only claims that have it.
    """
    if names:
        yield wrong(
            "these claims have lost their finalizer, so Kubernetes will not release their GPUs when their pods terminate: "
            f"{join_names(sorted(names))}",
            _RESTORE_THE_FINALIZER,
        )


def check_finished_pods(claim: Document, finished: finished_pods.FinishedPods) -> Iterator[Finding]:
    """Reports the finished pods that block a shared claim."""
    if names := finished.blocking(claim):
        metadata = claim["metadata"]
        yield wrong(
            f"Kubernetes keeps rewriting the claim {metadata['namespace']}/{metadata['name']}, so new pods may not get it, "
            f"because these finished pods still name it: {join_names(names)}",
            finished_pods.REMEDY,
        )
