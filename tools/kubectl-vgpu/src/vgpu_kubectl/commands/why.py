"""`kubectl vgpu why`: why a pod waits for a GPU, does not start or does not terminate, and what to change."""

from __future__ import annotations

import argparse

from vgpu_kubectl.features.diagnosis.pod import diagnose
from vgpu_kubectl.output.terminal.answer import Answer
from vgpu_kubectl.transport.api import Api


def why(options: argparse.Namespace, api: Api) -> Answer:
    """The reasons, a sentence each, with what Kubernetes itself says at the end."""
    found = diagnose(api, options.pod)
    document: dict[str, object]
    document = {"phase": found.phase, "node": found.node}
    if found.verdict is not None:
        document = {**document, "fits": found.verdict.fits, "fits_without": found.verdict.fits_without}
    return Answer(document={**document, "reasons": found.reasons}, shown=[f"* {reason}" for reason in found.reasons])
