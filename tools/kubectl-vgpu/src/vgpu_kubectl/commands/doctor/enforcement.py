"""Reads each node's report for `doctor` from the metrics of its dra-plugin."""

from dataclasses import replace

from vgpu_kubectl.commands.doctor.finding import Finding
from vgpu_kubectl.commands.doctor.policy.enforcement_checks import NodeReport, parse_report, unchecked
from vgpu_kubectl.installation.foreign_pods import read_pod_names
from vgpu_kubectl.installation.metrics import metrics_paths, read_metrics
from vgpu_kubectl.markup import markup
from vgpu_kubectl.model.installed.workloads import OPEN_PORTS, Installation
from vgpu_kubectl.transport.api import Api

_ALL_NODES_S = 20.0
_MAX_NAMED_NODES = 20  # each takes a request, and a finding lists only the first
_UNKNOWN = "overruns and unpublished GPUs are unknown there"


def read_reports(api: Api, installation: Installation) -> tuple[dict[str, NodeReport], list[Finding]]:
    """Returns the reports by node, and a note about the nodes whose ready dra-plugin could not be read."""
    paths = metrics_paths(installation.pods)
    reports, is_forbidden = read_metrics(api, paths, lambda node, metrics: parse_report(metrics, node), within_s=_ALL_NODES_S)
    with_pods = sorted(node for node, report in reports.items() if any(entry.state.pods for entry in report.foreign))
    reports |= {node: _with_pod_names(api, node, reports[node]) for node in with_pods[:_MAX_NAMED_NODES]}
    unread = sorted(paths.keys() - reports.keys())
    if not unread:
        return reports, []
    if is_forbidden:
        advice = markup(t"ask an administrator for `get` on pods/proxy in the namespace {installation.namespace}")
        return reports, [unchecked(unread, f"you lack permission to read dra-plugin's metrics; {_UNKNOWN}", advice)]
    advice = markup(t"retry with `kubectl vgpu doctor NODE`; if that fails too, {OPEN_PORTS}")
    return reports, [unchecked(unread, f"dra-plugin's metrics could not be read in time; {_UNKNOWN}", advice)]


def _with_pod_names(api: Api, node: str, report: NodeReport) -> NodeReport:
    named = (replace(entry, state=read_pod_names(api, node, entry.state)) for entry in report.foreign)
    return replace(report, foreign=tuple(named))
