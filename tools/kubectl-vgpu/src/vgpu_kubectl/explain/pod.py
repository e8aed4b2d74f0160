"""Explains a pod in any state. `why` and the web page both call `explain_pod`, each with its own reader."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from vgpu_kube import fields
from vgpu_kube.documents import Document
from vgpu_kubectl.explain.claims import explain_companion, read_claims
from vgpu_kubectl.explain.reader import PodReader
from vgpu_kubectl.explain.reasons import Reason, select
from vgpu_kubectl.explain.scheduled.pod import explain_finished, explain_scheduled, explain_terminating
from vgpu_kubectl.explain.unscheduled.pending import Fit
from vgpu_kubectl.explain.unscheduled.pod import explain_unscheduled
from vgpu_kubectl.explain.unscheduled.tenant.annotations import explain_size_annotations


@dataclass(frozen=True, slots=True, kw_only=True)
class Diagnosis:
    """The explanation of a pod. `reasons` has the verdict first.

    Only a pod that waits for a node has a `fit`, and only a running pod has `measurements`. `summary` is a sentence about the
    pod's workload, if the user has named that.
    """

    reasons: Sequence[Reason]
    phase: str | None = None
    node: str | None = None
    fit: Fit | None = None
    measurements: tuple[str, ...] = ()
    summary: str = ""


def explain_pod(reader: PodReader, pod: Document) -> Diagnosis:
    """Collects the reasons for the pod's state, and selects those that matter."""
    node, fit, measured = pod["spec"].get("nodeName"), None, []
    claims, lacking = read_claims(reader, pod)
    if "deletionTimestamp" in pod["metadata"]:
        found = explain_terminating(reader, pod, claims)
    elif fields.has_terminated(pod):
        found = explain_finished(reader, pod)
    elif node:
        measured = reader.measure(pod)
        found = explain_scheduled(reader, pod, claims, measured)
    else:
        fit = explain_unscheduled(reader, pod, claims)
        found = [*lacking, *fit.reasons]
    found += [*explain_companion(pod, claims), *explain_size_annotations(pod)]
    facts = tuple(fact for measurement in measured for fact in measurement.describe())
    return Diagnosis(
        reasons=conclude(reader, found), phase=fields.status(pod).get("phase"), node=node, fit=fit, measurements=facts
    )


def conclude(reader: PodReader, found: Iterable[Reason]) -> list[Reason]:
    """Returns the reasons that matter, with the remedies for the way in which this cluster was installed."""
    return [Reason(reason.cause, reader.remedies.adapt(reason), subject=reason.subject) for reason in select(found)]
