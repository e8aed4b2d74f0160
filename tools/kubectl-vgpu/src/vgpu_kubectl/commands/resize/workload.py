"""Resizes the pods of a workload, one after another. A pod that cannot change keeps its size, and the others go ahead.

A dry run checks each pod by itself, so it does not notice that two of them need the same room.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass

from vgpu_kubectl.extensions.plan import Plan
from vgpu_kubectl.extensions.target import Target, is_live
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.owners import list_workload_pods
from vgpu_kubectl.output.terminal.answer import CommandResult
from vgpu_kubectl.output.terminal.printing import print_stderr
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import ApiFailed, NotFound, Rejected


@dataclass(frozen=True, slots=True, kw_only=True)
class AppliedChange:
    """The plan that was applied to a container, or would be in a dry run, and what the command prints about it."""

    target: Target
    plan: Plan
    result: CommandResult


def find_pod_names(api: Api, kind: str, name: str) -> list[str]:
    """Returns the workload's pods that run or wait, of all its revisions.

    Raises:
        Rejected: the workload does not exist, or has no such pod.
    """
    workload = f"{kind.lower()}/{name}"
    try:
        pods = list_workload_pods(api, kind, name)
    except NotFound as error:
        raise Rejected(f"{workload} does not exist in namespace {api.namespace}; use -n for another namespace") from error
    if names := sorted(pod["metadata"]["name"] for pod in pods if is_live(pod)):
        return names
    raise Rejected(markup(t"{workload} has no pods; `kubectl vgpu why {workload}` shows the reason"))


def resize_each(pods: Sequence[str], resize: Callable[[str], AppliedChange]) -> tuple[list[AppliedChange], dict[str, str]]:
    """Resizes the pods. Returns the changes, and by name the reason for each pod that failed."""
    changes: list[AppliedChange] = []
    failures = {}
    for pod in pods:
        try:
            changes.append(resize(pod))
        except ApiFailed as failure:
            failures[pod] = str(failure)
        except KeyboardInterrupt:
            done = ", ".join(change.target.name for change in changes) or "no pod"
            print_stderr(f"interrupted at pod {pod}, after {done}; repeat the command to resize the others")
            raise
    return changes, failures


def summarize(api: Api, workload: str, changes: Sequence[AppliedChange], failures: Mapping[str, str]) -> CommandResult:
    """Returns the result for the whole workload. Pods that failed for the same reason share a line."""
    by_reason: dict[str, list[str]] = {}
    for pod, reason in failures.items():
        by_reason.setdefault(reason, []).append(f"pod/{pod}")
    shown = [line for change in changes for line in change.result.shown]
    shown += [markup(t"{', '.join(pods)} not resized: {reason}") for reason, pods in by_reason.items()]
    if failures:
        shown.append(f"{workload}: {len(failures)} of {len(changes) + len(failures)} pods not resized: {', '.join(failures)}")
    document = {
        "namespace": api.namespace,
        "workload": workload,
        "pods": [change.result.document for change in changes],
        "failures": dict(failures),
    }
    return CommandResult(document=document, shown=shown, is_good=not failures)
