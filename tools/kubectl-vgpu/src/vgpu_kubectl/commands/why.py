"""`kubectl vgpu why`: why a pod waits for a GPU, does not start or does not terminate, and what to change."""

from __future__ import annotations

import argparse

from vgpu_kubectl.features.diagnosis.pod import diagnose
from vgpu_kubectl.features.diagnosis.workload import diagnose_workload
from vgpu_kubectl.output.terminal.answer import Answer
from vgpu_kubectl.transport.api import Api


def why(options: argparse.Namespace, api: Api) -> Answer:
    """The reasons, a sentence each, with the cause first and what Kubernetes itself says at the end."""
    kind, _, name = options.pod.rpartition("/")
    pod, found = diagnose_workload(api, kind, name) if kind else (name, diagnose(api, name))
    document: dict[str, object]
    document = {"phase": found.phase, "node": found.node}
    if found.verdict is not None:
        document = {**document, "fits": found.verdict.fits, "fits_without": found.verdict.fits_without}
    if kind:
        document = {"pod": pod, **document}
    heading = [f"pod {pod} of {kind.lower()}/{name}:"] if kind and pod else []
    shown = [*heading, *(f"* {reason}" for reason in found.reasons)]
    return Answer(document={**document, "reasons": found.reasons}, shown=shown, is_prose=True)
