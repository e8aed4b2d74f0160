"""Explains a pod's part in a preemption, from the holds and from what the controller writes into its namespace. Pure."""

from collections.abc import Callable, Iterable, Iterator
from datetime import datetime, timedelta

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.scheduling import holds
from vgpu_kubectl.explain.reasons import Cause, Reason, about
from vgpu_kubectl.markup import Link, markup
from vgpu_kubectl.model.events import NO_ROOM, scheduling_message, written_at
from vgpu_kubectl.model.messages.explanation import It, Part
from vgpu_kubectl.model.messages.foreign import parse_message
from vgpu_kubectl.model.objects.conditions import find_condition
from vgpu_kubectl.model.snapshot import Snapshot

REASONS = (holds.REASON_PREEMPTING, holds.REASON_NOT_PREEMPTING)
NEEDS_COMPONENT = markup(
    t"Kubernetes has no preemption for DRA devices (KEP-5690), so its priority frees a GPU only with components/preemption "
    t"(Helm: components.preemption=true): {Link(holds.PAGE)}"
)
_HELD_GPUS = markup(
    "a hold ends when the preempted pods have terminated, and `kubectl vgpu doctor` reports one whose pod is gone"
)
_LIMIT = timedelta(seconds=holds.MAX_HOLD_S)


def explain_victim(pod: Document) -> list[Reason]:
    """Returns a reason if the controller has preempted the pod."""
    condition = find_condition(pod, "DisruptionTarget") or {}
    is_victim = condition.get("reason") == holds.REASON_PREEMPTED
    fact = parse_message(str(condition.get("message"))).after(It("was ")).before(markup(t": {Link(holds.PAGE)}"))
    return [Reason(Cause.PREEMPTED, fact)] if is_victim else []


def explain_preemption(pod: Document, events: Iterable[Document], snapshot: Snapshot) -> Iterator[Reason]:
    """Yields what an unscheduled pod preempts, or why it does not. `events` are those of its name."""
    uid, spec = pod["metadata"].get("uid"), pod["spec"]
    reports = [event for event in events if event.get("reason") in REASONS and event["involvedObject"].get("uid") == uid]
    latest = max(reports, key=written_at, default={})
    if hold := _explain_own_hold(pod, snapshot):
        yield Reason(Cause.OWN_HOLD, hold)
    elif reports or holds.attempts(pod):
        yield Reason(Cause.PREEMPTION_TRIED)
        if latest.get("reason") == holds.REASON_NOT_PREEMPTING:
            yield Reason(Cause.NOT_PREEMPTING, parse_message(latest["message"]))
        elif latest and not snapshot.hidden.isdisjoint(("nodes", "devicetaintrules")):
            yield Reason(Cause.PREEMPTING, parse_message(latest["message"]).before(", and waits until they have terminated"))
    elif (spec.get("priority") or 0) > 0 and spec.get("preemptionPolicy") != "Never" and NO_ROOM in scheduling_message(pod):
        # For a user who sees all pods, `explain_priority` names the component if it would help.
        yield from about(
            Cause.NOT_PREEMPTING, [] if snapshot.hidden.isdisjoint(("pods", "resourceslices")) else [NEEDS_COMPONENT]
        )


def explain_tainted(fact: Part, taints: Iterable[Document]) -> Reason:
    """Returns a fact about devices with these taints, and says when a hold among them ends."""
    return Reason(Cause.HELD_GPUS, fact, _HELD_GPUS) if any(map(holds.is_hold, taints)) else Reason(Cause.OTHER_GPUS, fact)


def explain_hidden_hold(
    pod: Document, snapshot: Snapshot, read_victims: Callable[[], Iterable[Document]], now: datetime
) -> list[Reason]:
    """Explains a hold to a user who cannot see its node taint or its rules, if a pod of the namespace was just preempted.

    `read_victims` returns the namespace's Events about preempted pods.
    """
    if "nodes" in snapshot.hidden and "untolerated taint" in scheduling_message(pod):
        effect = "that node has a taint until the preemption is complete, so do not add a toleration for it"
    elif "devicetaintrules" in snapshot.hidden and NO_ROOM in scheduling_message(pod):
        effect = "its GPU is held until the preemption is complete"
    else:
        return []
    victims = () if holds.attempts(pod) else (event for event in read_victims() if event.get("reason") == holds.REASON_PREEMPTED)
    return [
        Reason(
            Cause.BLOCKED,
            parse_message(event["message"]).after(f"pod {fields.mapping(event, 'involvedObject').get('name')} was "),
            effect,
        )
        for event in sorted(victims, key=written_at)[-1:]
        if now - datetime.fromisoformat(written_at(event)) < _LIMIT
    ]


def _explain_own_hold(pod: Document, snapshot: Snapshot) -> str:
    """Returns what is held for the pod, or "" if nothing is."""
    until = "held for it, until the pods that it preempts have terminated"
    for node in snapshot.nodes:
        if _is_held_for(pod, fields.sequence(node.document, "spec", "taints")):
            return f"node {node.name} is {until}"
        if _is_held_for(pod, (taint for device in node.devices for taint in device.taints)):
            return f"GPUs of node {node.name} are {until}"
    return ""


def _is_held_for(pod: Document, taints: Iterable[Document]) -> bool:
    values = {taint.get("value", "") for taint in taints if holds.is_hold(taint)}
    return bool(values) and holds.is_preempting(pod, values)
