"""`kubectl vgpu doctor`: checks the installation, and prints a remedy for each problem."""

import argparse
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import asdict, replace

from vgpu_kubectl.commands.doctor.examination import examine_cluster, examine_nodes
from vgpu_kubectl.commands.doctor.finding import Finding, Severity
from vgpu_kubectl.commands.doctor.holds import examine_held_gpus
from vgpu_kubectl.commands.doctor.output import FindingList
from vgpu_kubectl.commands.doctor.policy import node_checks
from vgpu_kubectl.installation.reading import read_installation
from vgpu_kubectl.model.installed.remedies import RemedyAdapter
from vgpu_kubectl.output.commands import add_flags
from vgpu_kubectl.output.prose import as_text
from vgpu_kubectl.output.terminal.answer import CommandResult
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import Forbidden


def doctor(options: argparse.Namespace, api: Api) -> CommandResult:
    """Returns the findings, with the failures last so that they stay on the screen. `is_good` is False if there is a failure."""
    # Several checks need these. Pods are left out, because `LostClaimFinder` confirms a finding with a later list.
    uncached, api = api, api.with_cache("resourceslices", "nodes", "daemonsets", "deployments")
    installation = None
    with suppress(Forbidden):
        installation = read_installation(api, options.node)
    findings = [*(() if options.node else examine_cluster(api, installation)), *examine_nodes(api, options.node, installation)]
    findings += examine_held_gpus(api, installation, options.node, uncached=uncached)
    is_good = all(finding.verdict is not Severity.WRONG for finding in findings)
    # Readiness covers only the pods that exist, and would contradict a finding that some are missing.
    findings = [finding for finding in findings if is_good or finding != node_checks.ALL_READY]
    remedies = RemedyAdapter(api)
    findings = [_in_words(finding, remedies, api.kubectl_flags) for finding in findings]
    order = list(Severity)
    findings.sort(key=lambda finding: order.index(finding.verdict))
    document = {"findings": [asdict(finding) for finding in findings]}
    return CommandResult(document=document, shown=[FindingList(findings)], is_good=is_good)


def _in_words(finding: Finding, remedies: RemedyAdapter, flags: Sequence[str]) -> Finding:
    """Returns the finding with its advice as text. Its message can quote a service, which names a remedy of its own."""
    said = add_flags(remedies.adapt_message(finding.said), flags)
    return replace(finding, said=said, advice=as_text(remedies.adapt(finding.advice), flags))
