"""Explains a pod that has failed for good, from its status and from kubelet's Events. Pure."""

from collections.abc import Iterable, Iterator

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kubectl.explain.reports import quote
from vgpu_kubectl.markup import Command, Markup
from vgpu_kubectl.model.events import current_events, latest_reports
from vgpu_kubectl.model.messages.explanation import Explanation, Part, Quote
from vgpu_kubectl.model.objects import containers
from vgpu_kubectl.model.objects.conditions import find_condition

_STALL = "did not respond within"


def explain_failure(pod: Document, events: Iterable[Document]) -> list[Part]:
    """Returns why Kubernetes ended the pod or could not start it, with the remedy. It is empty if only its program failed."""
    events = list(current_events(pod, events))
    # On CRI-O, the only other sign of a start that dra-plugin has rejected is the exit code 1.
    if rejections := latest_reports(event for event in events if event.get("reason") == "VgpuStartRefused"):
        return list(map(quote, rejections))
    if starts := list(_failed_starts(pod)):
        return [*(start.explanation for start in starts), _advise_on_start(pod, [start.reported for start in starts])]
    if endings := _ended_by_kubernetes(pod):
        return list(endings)
    reports = latest_reports(event for event in events if event.get("reason") == "Failed")
    return [*map(quote, reports), _advise_on_start(pod, [report.message for report in reports])] if reports else []


def explain_exits(pod: Document) -> Iterator[Part]:
    """Yields a sentence for each container of a pod that has failed."""
    logs = f"kubectl logs {pod['metadata']['name']} -n {pod['metadata']['namespace']}"
    symptoms = containers.find_symptoms(pod, lambda container, _code: Markup("see ", Command(f"{logs} -c {container}")))
    return (symptom.explanation for symptom in symptoms)


def _advise_on_start(pod: Document, messages: Iterable[str]) -> Explanation:
    if any(_STALL in message for message in messages):
        fact = "the driver on its node was briefly unavailable, and kubelet does not retry a failed pod"
        return Explanation(fact, _recreation(pod))
    return Explanation("kubelet does not retry a failed pod", _recreation(pod).after("remove the cause, and "))


def _failed_starts(pod: Document) -> Iterator[containers.Symptom]:
    for status in fields.container_statuses(pod):
        if (end := containers.last_failure(status)).get("reason") in containers.START_FAILURES and end.get("message"):
            yield containers.describe_failed_start(status["name"], end)


def _ended_by_kubernetes(pod: Document) -> list[Quote]:
    status, disruption = fields.status(pod), find_condition(pod, "DisruptionTarget") or {}
    for source in (status, disruption):
        if source.get("reason"):
            return [Quote(": ".join(filter(None, (source["reason"], (source.get("message") or "").strip()))))]
    return []


def _recreation(pod: Document) -> Explanation:
    if controller := fields.controller(pod):
        return Explanation(
            f"{controller['kind'].lower()}/{controller['name']} creates another unless it has given up", "otherwise recreate that"
        )
    return Explanation("recreate the pod")
