"""Words what partly started workloads do to each other, and how to stop one. Pure.

Nothing says whether a workload's pods need each other, so each sentence names that condition.
"""

import shlex
from collections.abc import Sequence

from vgpu_kubectl.explain.unscheduled.gangs.partial import PartialWorkload
from vgpu_kubectl.explain.unscheduled.tenant.limits import BUDGET
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.messages.explanation import Explanation, Part, Step
from vgpu_kubectl.output.lists import listed

_QUEUE = markup("Kueue starts a workload only as a whole: docs/operate/queues.md")
_SUSPEND = ("--type=merge", "-p", '{"spec":{"suspend":true}}')


def explain_deadlock(gangs: Sequence[PartialWorkload]) -> Explanation:
    """Names several workloads that each hold what the others lack. The last is the youngest."""
    return Explanation(
        listed(list(map(_count, gangs)), ", and "),
        f"if their pods need each other, this is a deadlock, and {'none' if gangs[2:] else 'neither'} of them can finish",
        _stop(gangs[-1], "to end such a deadlock"),
    )


def explain_stuck(gang: PartialWorkload, services: Sequence[str]) -> Explanation:
    """Names the only workload that lacks pods, while nothing else can end."""
    beside = f" beside pods that never end ({listed(services)})" if services else ""
    return Explanation(
        markup(t"{_count(gang)}, and the others do not fit{beside}"), "if its pods need each other, it can never finish"
    )


def explain_stuck_rival(gang: PartialWorkload, services: Sequence[str]) -> Explanation:
    """Works like `explain_stuck` for a pod of another workload, which it helps to stop the gang."""
    return Explanation(explain_stuck(gang, services), _stop(gang, "in that case"))


def explain_held(gang: PartialWorkload, awaited: Sequence[str]) -> Explanation:
    """Names the workload for which a budget holds its free room, the `awaited` owners whose room that lacks, and the way out."""
    held = Explanation(
        f"{BUDGET} has room for it, but holds that room for {_name(gang)} ({gang.started} of {gang.size} pods started)",
        "otherwise two workloads could each wait forever for the other's part",
    )
    if not (gang.waiting and awaited):
        return Explanation(held, _release(gang, "if its other pods never start"))
    return Explanation(
        held,
        f"that workload waits for the room of {listed(awaited)}",
        _release(gang, "if that room is never freed, this wait never ends; in that case"),
    )


def explain_own_count(gang: PartialWorkload) -> Explanation:
    """Names the pod's own workload for a user who cannot see who has the GPUs."""
    return Explanation(
        _count(gang),
        "if they need each other, it can deadlock with another team's workload that has also started only some",
        _QUEUE,
    )


def _count(gang: PartialWorkload) -> str:
    return f"{_name(gang)} has {gang.started} of {gang.size} pods"


def _name(gang: PartialWorkload) -> str:
    name = f"{gang.workload.kind} {gang.namespace}/{gang.workload.name}"
    return f"group {gang.workload.uid} of {name}" if gang.workload.kind == "LeaderWorkerSet" else name


def _release(gang: PartialWorkload, purpose: str) -> Part:
    """Returns the step after which no room is held for the workload. A StatefulSet may be serving, so it keeps what fits."""
    if not gang.workload.is_stateful_set:
        return _stop(gang, purpose)
    command = ("kubectl", "scale", f"statefulset/{gang.workload.name}", "-n", gang.namespace, f"--replicas={gang.started}")
    return Step(f"{purpose}, scale {_name(gang)} down, which deletes its pods with the highest ordinals", (shlex.join(command),))


def _stop(gang: PartialWorkload, purpose: str) -> Part:
    """Returns the step that stops all of the workload's pods. A JobSet would resume a Job of its own."""
    workload, jobset = gang.workload, gang.pods[0].jobset
    if jobset or workload.is_job:
        verb, words = "suspend", ["patch", f"jobset/{jobset}" if jobset else f"job/{workload.name}", *_SUSPEND]
    elif workload.is_stateful_set:
        verb, words = "stop", ["scale", f"statefulset/{workload.name}", "--replicas=0"]
    elif gang.leader:
        verb, words = "restart", ["delete", f"pod/{gang.leader}", "--timeout=5m"]
    else:
        return f"{purpose}, suspend or delete {_name(gang)}"
    command = shlex.join(("kubectl", *words[:2], "-n", gang.namespace, *words[2:]))
    return Step(f"{purpose}, {verb} {_name(gang)}, which stops its running pods", (command,))
