"""Turns what Kubernetes reports about a pod into reasons. Its messages are parsed here, and only quoted later. Pure."""

import re
from collections.abc import Iterable, Iterator, Sequence

from vgpu_kube.documents import Document
from vgpu_kubectl.explain.reasons import Cause, Reason, about
from vgpu_kubectl.model.events import Reported, current_events, explain_known_messages, latest_reports, scheduling_message
from vgpu_kubectl.model.messages.explanation import Part, Quote
from vgpu_kubectl.model.objects.containers import Symptom, quoting
from vgpu_state.objects import driver_faults

_OUR_PREFIX = "Vgpu"  # of the reasons of our services' Events
_NO_NODE = re.compile(r"0/\d+ nodes are available")


def quote(report: Reported) -> Quote:
    return Quote(str(report))


def of_symptom(cause: Cause, symptom: Symptom) -> Reason:
    """Returns the symptom as a reason. Its subject is the fault of NVIDIA's driver that it reports, if any."""
    return Reason(cause, symptom.explanation, subject=driver_faults.find_in_message(symptom.reported))


def scheduling_reports(pod: Document, events: Iterable[Document]) -> list[Reported]:
    """Returns the current warnings of an unscheduled pod. After its Events expire, its condition has the scheduler's message."""
    message = scheduling_message(pod)
    return latest_reports(current_events(pod, events)) or ([Reported("", message)] if message else [])


def explain_scheduling_reports(reports: Sequence[Reported]) -> Iterator[Reason]:
    """Yields the warnings of a pod without a node, and what the known ones mean."""
    yield from about(Cause.MEANING, explain_known_messages(report.message for report in reports))
    for report in reports:
        cause = Cause.SCHEDULER_REPORT if _NO_NODE.match(report.message) else Cause.REPORT
        yield Reason(Cause.CONTROLLER_REPORT if report.reason.startswith(_OUR_PREFIX) else cause, quote(report))


def explain_errors(symptoms: Sequence[Symptom], reports: Sequence[Reported]) -> Iterator[Reason]:
    """Yields the container errors and the warnings of a scheduled pod.

    The driver's own Events and messages with a known meaning are causes, and each follows its meaning. The others, such as a
    back-off, are mostly symptoms.
    """
    ours = [report for report in reports if report.reason.startswith(_OUR_PREFIX)]
    for report in ours:
        yield from _with_meaning(quote(report), report.message, Cause.KNOWN_ERROR)
    for symptom in symptoms:
        yield from _with_meaning(_without_repetition(symptom, ours), symptom.reported, Cause.SYMPTOM, ours)
    for report in (report for report in reports if report not in ours):
        yield from _with_meaning(Quote(_shortened(str(report), ours)), str(report), Cause.SYMPTOM, ours)


def _with_meaning(part: Part, reported: str, otherwise: Cause, ours: Sequence[Reported] = ()) -> list[Reason]:
    """Returns the part after the meanings of the `reported` text in it. A repetition of one of `ours` has none of its own."""
    reported = _shortened(reported, ours)
    meanings = about(Cause.KNOWN_ERROR, explain_known_messages([reported]))
    return [
        *meanings,
        Reason(Cause.KNOWN_ERROR if meanings else otherwise, part, subject=driver_faults.find_in_message(reported)),
    ]


def _without_repetition(symptom: Symptom, ours: Sequence[Reported]) -> Part:
    return quoting(symptom.lead, _shortened(symptom.reported, ours)).explanation if symptom.lead else symptom.explanation


def _shortened(reported: str, ours: Sequence[Reported]) -> str:
    """Shortens a report of kubelet, if that ends with one of the driver's own messages."""
    repeated = next((report.message for report in ours if report.message and reported.endswith(f" {report.message}")), None)
    return f"{reported.removesuffix(repeated)}(the error above)" if repeated else reported
