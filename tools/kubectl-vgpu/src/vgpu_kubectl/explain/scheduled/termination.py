"""Explains what a Terminating pod waits for. Pure.

Source: kubelet stops the containers, unprepares the claims, and only then reports the final phase. So without dra-plugin, a pod
with a claim stays Terminating, and only a forced deletion ends it. That is offered only if nothing uses the claim any more.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.extension import REASON_SHRINK_PENDING
from vgpu_kubectl.explain.reports import quote
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.events import latest_reports, written_at
from vgpu_kubectl.model.messages.explanation import Explanation, It, Part, Step
from vgpu_kubectl.model.pod_parts import allocation_results
from vgpu_kubectl.model.snapshot import full_name
from vgpu_kubectl.model.usability import running_containers
from vgpu_kubectl.output.commands import DELETE_TIMEOUT

# While a shrink is pending, kubelet retries, and dra-plugin repeats its Event every minute.
_REPEATED_WITHIN = timedelta(minutes=5)
_NORMAL_DELAY = timedelta(minutes=1)  # after the grace period
_SURVIVOR_REASONS = ("FailedKillPod", "VgpuClaimStillInUse")


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeObstacles:
    """The faults of kubelet and the driver on the pod's node. `shrink` explains a companion pod's pending shrink.

    `has_running_target` is true for a companion pod whose share another pod still uses.
    """

    node_fault: Part = ""
    driver_faults: Sequence[Part] = ()
    shrink: Sequence[Part] = ()
    survivors: Sequence[Part] = ()  # from `explain_survivors`
    has_running_target: bool = False


def explain_termination(pod: Document, claims: Iterable[Document], around: NodeObstacles, *, now: datetime) -> list[Part]:
    metadata = pod["metadata"]
    is_forced = metadata.get("deletionGracePeriodSeconds") == 0
    needs_kubelet = pod["spec"].get("nodeName") and not fields.has_terminated(pod) and not is_forced
    reasons = _explain_kubelet(pod, claims, around, now) if needs_kubelet else []
    if finalizers := metadata.get("finalizers"):
        reasons.append(It(f"stays Terminating until its finalizers are removed by their controllers: {', '.join(finalizers)}"))
    return reasons or [It("is Terminating, and nothing is known to block that")]


def without_outdated_kills(pod: Document, events: Iterable[Document]) -> Iterable[Document]:
    """Omits the failures to kill the pod if its containers have exited since, as at a reboot."""
    return (event for event in events if event.get("reason") != "FailedKillPod") if _has_exited(pod) else events


def explain_survivors(events: Iterable[Document], *, now: datetime) -> list[Part]:
    """Explains recent Events of a pod or its claims about a container that has not exited."""
    blocking = (event for event in events if event.get("reason") in _SURVIVOR_REASONS and _is_recent(event, now))
    reports = latest_reports(blocking)
    reported: list[Part] = list(map(quote, reports))
    if any(report.reason == "VgpuClaimStillInUse" for report in reports):
        reported.append("if the process is this pod's, waiting does not help: an administrator must kill it on the node")
    return [It("stays Terminating, and keeps its GPUs, until a process on its node has exited"), *reported] if reported else []


def explain_release(claim: Document, events: Iterable[Document], *, now: datetime) -> list[Part]:
    """Explains why a deleted companion still holds its claim, if the target's `events` show a shrink.

    They must still be repeated, and name this claim and not an earlier one of the same name.
    """
    start, uid = f"claim {full_name(claim)} ", claim["metadata"].get("uid", "")
    shrinks = (event for event in events if event.get("reason") == REASON_SHRINK_PENDING and _is_recent(event, now))
    pending = [event for event in shrinks if event.get("message", "").startswith(start) and uid in event["message"]]
    if not pending:
        return []
    fact = It("stays Terminating until that container's usage fits without this share")
    return [Explanation(fact, "free GPU memory there"), *map(quote, latest_reports(pending))]


def _has_exited(pod: Document) -> bool:
    """Returns whether kubelet reports the pod's containers, and none of them as running."""
    return any(fields.container_statuses(pod)) and not running_containers(pod)


def _is_recent(event: Document, now: datetime) -> bool:
    return not written_at(event) or now - datetime.fromisoformat(written_at(event)) < _REPEATED_WITHIN


def _explain_kubelet(pod: Document, claims: Iterable[Document], around: NodeObstacles, now: datetime) -> list[Part]:
    node, deadline = pod["spec"]["nodeName"], pod["metadata"]["deletionTimestamp"]
    if around.node_fault:
        return [Explanation(around.node_fault).after(It("stays Terminating until kubelet confirms its exit, but "))]
    has_gpu = any(map(allocation_results, claims))
    if has_gpu and around.driver_faults:
        cause, *details = around.driver_faults
        return [It("stays Terminating until dra-plugin releases its GPU"), cause, *_explain_force(pod, around), *details]
    if around.shrink or around.survivors:
        return [*around.shrink, *around.survivors]
    if (running := running_containers(pod)) and now < datetime.fromisoformat(deadline):
        return [
            Explanation(
                It(f"is Terminating, and waits for container {', '.join(running)} to exit"),
                f"its grace period ends at {deadline}",
            )
        ]
    if not has_gpu:
        return [
            Explanation(It("is Terminating, and waits for kubelet to stop it"), f"if that lasts, see kubelet's log on {node}")
        ]
    is_overdue = now - datetime.fromisoformat(deadline) > _NORMAL_DELAY
    return [
        Explanation(
            It("is Terminating, and waits for kubelet to stop it and dra-plugin to release its GPU"),
            markup(t"if that lasts, an administrator finds the cause with `kubectl vgpu doctor {node}`, or in kubelet's log"),
        ),
        *(_explain_force(pod, around) if is_overdue else ()),
    ]


def _explain_force(pod: Document, around: NodeObstacles) -> list[Part]:
    """Returns how to end the pod without dra-plugin. It has a command only if kubelet reports that no container runs."""
    if around.has_running_target or around.shrink or around.survivors:
        return list(around.survivors)
    if not _has_exited(pod):
        return [
            markup(
                t"you can force its deletion once `crictl ps` on {pod['spec']['nodeName']} shows that its containers have exited"
            )
        ]
    command = f"kubectl delete pod/{pod['metadata']['name']} -n {pod['metadata']['namespace']} {DELETE_TIMEOUT} --force"
    return [Step("none of its containers runs, so you can force its deletion, which also lets a drain continue", (command,))]
