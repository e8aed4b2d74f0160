"""Finds out why the driver's pods are not ready."""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from contextlib import suppress

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kubectl.model.events import container_symptoms, current_events, latest_warnings
from vgpu_kubectl.model.messages.explanation import Explanation
from vgpu_kubectl.model.objects.conditions import find_condition
from vgpu_kubectl.model.objects.containers import Symptom, quoting
from vgpu_kubectl.model.services import read_faults
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import Forbidden


def read_pod_faults(api: Api, unready: dict[str, Document]) -> dict[tuple[str, str], Symptom]:
    """Returns why the pods are not ready, by node and container, from `/readyz`, their status and their Events."""
    by_place: dict[tuple[str, str], Symptom] = {}
    reported = {place: quoting("", fault) for place, fault in read_faults(api, unready.values()).items()}
    failures = read_start_failures(api, (pod for pod in unready.values() if pod["spec"].get("nodeName")))
    for name, pod in unready.items():
        pod_faults = {place.partition("/")[2]: fault for place, fault in reported.items() if place.partition("/")[0] == name}
        if not pod_faults or any(
            "running" not in (status.get("state") or {}) for status in pod["status"].get("containerStatuses") or ()
        ):
            pod_faults[f"the pod {name}"] = failures.get(name) or _joined(container_symptoms(pod) or [explain_unready(pod)])
        by_place |= {(pod["spec"].get("nodeName", "no node"), service): fault for service, fault in pod_faults.items()}
    return by_place


def read_start_failures(api: Api, pods: Iterable[Document]) -> dict[str, Symptom]:
    """Returns why those of the pods that are Pending cannot start, by name, as far as their status or an Event says it."""
    pending = {pod["metadata"]["name"]: pod for pod in pods if fields.phase(pod) == "Pending"}
    events: defaultdict[str, list[Document]] = defaultdict(list)
    for namespace in {pod["metadata"]["namespace"] for pod in pending.values()}:
        with suppress(Forbidden):
            for event in api.list_all("events", namespace=namespace, fieldSelector="involvedObject.kind=Pod,type=Warning"):
                events[event["involvedObject"]["name"]].append(event)
    return {
        name: _joined(symptoms)
        for name, pod in pending.items()
        if (symptoms := container_symptoms(pod) or _warnings(pod, events[name]))
    }


def explain_unready(pod: Document) -> Symptom:
    """Returns why a pod is not ready, for a pod whose containers report no reason."""
    if message := find_condition(pod, "PodScheduled").get("message"):
        return quoting("it is not scheduled: ", message)
    if "deletionTimestamp" in pod["metadata"]:
        return Symptom("it is terminating")
    if fields.phase(pod) == "Pending":
        return Symptom(Explanation("it is Pending", "see its Events"))
    return Symptom(Explanation("no reason reported", "see its log"))


def _warnings(pod: Document, events: Iterable[Document]) -> list[Symptom]:
    return [quoting("", warning) for warning in latest_warnings(current_events(pod, events))]


def _joined(symptoms: Sequence[Symptom]) -> Symptom:
    explanation = Explanation(*(symptom.explanation for symptom in symptoms))
    return Symptom(explanation, "\n".join(symptom.reported for symptom in symptoms))
