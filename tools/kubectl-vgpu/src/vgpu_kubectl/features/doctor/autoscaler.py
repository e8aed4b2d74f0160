"""Reads what `doctor` needs to check the nodes for Cluster Autoscaler and Karpenter."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress

from vgpu_kube.documents import Document
from vgpu_kube.scheduling.nodes import has_startup_taint
from vgpu_kubectl.features.doctor.finding import Finding
from vgpu_kubectl.features.doctor.nodes import read_node_warnings
from vgpu_kubectl.features.doctor.policy import autoscaler_checks, node_checks
from vgpu_kubectl.features.installation.reading import find, items
from vgpu_kubectl.model.installed.workloads import Installation
from vgpu_kubectl.transport.api import Api
from vgpu_kubectl.transport.errors import Forbidden

_STATUS = "/api/v1/namespaces/kube-system/configmaps/cluster-autoscaler-status"  # the autoscaler's default


def examine_autoscaling(api: Api, installation: Installation, only: str) -> Iterator[Finding]:
    """Reports what an autoscaler gets wrong because of this driver."""
    services = node_checks.services_by_node(installation.pods)
    labelled: list[Document] = []
    tainted: list[Document] = []
    uninitialized: set[str] = set()
    for node in [api.get(f"/api/v1/nodes/{only}")] if only else api.list_all("nodes"):
        running = services.get(node["metadata"]["name"], ())
        if "dra-plugin" in running and autoscaler_checks.misleading_label(node):
            labelled.append(node)
        if "dra-plugin" in running and "device-plugin" not in running and autoscaler_checks.is_uninitialized(node):
            uninitialized.add(node["metadata"]["name"])
        if has_startup_taint(node):
            tainted.append(node)
    if labelled:
        yield from autoscaler_checks.check_labels(labelled, has_autoscaler=_has_autoscaler(api))
    if tainted:
        yield from autoscaler_checks.check_startup_taints(tainted, installation, _events(api, only), now=api.now())
    yield from () if only else _examine_plain_pods(api)
    if uninitialized:
        yield from autoscaler_checks.check_node_claims(items(api, "/apis/karpenter.sh/v1/nodeclaims"), uninitialized)


def _examine_plain_pods(api: Api) -> Iterator[Finding]:
    if _has_autoscaler(api):
        yield from autoscaler_checks.check_plain_pods(api.list_everywhere("deviceclasses"))


def _has_autoscaler(api: Api) -> bool:
    with suppress(Forbidden):
        return find(api, _STATUS) is not None
    return False


def _events(api: Api, only: str) -> list[Document]:
    with suppress(Forbidden):  # the check of the Events reports the missing permission
        return read_node_warnings(api, only)
    return []
