"""`kubectl vgpu why`: why a pod waits for a GPU, does not start or does not terminate, and what to change."""

from __future__ import annotations

import argparse
import re

from vgpu_kubectl.features.diagnosis.pod import diagnose
from vgpu_kubectl.features.diagnosis.workload import diagnose_workload
from vgpu_kubectl.output.commands import add_flags
from vgpu_kubectl.output.terminal.answer import CommandResult
from vgpu_kubectl.transport.api import Api

_MAX_BULLETS = 3
_COMMAND = re.compile(r"(?<=:) `(kubectl [^`]*)`(?:; )?")


def why(options: argparse.Namespace, api: Api) -> CommandResult:
    """Returns the measurements and the reasons, the cause first. The text has three reasons, and the document has all."""
    kind, _, name = options.pod.rpartition("/")
    pod, diagnosis = diagnose_workload(api, kind, name) if kind else (name, diagnose(api, name))
    reasons = [add_flags(reason, api.kubectl_flags) for reason in diagnosis.reasons]
    document: dict[str, object]
    document = {"phase": diagnosis.phase, "node": diagnosis.node}
    if diagnosis.verdict is not None:
        document = {**document, "fits": diagnosis.verdict.fits, "fits_without": diagnosis.verdict.fits_without}
    if diagnosis.measurements:
        document = {**document, "measurements": diagnosis.measurements}
    if kind:
        document = {"pod": pod, **document}
    heading = [f"pod {pod} of {kind.lower()}/{name}:"] if kind and pod else []
    shown = [*heading, *diagnosis.measurements, *(_bullet(reason) for reason in reasons[:_MAX_BULLETS])]
    if details := reasons[_MAX_BULLETS:]:
        shown.append(f"Add -o yaml for {len(details)} more detail{'s' if details[1:] else ''}.")
    return CommandResult(document={**document, "reasons": reasons}, shown=shown, is_prose=True)


def _bullet(reason: str) -> str:
    """Formats a reason. If it has several steps, each command gets a line of its own, so that it can be copied."""
    lines, commands = _COMMAND.subn(r"\n    \1\n  ", reason)
    return f"* {lines.rstrip() if commands > 1 else reason}"
