"""Reads the metrics of each node's dra-plugin for `doctor`, through pods/proxy."""

from __future__ import annotations

from collections.abc import Iterable
from threading import Event

from vgpu_kubectl.features.doctor.enforcement_checks import Report, parse_report, unchecked
from vgpu_kubectl.features.doctor.finding import Finding
from vgpu_kubectl.model.cluster import Object
from vgpu_kubectl.model.installed.workloads import Installation
from vgpu_kubectl.model.services import http_endpoints, is_ready
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import ApiFailed, Forbidden

_ONE_NODE_S = 3.0
_ALL_NODES_S = 20.0


def read_reports(api: Api, installation: Installation) -> tuple[dict[str, Report], list[Finding]]:
    """The reports by node, and a note about the nodes that have a ready dra-plugin but gave none."""
    paths = metrics_paths(installation.pods)
    forbidden = Event()

    def read(node: str) -> Report | None:
        if forbidden.is_set():  # the other nodes would only fill the audit log
            return None
        try:
            return parse_report(api.read(paths[node], timeout_s=_ONE_NODE_S))
        except Forbidden:
            forbidden.set()
        except ApiFailed:
            pass
        return None

    reports = {node: report for node, report in api.at_once(read, paths, within_s=_ALL_NODES_S).items() if report}
    unread = sorted(paths.keys() - reports.keys())
    if not unread:
        return reports, []
    if forbidden.is_set():
        advice = f"ask an administrator for `get` on pods/proxy in the namespace {installation.namespace}"
        return reports, [unchecked(unread, "you lack permission to read dra-plugin's metrics", advice)]
    advice = "retry with `kubectl vgpu doctor NODE`; the API server must be able to reach the pod's HTTP port"
    return reports, [unchecked(unread, "dra-plugin's metrics could not be read in time", advice)]


def metrics_paths(pods: Iterable[Object]) -> dict[str, str]:
    """One path for each node. During a rolling update the oldest pod is the active one, until it terminates."""
    ready = [pod for pod in pods if is_ready(pod) and "deletionTimestamp" not in pod["metadata"]]
    ready.sort(key=lambda pod: pod["metadata"].get("creationTimestamp") or "", reverse=True)
    return {
        pod["spec"].get("nodeName", ""): f"{path}/metrics"
        for pod in ready
        for name, path in http_endpoints(pod)
        if name == "dra-plugin"
    }
