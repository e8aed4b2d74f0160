"""`kubectl vgpu why`: why a pod waits for a GPU, does not start or does not terminate, and what to change."""

import argparse
from collections.abc import Iterator, Sequence

from rich.console import RenderableType

from vgpu_kubectl.explain.pod import Diagnosis, explain_pod
from vgpu_kubectl.explain.reader import PodReader
from vgpu_kubectl.explain.reasons import Cause
from vgpu_kubectl.explain.workload import explain_workload
from vgpu_kubectl.output.prose import as_sentence, as_text, lay_out
from vgpu_kubectl.output.terminal.answer import CommandResult
from vgpu_kubectl.transport.api import Api

_MAX_REASONS = 3


def why(options: argparse.Namespace, api: Api) -> CommandResult:
    """Returns the reasons, the cause first, and the measurements. The text has three reasons, and the document has all."""
    reader = PodReader(api)
    kind, _, name = options.pod.rpartition("/")
    pod, diagnosis = (
        explain_workload(reader, kind, name) if kind else (None, explain_pod(reader, reader.get("pods", api.namespace, name)))
    )
    document: dict[str, object] = {"pod": pod} if kind else {}
    document |= {"phase": diagnosis.phase, "node": diagnosis.node}
    if diagnosis.fit is not None:
        document |= {"fits": diagnosis.fit.fits, "fits_without": diagnosis.fit.fits_without}
    if diagnosis.measurements:
        document["measurements"] = diagnosis.measurements
    document["reasons"] = [as_text(reason, api.kubectl_flags) for reason in diagnosis.reasons]
    # In the verdict on a workload, "it" would seem to be the workload.
    return CommandResult(document=document, shown=list(_show(diagnosis, api.kubectl_flags, f"pod {pod}" if pod else "")))


def _show(diagnosis: Diagnosis, flags: Sequence[str], subject: str) -> Iterator[RenderableType]:
    """Yields the verdict, the other reasons, the measurements and the state of the workload.

    That a pod runs is worth a line only if nothing precedes it. The scheduler's message is a detail if the cause is certain.
    What our controller has decided about a waiting pod is never one.
    """
    verdict, *others = diagnosis.reasons
    others = [reason for reason in others if reason.cause is not Cause.RUNNING]
    is_certain = diagnosis.fit is not None and diagnosis.fit.fits is False
    shown = [reason for reason in others if not (is_certain and reason.cause is Cause.SCHEDULER_REPORT)][: _MAX_REASONS - 1]
    shown += [reason for reason in others if reason.cause is Cause.CONTROLLER_REPORT and reason not in shown]
    yield from lay_out(verdict, flags, subject=subject)
    for reason in shown:
        yield from lay_out(reason, flags)
    yield from map(as_sentence, diagnosis.measurements)
    yield from filter(None, [diagnosis.summary])
    if details := len(others) - len(shown):
        yield f"Add -o yaml for {details} more detail{'s' * (details > 1)}."
