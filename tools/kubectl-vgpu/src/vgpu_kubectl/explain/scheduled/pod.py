"""Collects the reasons of a pod that has a node, has finished, or is being deleted."""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kube.extension import target_of_claim
from vgpu_kube.scheduling.schedulers import is_kube_scheduler
from vgpu_kubectl.explain.reader import PodReader
from vgpu_kubectl.explain.reasons import Cause, Reason, about
from vgpu_kubectl.explain.reports import explain_errors, of_symptom, quote
from vgpu_kubectl.explain.scheduled import failures, termination
from vgpu_kubectl.explain.scheduled.measurements import Measurement
from vgpu_kubectl.explain.scheduled.node import current_reports, needs_node
from vgpu_kubectl.explain.scheduled.unrequested import select_current
from vgpu_kubectl.explain.unscheduled import preemption, unknowns
from vgpu_kubectl.installation import driver
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.events import Reported, container_symptoms, explain_stale_allocation
from vgpu_kubectl.model.messages.explanation import Explanation, It, Part
from vgpu_kubectl.model.objects.conditions import find_condition
from vgpu_kubectl.model.objects.containers import Symptom, explain_oom_kills, find_gpu_faults
from vgpu_kubectl.model.usability import name_claim, running_containers
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import ApiFailed, NotFound

_UNCHECKED = Reason(
    Cause.UNCHECKED_NODE,
    "pods are pending on too many nodes to check the driver on all",
    markup("run `kubectl vgpu why` for this one"),
)


def explain_scheduled(
    reader: PodReader, pod: Document, claims: Sequence[Document], measured: Sequence[Measurement]
) -> list[Reason]:
    """Explains why a pod with a node does not run or cannot use its GPUs, or else that it runs."""
    if unallocated := about(Cause.UNALLOCATED, _explain_unallocated(pod, claims)):
        return unallocated
    found = reader.explain_logs(pod)
    symptoms = _find_symptoms(pod, found)
    is_running = fields.phase(pod) == "Running" and set(symptoms) <= set(find_gpu_faults(pod))
    found += _explain_running(reader, pod, claims) if is_running else _explain_blocked(reader, pod, claims, symptoms)
    with suppress(ApiFailed):
        found += about(Cause.STALE_ALLOCATION, explain_stale_allocation(pod, _events_of(reader, pod)) if claims else ())
        found += _explain_unrequested(pod, _events_of(reader, pod))
    if all(reason.cause is not Cause.OWN_ERROR for reason in found):  # It would hide them, and they cost requests.
        found += about(Cause.SUSPICION, (part for measurement in measured for part in measurement.explain()))
    return [*found, *_explain_health(pod)]


def explain_finished(reader: PodReader, pod: Document) -> list[Reason]:
    """Explains a pod that has completed, or has failed for good."""
    found = reader.explain_logs(pod)
    if fields.phase(pod) != "Failed":
        return [*found, Reason(Cause.FINISHED, It("has completed (Succeeded)"))]
    failure = failures.explain_failure(pod, _events_of(reader, pod))
    unrequested = _explain_unrequested(pod, _events_of(reader, pod))
    exits = failure or (explain_oom_kills(pod) if found else failures.explain_exits(pod))
    return [*_explain_health(pod), *found, Reason(Cause.FINISHED, It("has failed")), *unrequested, *about(Cause.SYMPTOM, exits)]


def explain_terminating(reader: PodReader, pod: Document, claims: Sequence[Document]) -> list[Reason]:
    """Explains what a pod that is being deleted waits for."""
    api, around = reader.api, termination.NodeObstacles()
    if node := pod["spec"].get("nodeName"):
        events = termination.without_outdated_kills(pod, _events_with_claims(reader, pod, claims))
        targets = [target.pod for target in filter(None, map(target_of_claim, claims))]
        around = termination.NodeObstacles(
            node_fault=driver.read_node_fault(api, node),
            driver_faults=_read_driver_faults(api, node) if claims else (),
            shrink=list(_explain_shrinks(reader, claims)),
            survivors=termination.explain_survivors(events, now=api.now()) if claims else (),
            has_running_target=any(_runs(reader, target.namespace, target.name) for target in targets),
        )
    waits = termination.explain_termination(pod, claims, around, now=api.now())
    return [*preemption.explain_victim(pod), *about(Cause.TERMINATING, waits)]


def _explain_unallocated(pod: Document, claims: Sequence[Document]) -> list[Explanation]:
    """Explains a pod that has a node although one of its claims is not allocated.

    Schedulers also write `spec.nodeName`. Only `managedFields` show whether the pod was created with it: a binding adds no entry.
    """
    unallocated = [claim for claim in claims if fields.mapping(claim, "metadata").get("name") and not fields.allocation(claim)]
    if not unallocated:
        return []
    fact, managers = f"{name_claim(pod, unallocated[0])} is not allocated", fields.sequence(pod, "metadata", "managedFields")
    bypass = Explanation(
        "spec.nodeName bypasses the scheduler", "recreate the pod without nodeName, or with a nodeSelector instead"
    )
    if any("f:nodeName" in fields.mapping(manager, "fieldsV1", "f:spec") for manager in managers):
        return [bypass.after(f"{fact}, because ")]
    causes = Explanation("the claim was recreated or restored, or a webhook set the node", "recreate the pod")
    if not is_kube_scheduler(scheduler := unknowns.scheduler_of(pod)):
        causes = Explanation(f"check that DRA is enabled in the scheduler {scheduler}", causes.after("otherwise "))
    bound = causes.after(f"{fact}, although the pod was bound to {pod['spec']['nodeName']}: ")
    return [bound if managers else Explanation(bound, bypass.after("if its manifest names the node, "))]


def _explain_unrequested(pod: Document, events: Iterable[Document]) -> list[Reason]:
    """Quotes dra-plugin's Event about a container that names GPUs without a request. It has the line to add.

    Every CUDA image sets that variable. So in a pod with a claim, a normal Event is probably about a sidecar that needs no GPU.
    """
    return [
        Reason(Cause.UNUSABLE_GPU, quote(Reported(event["reason"], (event.get("message") or "").strip())))
        for event in select_current(pod, events).values()
        if event.get("type") == "Warning" or not fields.claim_names(pod)
    ]


def _find_symptoms(pod: Document, of_logs: Sequence[Reason]) -> list[Symptom]:
    """Returns the errors in the pod's container statuses, without the guesses that its logs and Events disprove.

    Only a pod with a claim can exit with 1 because of this driver. A failed probe and a stopped borrower both exit with 137.
    """
    is_explained = any(reason.cause is not Cause.UNREAD_LOG for reason in of_logs)
    symptoms = container_symptoms(pod, guess="") if is_explained or not fields.claim_names(pod) else container_symptoms(pod)
    stopped = {reason.subject for reason in of_logs if reason.cause is Cause.STOPPED_BORROWER}
    return [symptom for symptom in symptoms if symptom.probed not in stopped]


def _explain_health(pod: Document) -> list[Reason]:
    return [of_symptom(Cause.GPU_HEALTH, fault) for fault in find_gpu_faults(pod)]


def _explain_running(reader: PodReader, pod: Document, claims: Sequence[Document]) -> Iterator[Reason]:
    if faults := reader.faults_of_node(pod, is_troubled=False):
        yield from faults.explain_running(pod, claims)
    running = f"is running on {pod['spec']['nodeName']}"
    yield Reason(Cause.RUNNING, It(running))
    if find_condition(pod, "Ready").get("status") == "False":
        advice = "no fault of its GPU is known, so check its readiness probe and its log"
        yield Reason(Cause.HEALTHY, It(f"{running}, but is not Ready"), advice)
    else:
        yield Reason(Cause.HEALTHY, It(f"is healthy, and {running}"))


def _explain_blocked(
    reader: PodReader, pod: Document, claims: Sequence[Document], symptoms: Sequence[Symptom]
) -> Iterator[Reason]:
    events = list(_events_with_claims(reader, pod, claims))
    reports = current_reports(pod, events)
    is_troubled, is_relevant = bool(symptoms or reports), needs_node(pod, claims, symptoms)
    if is_relevant and (faults := reader.faults_of_node(pod, is_troubled=is_troubled)):
        yield from faults.explain_blocked(pod, claims, symptoms, events)
    else:
        yield from explain_errors(symptoms, reports)
        yield from [_UNCHECKED] if is_relevant and is_troubled else ()
    fact = It(f"is scheduled to {pod['spec']['nodeName']}, and nothing is known to block it")
    yield Reason(Cause.NOTHING_KNOWN, fact, "it may start any moment")


def _events_of(reader: PodReader, pod: Document) -> Sequence[Document]:
    return reader.events_of("Pod", pod["metadata"]["namespace"], pod["metadata"]["name"])


def _events_with_claims(reader: PodReader, pod: Document, claims: Sequence[Document]) -> Iterator[Document]:
    """Yields the Events of the pod and its claims, without those of earlier claims of the same names."""
    yield from _events_of(reader, pod)
    for metadata in (claim["metadata"] for claim in claims if fields.mapping(claim, "metadata").get("name")):
        events = reader.events_of("ResourceClaim", pod["metadata"]["namespace"], metadata["name"])
        yield from (event for event in events if event["involvedObject"].get("uid") == metadata.get("uid"))


def _read_driver_faults(api: Api, node: str) -> list[Part]:
    return [*(fault.explanation for fault in driver.read_driver(api, node).faults), *driver.read_disk_faults(api, node)]


def _explain_shrinks(reader: PodReader, claims: Sequence[Document]) -> Iterator[Part]:
    for claim in claims:
        if (target := target_of_claim(claim)) and fields.allocation(claim):
            events = reader.events_of("Pod", target.pod.namespace, target.pod.name)
            yield from termination.explain_release(claim, events, now=reader.api.now())


def _runs(reader: PodReader, namespace: str, name: str) -> bool:
    with suppress(NotFound):
        return bool(running_containers(reader.get("pods", namespace, name)))
    return False
