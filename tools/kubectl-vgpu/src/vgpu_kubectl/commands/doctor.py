"""`kubectl vgpu doctor`: all that has to be right, checked, with what to do."""

from __future__ import annotations

import argparse
from collections.abc import Callable, Iterable, Iterator
from dataclasses import asdict
from datetime import UTC, datetime

from vgpu_kubectl.api import Api
from vgpu_kubectl.cluster import Object, read_cluster
from vgpu_kubectl.commands.answer import Answer
from vgpu_kubectl.doctor import cluster_checks, node_checks, volume_checks
from vgpu_kubectl.doctor.finding import Finding, Verdict, note
from vgpu_kubectl.errors import Forbidden
from vgpu_kubectl.installation.location import find_installation
from vgpu_kubectl.installation.workloads import is_ours
from vgpu_kubectl.services import is_ready, is_there, read_faults
from vgpu_kubectl.tables import new_table
from vgpu_kubectl.why.told import container_troubles

_POLICIES = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies"


def doctor(options: argparse.Namespace, api: Api) -> Answer:
    """The findings, those that are wrong last, so that they are seen. `is_good` is False if one is wrong."""
    findings = [*examine_nodes(api, options.node)]
    if not options.node:
        findings = [*examine_cluster(api), *findings]
    order = list(Verdict)
    findings.sort(key=lambda finding: order.index(finding.verdict))
    table = new_table("", "FINDING")
    for finding in findings:
        table.add_row(finding.verdict, finding.said)
        if finding.advice:
            table.add_row("", f"→ {finding.advice}")
    is_good = all(finding.verdict is not Verdict.WRONG for finding in findings)
    return Answer(document={"findings": [asdict(finding) for finding in findings]}, shown=[table], is_good=is_good)


def examine_cluster(api: Api) -> Iterator[Finding]:
    """What all nodes share."""
    yield cluster_checks.check_release(str(api.get("/version").get("gitVersion")))
    yield from _if_allowed("device classes", lambda: [cluster_checks.check_classes(_names(api.list_all("deviceclasses")))])
    yield from _if_allowed("admission policies", lambda: _examine_policies(api))
    yield from cluster_checks.check_claims(api.list_everywhere("resourceclaims"), now=datetime.now(UTC))


def examine_nodes(api: Api, only: str = "") -> Iterator[Finding]:
    """What is wrong on the nodes, or on one of them."""
    on_node = {"fieldSelector": f"spec.nodeName={only}"} if only else {}
    yield from _if_allowed("vgpu-manager pods", lambda: _examine_pods(api, only, on_node))
    yield from _if_allowed("Events of nodes", lambda: _examine_events(api, only))


def _examine_policies(api: Api) -> Iterator[Finding]:
    names = _names(api.get(_POLICIES)["items"])
    found = [cluster_checks.check_policies(names)]
    if cluster_checks.EXTENSION_POLICY not in names:
        found += cluster_checks.check_without_extension_policy(api.list_everywhere("resourceslices"))
    yield from [finding for finding in found if finding.verdict is Verdict.WRONG] or found


def _examine_pods(api: Api, only: str, on_node: dict[str, str]) -> Iterator[Finding]:
    namespace = find_installation(api)
    pods = [pod for pod in api.list_all("pods", namespace=namespace, **on_node) if is_there(pod) and is_ours(pod)]
    slices = api.list_all("resourceslices", **on_node)
    services = node_checks.services_by_node(pods)
    yield from _if_allowed("nodes", lambda: node_checks.check_services(services, _labelled(api, only)))
    yield from node_checks.check_readiness(_faults(api, pods))
    serving = [node for node, names in services.items() if "dra-plugin" in names]
    yield from node_checks.check_gpus(read_cluster(slices, ()).gpus, serving)
    if not all(map(is_ready, pods)):
        events = api.list_all("events", namespace=namespace, fieldSelector="reason=FailedMount")
        yield from volume_checks.check_volumes(pods, events)


def _examine_events(api: Api, only: str) -> Iterator[Finding]:
    selector = "involvedObject.kind=Node,type=Warning,reportingComponent=vgpu-dra-plugin"
    if only:
        selector += f",involvedObject.name={only}"
    return node_checks.tell_events(api.list_all("events", namespace="default", fieldSelector=selector))


def _labelled(api: Api, only: str) -> list[str]:
    if only:
        node = api.get(f"/api/v1/nodes/{only}")
        return [only] if (node["metadata"].get("labels") or {}).get(node_checks.LABEL) == "true" else []
    return [node["metadata"]["name"] for node in api.list_all("nodes", labelSelector=f"{node_checks.LABEL}=true")]


def _faults(api: Api, pods: Iterable[Object]) -> dict[tuple[str, str], str]:
    """What is wrong with the containers of our pods, by node and container: by their own word, or by kubelet's."""
    unready = {pod["metadata"]["name"]: pod for pod in pods if not is_ready(pod)}
    found: dict[tuple[str, str], str] = {}
    said = read_faults(api, unready.values())
    for name, pod in unready.items():
        node = pod["spec"].get("nodeName", "no node")
        mine = {place.partition("/")[2]: fault for place, fault in said.items() if place.partition("/")[0] == name}
        troubles = "; ".join(container_troubles(pod)) or "no reason reported; see its log"
        found |= {(node, service): fault for service, fault in (mine or {f"the pod {name}": troubles}).items()}
    return found


def _if_allowed(what: str, check: Callable[[], Iterable[Finding]]) -> Iterator[Finding]:
    """The findings, or a note that the user may not see what the check needs."""
    try:
        yield from check()
    except Forbidden:
        yield note(
            f"{what} were not checked, because you lack permission to list them", "ask an administrator to run this command"
        )


def _names(documents: Iterable[Object]) -> set[str]:
    return {document["metadata"]["name"] for document in documents}
